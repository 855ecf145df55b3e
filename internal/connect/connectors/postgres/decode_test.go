package postgres

import (
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

func minimalConfig(extra map[string]string) map[string]string {
	config := map[string]string{
		"database.hostname": "localhost", "database.user": "capture", "database.dbname": "shop", "topic.prefix": "shop",
	}
	maps.Copy(config, extra)
	return config
}

func TestSettingsAreChecked(t *testing.T) {
	for name, value := range map[string]string{
		"slot.name": "Upper", "topic.prefix": "a b", "table.include.list": "(", identitySetting: "public.a:ALL",
		"message.key.columns": "public.a", "signal.data.collection": "signals", "snapshot.mode": "custom",
		"slot.stream.params": "binary=true", "column.mask.hash.MD2.with.salt.x": "a",
		"time.precision.mode": "structured", "signal.enabled.channels": "jmx",
	} {
		config, err := connect.NewConfig(Plugins()[0].Settings, minimalConfig(map[string]string{name: value}))
		if err == nil {
			_, err = newSource(config)
		}
		if err == nil || err.Error()[:len(name)] != name {
			t.Errorf("%s=%s: got the error %v, want one about this setting", name, value, err)
		}
	}
}

func TestDriverParametersAreNotIgnored(t *testing.T) {
	for _, prefix := range []string{"database.", "driver."} {
		db, err := newDatabase(connecttest.Config(t, Plugins()[0], minimalConfig(map[string]string{
			prefix + "ssl": "true", prefix + "options": "-c role=reader", "database.history.kafka.topic": "unused",
		})))
		if err != nil {
			t.Fatal(err)
		}
		if db.config.TLSConfig.InsecureSkipVerify || len(db.config.Fallbacks) > 0 {
			t.Errorf("with %sssl=true, the connector accepts any server", prefix)
		}
		if got := db.config.RuntimeParams["options"]; got != "-c role=reader" {
			t.Errorf("%soptions became %q", prefix, got)
		}
	}
}

// codecsByName returns the codecs of some types, and of their arrays, whose names end with [].
func codecsByName(t testing.TB, settings map[string]string, names ...string) map[string]codec {
	created, err := newSource(connecttest.Config(t, Plugins()[0], minimalConfig(settings)))
	if err != nil {
		t.Fatal(err)
	}
	codecs := map[string]codec{}
	for _, name := range names {
		types := typeCatalog{1: {OID: 1, Name: name, Kind: "b"}, 2: {OID: 2, Kind: "b", Element: 1}}
		mapper := typeMapper{created.(*source).config, created.(*source).settings, types}
		codecs[name], codecs[name+"[]"] = mapper.codec(1, noModifier), mapper.codec(2, noModifier)
	}
	return codecs
}

// TestTypesOutsideTheComparison covers the values that the comparison with Debezium cannot, because they need an
// extension or a locale, or because Debezium fails on them.
func TestTypesOutsideTheComparison(t *testing.T) {
	codecs := codecsByName(t, map[string]string{"decimal.handling.mode": "string"},
		"money", "vector", "sparsevec", "geography", "int4", "interval")
	for _, test := range []struct{ name, text, want string }{
		{"money", "-1.234,50 €", "-1234.50"},
		{"money", "($1,234.50)", "-1234.50"},
		{"money", "￥1,234", "1234"},
		{"vector", "[1,0.5]", "[1,0.5]"},
		{"sparsevec", "{1:0.5,3:2}/5", `{"dimensions":5,"vector":{"1":0.5,"3":2}}`},
		{"sparsevec", "{1:1}/40000", "error"},
		{"geography", "0107000020E610000000000000", `{"srid":4326,"wkb":"AQcAACDmEAAAAAAAAA=="}`},
		{"int4[]", "{{1},{2}}", "error"},
		{"interval", "infinity", "error"},
	} {
		got := "error"
		if value, err := codecs[test.name].parse(test.text); err == nil {
			got = connecttest.Text(value)
		}
		if got != test.want {
			t.Errorf("%s %s: got %s, want %s", test.name, test.text, got, test.want)
		}
	}
}

func TestInexactValuesAreReported(t *testing.T) {
	codecs := codecsByName(t, map[string]string{"time.precision.mode": "isostring"}, "money", "time", "timetz", "int4")
	for _, test := range []struct {
		name, text, want string
		isInexact        bool
	}{
		{"timetz", "12:00:00+00", "12:00:00Z", false},
		{"timetz", "12:00:00+02", "10:00:00Z", true},
		{"timetz[]", "{12:00:00-00:30,01:00:00+00}", `["12:30:00Z","01:00:00Z"]`, true},
		{"time", "24:00:00", "00:00:00Z", true},
		{"int4[]", "[0:1]={1,2}", "[1,2]", true},
		{"money", "1.230 KWD", "{", false}, // This is the byte 123.
		{"money", "1.234 KWD", "{", true},
	} {
		value, err := codecs[test.name].parse(test.text)
		if connecttest.Text(value) != test.want || !debezium.HasResult(err) || (err != nil) != test.isInexact {
			t.Errorf("%s %s: got %v and the error %v", test.name, test.text, value, err)
		}
	}
}

func FuzzValuesMatchTheirSchemas(f *testing.F) {
	codecs := codecsByName(
		f, nil, "bool", "int2", "float4", "numeric", "money", "varbit", "bytea", "hstore", "date", "time", "timetz",
		"timestamp", "timestamptz", "interval", "text", "point", "box", "path", "polygon", "circle", "line",
		"geometry", "vector", "sparsevec",
	)
	for _, c := range codecs {
		f.Add(c.zero)
	}
	f.Add(`{"\"a\"=>NULL, \"b\"=>\"c\"",NULL}`)
	f.Add("0044-03-15 12:00:00.5+05:30 BC")
	f.Fuzz(func(t *testing.T, text string) {
		for name, c := range codecs {
			if c.parse == nil {
				continue
			}
			if value, err := c.parse(text); err == nil {
				if err := c.schema.Validate(value); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
	})
}

const updateMessage = "\x00\x00\x00\x07K\x00\x01nN\x00\x02t\x00\x00\x00\x02abu"

func TestRowChangeRejectsTruncatedMessages(t *testing.T) {
	var c rowChange
	want := rowChange{7, tuple{{kind: nullField}}, tuple{{textField, "ab"}, {kind: unchangedField}}, true, true}
	if err := c.decode(updateMessage); err != nil || !cmp.Equal(c, want, cmp.AllowUnexported(c, field{})) {
		t.Errorf("got %+v and the error %v, want %+v", c, err, want)
	}
	for length := range len(updateMessage) {
		if c.decode(updateMessage[:length]) == nil && c.hasNew {
			t.Errorf("the first %d bytes were decoded as a whole update", length)
		}
	}
}

func FuzzRowChange(f *testing.F) {
	f.Add(updateMessage)
	f.Fuzz(func(t *testing.T, data string) {
		var c rowChange
		if c.decode(data) == nil && len(c.old)+len(c.new) > len(data) {
			t.Error("the message has more fields than bytes")
		}
	})
}

func TestOffsetsOfAllVersionsAreUnderstood(t *testing.T) {
	type summary struct {
		Restart                     lsn
		Changes                     int64
		IsInTransaction, IsSnapshot bool
	}
	for text, want := range map[string]summary{
		`{"lsn":5}`: {Restart: 5},
		`{"lsn":5,"txId":1,"snapshot":true,"last_snapshot_record":false}`:                 {5, 0, false, true},
		`{"lsn":5,"txId":1,"snapshot":true,"last_snapshot_record":true}`:                  {Restart: 5},
		`{"lsn":5,"txId":1,"snapshot":"INITIAL","snapshot_completed":false}`:              {5, 0, false, true},
		`{"lsn":7,"lsn_proc":7,"lsn_commit":5,"txId":1,"transaction_id":null}`:            {5, 0, true, false},
		`{"lsn":7,"lsn_proc":7,"lsn_commit":7,"txId":1}`:                                  {7, 0, true, false},
		`{"lsn":7,"lsn_proc":7,"lsn_commit":7,"txId":1,"messageType":"COMMIT"}`:           {Restart: 7},
		`{"lsn":7,"lsn_proc":7,"lsn_commit":7,"messageType":"MESSAGE"}`:                   {Restart: 7},
		`{"lsn":7,"lsn_proc":7,"txId":1,"messageType":"INSERT","lsn_events_processed":3}`: {7, 3, true, false},
		`{"lsn":7,"lsn_proc":7,"lsn_commit":9,"txId":1,"messageType":"DELETE"}`:           {9, 1, true, false},
	} {
		var offset connect.Offset
		if err := offset.UnmarshalJSON([]byte(`{"offset":` + text + `}`)); err != nil {
			t.Fatal(err)
		}
		stored, err := decodeOffset(offset.Offset)
		if err != nil {
			t.Fatal(err)
		}
		got := summary{stored.committed, stored.changes, stored.isInTransaction(), stored.snapshot != nil}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
	for _, invalid := range []map[string]any{{}, {"lsn": "0/16B3748"}, {"lsn": int64(-1)}} {
		if _, err := decodeOffset(invalid); err == nil {
			t.Errorf("the offset %v was accepted", invalid)
		}
	}
	_, err := decodeOffset(map[string]any{"moldau_snapshot_key": `["secret"]`})
	if err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got the error %v, want one without the key of a row", err)
	}
}

func TestRestartSkipsExactlyTheMessagesBeforeItsOffset(t *testing.T) {
	// COPY writes several rows at one LSN, and a logical message has the LSN of the change after it.
	transaction := []position{
		{kind: kindBegin, lsn: 10},
		{kind: kindInsert, lsn: 10, changes: 1},
		{kind: kindInsert, lsn: 10, changes: 2},
		{kind: kindMessage, lsn: 20},
		{kind: kindUpdate, lsn: 20, changes: 1},
		{kind: kindDelete, lsn: 30, changes: 1},
		{kind: kindMessage, lsn: 30, changes: 1},
		{kind: kindCommit, lsn: 30},
	}
	for i, last := range transaction[:len(transaction)-1] {
		last.committed, last.xid = 5, 7
		stored, err := decodeOffset(last.encode())
		if err != nil || stored.committed != 5 || !stored.isInTransaction() {
			t.Fatalf("the offset %v is decoded as %+v, with the error %v", last.encode(), stored, err)
		}
		for j, message := range transaction {
			if got := stored.includes(message); got != (j <= i) {
				t.Errorf("after message %d, message %d is skipped: %t", i, j, got)
			}
		}
	}
}

// The task would ignore an offset of another partition, and start with a snapshot.
func TestEditedOffsetsAreChecked(t *testing.T) {
	created, err := newSource(connecttest.Config(t, Plugins()[0], minimalConfig(nil)))
	if err != nil {
		t.Fatal(err)
	}
	own, other := map[string]any{"server": "shop"}, map[string]any{"server": "other"}
	for _, test := range []struct {
		partition, offset map[string]any
		isValid           bool
	}{
		{own, map[string]any{"lsn": int64(5)}, true},
		{own, map[string]any{"lsn": "0/5"}, false},
		{other, map[string]any{"lsn": int64(5)}, false},
		{other, nil, true},
	} {
		offsets := []connect.Offset{{Partition: test.partition, Offset: test.offset}}
		if err := created.(connect.OffsetEditor).EditOffsets(t.Context(), "c", offsets); (err == nil) != test.isValid {
			t.Errorf("%v: the error is %v", offsets, err)
		}
	}
}

// The server may send keepalive messages before it reaches the transaction in which the previous task stopped.
func TestKeepaliveRetainsThePositionInATransaction(t *testing.T) {
	d := decoder{position: position{committed: 10, kind: kindInsert, lsn: 5, xid: 7, changes: 3}}
	want := d.position
	want.committed = 20
	d.keepalive(20)
	if d.position != want {
		t.Errorf("got %+v, want %+v", d.position, want)
	}
}

func TestSlotNearItsLimitRaisesTheAlert(t *testing.T) {
	for remaining, want := range map[int64]bool{10: true, 90: false} {
		slot := slotInfo{Status: "extended", Retained: 100 - remaining, Remaining: &remaining}
		if alert := slot.alert("a", 0); (alert != "") != want {
			t.Errorf("with %d%% remaining, the alert is %q", remaining, alert)
		}
	}
}

func TestStreamingConnectorsClaimTheirSlots(t *testing.T) {
	claim := func(name, value string) string {
		return Plugins()[0].Claims(connecttest.Config(t, Plugins()[0], minimalConfig(map[string]string{name: value})))
	}
	const want = "the slot.name debezium on localhost:5432"
	if got := claim("database.dbname", "other"); got != want {
		t.Errorf("got the claim %q, want %q", got, want)
	}
	if got := claim("snapshot.mode", "initial_only"); got != "" {
		t.Errorf("a connector without a slot claims %q", got)
	}
	unresolved, _ := connect.NewConfig(Plugins()[0].Settings, minimalConfig(map[string]string{"database.port": "${a}"}))
	if got := claimedSlot(unresolved); !strings.HasSuffix(got, "localhost:${a}") {
		t.Errorf("the claim %q lacks the port from a config provider", got)
	}
}

func TestUnrelatedTableDoesNotClearTheAlertForWrongKeys(t *testing.T) {
	monitor := new(connecttest.Monitor)
	monitor.SetAlert("wrong_delete_keys", "of an earlier task")
	d := &decoder{source: &source{task: new(connect.SourceTask)}}
	d.task.Monitor = monitor
	d.checkDeleteKeys(&relation{table: &table{Table: new(debezium.Table)}})
	if monitor.Alert("wrong_delete_keys") == "" {
		t.Error("the alert was cleared")
	}
}
