package debezium

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
)

// takeFields returns the topic of each collected record, with those of the named fields that are not null.
func takeFields(e *Emitter, names ...string) (lines []string) {
	for _, r := range e.Take() {
		line := r.Topic
		value, _ := r.Value.Value.(*connect.Struct)
		for _, name := range names {
			if value != nil && value.Schema.FieldIndex(name) >= 0 && value.Get(name) != nil {
				line += " " + strings.ReplaceAll(connecttest.Text(value.Get(name)), `"`, "")
			}
		}
		lines = append(lines, line)
	}
	return lines
}

func TestResumedTransactionContinuesItsNumbering(t *testing.T) {
	e, people := newPeople(t, "provide.transaction.metadata=true")
	pets := must.Get(e.NewTable(TableID{"public", "pets"}, people.Columns, nil))(t)
	row, source := []any{int32(1), "Ada"}, e.Source(Source{})
	e.Discard(func() {
		e.Begin("7", "7:1", time.Time{})
		e.Create(people, row, source)
	})
	e.Create(pets, row, source)
	e.Delete(people, row, source)
	offset := map[string]any{}
	e.AddTransactionTo(offset)
	e.End(time.Time{})
	e.Create(pets, row, source)
	e.Begin("8", "8:1", time.Time{})
	e.Create(people, row, source)
	e.End(time.Time{})
	want := []string{
		"shop.public.pets c {data_collection_order:1,id:7:1,total_order:2}",
		"shop.public.people d {data_collection_order:2,id:7:1,total_order:3}",
		"shop.public.people", // A tombstone is not an event of the transaction.
		"shop.transaction END 3",
		"shop.public.pets c",
		"shop.transaction BEGIN",
		"shop.public.people c {data_collection_order:1,id:8:1,total_order:1}",
		"shop.transaction END 1",
	}
	if diff := cmp.Diff(want, takeFields(e, "op", "transaction", "status", "event_count")); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(map[string]any{
		"transaction_id": "7",
		"transaction_data_collection_order_public.people": int64(2),
		"transaction_data_collection_order_public.pets":   int64(1),
	}, offset); diff != "" {
		t.Errorf("offset (-want +got):\n%s", diff)
	}
}

func TestUpdateIsSkippedOnlyIfNoCapturedColumnHasChanged(t *testing.T) {
	const skips = "skip.messages.without.change=true"
	for name, test := range map[string]struct {
		settings []string
		oldRow   []any
		want     int
	}{
		"no change, by default":      {nil, []any{int32(1), "Ada"}, 1},
		"no change":                  {[]string{skips}, []any{int32(1), "Ada"}, 0},
		"change":                     {[]string{skips}, []any{int32(1), "Bob"}, 1},
		"change of an unused column": {[]string{skips, "column.exclude.list=.*name"}, []any{int32(1), "Bob"}, 0},
		"unknown old row":            {[]string{skips}, nil, 1},
	} {
		e, table := newPeople(t, test.settings...)
		e.Update(table, test.oldRow, []any{int32(1), "Ada"}, e.Source(Source{}))
		if e.Len() != test.want {
			t.Errorf("%s: got %d records, want %d", name, e.Len(), test.want)
		}
		if count := e.monitor.(*connecttest.Monitor).SkipCount(connect.SkipEvent); count != int64(1-test.want) {
			t.Errorf("%s: %d changes count as skipped", name, count)
		}
	}
}

func TestExcludedKeyColumnIsStillRead(t *testing.T) {
	if _, table := newPeople(t, "column.exclude.list=.*"); !table.Uses(0) || table.Uses(1) {
		t.Errorf("the table uses its key: %t, and its other column: %t", table.Uses(0), table.Uses(1))
	}
}

func TestFailuresAreToleratedOnlyAsConfigured(t *testing.T) {
	cause := errors.New("invalid value")
	for _, mode := range []string{"fail", "warn", "skip"} {
		e, _ := newPeople(t, "event.converting.failure.handling.mode="+mode,
			"event.processing.failure.handling.mode="+mode)
		table := must.Get(e.NewTable(TableID{"public", "t"}, []Column{
			{Name: "required", Schema: &connect.Schema{Type: connect.TypeInt32}},
			{Name: "optional", Schema: &connect.Schema{Type: connect.TypeInt32, Optional: true}},
		}, nil))(t)
		_, requiredErr := e.ConversionFailed(table, 0, nil, cause)
		_, optionalErr := e.ConversionFailed(table, 1, nil, cause)
		got := []bool{requiredErr != nil, optionalErr != nil, e.ProcessingFailed(cause) != nil}
		if want := []bool{true, mode == "fail", mode == "fail"}; !slices.Equal(got, want) {
			t.Errorf("%s: a required column, an optional column and a change fail: %v, want %v", mode, got, want)
		}
		if n := e.monitor.(*connecttest.Monitor).SkipCount(connect.SkipConversion); (n == 1) == (mode == "fail") {
			t.Errorf("%s: %d changes count as skipped", mode, n)
		}
		if value, err := e.ConversionFailed(table, 0, int32(1), Inexact("it is rounded")); value != int32(1) {
			t.Errorf("%s: an inexact result became %v, %v", mode, value, err)
		}
		alert := e.monitor.(*connecttest.Monitor).Alert("values_changed")
		got = []bool{strings.Contains(alert, "public.t.required"), strings.Contains(alert, "public.t.optional")}
		if want := []bool{mode != "skip", mode == "warn"}; !slices.Equal(got, want) {
			t.Errorf("%s: the alert is %q", mode, alert)
		}
	}
}

func TestChangeFromTheLogIsMarkedAsNoSnapshot(t *testing.T) {
	e, _ := newPeople(t)
	if got := e.Source(Source{}).Get("snapshot"); got != "false" {
		t.Errorf("source.snapshot is %v", got)
	}
}

func TestTimePrecisionModes(t *testing.T) {
	at := time.Date(2018, 6, 20, 15, 13, 16, 945104000, time.UTC)
	sinceMidnight := at.Sub(at.Truncate(24 * time.Hour))
	for _, test := range []struct {
		mode      string
		precision int
		want      string
	}{
		{"adaptive", 3, "Date=17702 Time=54796945 Timestamp=1529507596945"},
		{"adaptive", 4, "Date=17702 MicroTime=54796945104 MicroTimestamp=1529507596945104"},
		{"adaptive_time_microseconds", 3, "Date=17702 MicroTime=54796945104 Timestamp=1529507596945"},
		{"microseconds", 3, "Date=17702 MicroTime=54796945104 MicroTimestamp=1529507596945104"},
		{"nanoseconds", 6, "Date=17702 NanoTime=54796945104000 NanoTimestamp=1529507596945104000"},
		{"connect", 6, "data.Date=17702 data.Time=54796945 data.Timestamp=1529507596945"},
		{"isostring", 6, "IsoDate=2018-06-20Z IsoTime=15:13:16.945104Z IsoTimestamp=2018-06-20T15:13:16.945104Z"},
	} {
		c := newConfig(t, "time.precision.mode="+test.mode)
		describe := func(schema *connect.Schema, value any) string {
			must.OK(t, schema.Validate(value))
			name := strings.NewReplacer("io.debezium.time.", "", "org.apache.kafka.connect.", "").Replace(schema.Name)
			return fmt.Sprint(name, "=", value)
		}
		dateSchema, date := c.Date()
		timeSchema, timeOfDay := c.Time(test.precision)
		timestampSchema, timestamp := c.Timestamp(test.precision)
		got := describe(dateSchema, date(at)) + " " + describe(timeSchema, timeOfDay(sinceMidnight)) + " " +
			describe(timestampSchema, timestamp(at))
		if got != test.want {
			t.Errorf("%s with the precision %d:\n got %s\nwant %s", test.mode, test.precision, got, test.want)
		}
	}
}

func TestNanosecondsDoNotOverflow(t *testing.T) {
	_, convert := newConfig(t, "time.precision.mode=nanoseconds").Timestamp(6)
	if got := convert(time.Date(2263, 1, 1, 0, 0, 0, 0, time.UTC)); got != nil {
		t.Errorf("the year 2263 becomes %v", got)
	}
}

func TestBinaryHandlingModes(t *testing.T) {
	for mode, want := range map[string]string{"base64": "+/8=", "base64-url-safe": "-_8=", "hex": "fbff"} {
		schema, convert := newConfig(t, "binary.handling.mode="+mode).Binary()
		if got := convert([]byte{0xfb, 0xff}); got != want || schema.Type != connect.TypeString {
			t.Errorf("%s: got the %v %v, want the string %s", mode, schema.Type, got, want)
		}
	}
}

func TestTruncationCutsBytesButNotDecimals(t *testing.T) {
	e, _ := newPeople(t, "column.truncate.to.1.chars=.*")
	table := must.Get(e.NewTable(TableID{"public", "t"}, []Column{
		{Name: "data", Schema: &connect.Schema{Type: connect.TypeBytes}, Length: Unknown},
		{Name: "price", Schema: connect.DecimalSchema(2), Length: 10},
	}, nil))(t)
	e.Read(table, []any{[]byte{1, 2}, []byte{1, 2}}, e.Source(Source{}))
	after := e.Take()[0].Value.Value.(*connect.Struct).Get("after").(*connect.Struct)
	if diff := cmp.Diff([]any{[]byte{1}, []byte{1, 2}}, after.Values); diff != "" {
		t.Error(diff)
	}
}

// The first version of the hash covers the stream of an ObjectOutputStream: a header, a length, and modified UTF-8.
func TestHashedTextIsSerializedAsInJava(t *testing.T) {
	const want = "aced0005" + "74" + "000b" + "61" + "c080" + "c3a9" + "eda0bdedb880"
	if got := fmt.Sprintf("%x", javaSerialized("a\x00é😀")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
