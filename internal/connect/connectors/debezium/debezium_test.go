package debezium

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
)

// The tests in test/interop/connect/debezium compare the events with Debezium's in every detail.

func newConfig(t *testing.T, settings ...string) *Config {
	t.Helper()
	values := map[string]string{"database.server.name": "shop"}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		values[name] = value
	}
	dialect := Dialect{Connector: "test", Namespace: "schema", TimeMode: "adaptive"}
	config, err := NewConfig(dialect, connecttest.Config(t, connect.Plugin{Settings: Settings(dialect)}, values))
	if err != nil {
		t.Fatal(err)
	}
	return config
}

func newPeople(t *testing.T, settings ...string) (*Emitter, *Table) {
	t.Helper()
	e := newConfig(t, settings...).NewEmitter(&connect.Task{
		Logger: slog.New(slog.DiscardHandler), Monitor: new(connecttest.Monitor),
	})
	table, err := e.NewTable(TableID{"public", "people"}, []Column{
		{Name: "id", Schema: &connect.Schema{Type: connect.TypeInt32}, Length: 10},
		{Name: "name", Schema: connect.String("").Schema, IsText: true, Length: 8},
	}, []string{"id"})
	if err != nil {
		t.Fatal(err)
	}
	return e, table
}

func TestListsSelectTables(t *testing.T) {
	for setting, want := range map[string]string{
		`table.whitelist=PUBLIC\.ORDERS, audit.l{1\,2}og`: "[public.orders audit.log]",
		`table.exclude.list=(?!audit).*`:                  "[audit.log]",
		`schema.blacklist=audit`:                          "[public.orders public.orders_old]",
		`snapshot.include.collection.list=.*old`:          "[public.orders_old]",
	} {
		config := newConfig(t, setting)
		var captured []TableID
		for _, id := range []TableID{{"audit", "log"}, {"public", "orders_old"}, {"public", "orders"}} {
			if isCaptured, _ := config.Captures(id); isCaptured {
				captured = append(captured, id)
			}
		}
		if got, err := config.SnapshotOrder(captured); fmt.Sprint(got) != want || err != nil {
			t.Errorf("%s: got %v and the error %v, want %s", setting, got, err, want)
		}
	}
}

func TestExpensiveExpressionIsAnError(t *testing.T) {
	config := newConfig(t, `table.exclude.list=(?=p)public\.(a*)*b`)
	if isCaptured, err := config.Captures(TableID{"public", strings.Repeat("a", 60)}); isCaptured || err == nil {
		t.Errorf("got %t and the error %v, want an error", isCaptured, err)
	}
}

func TestChangedKeyBecomesDeleteAndCreate(t *testing.T) {
	for setting, want := range map[string][]string{
		"skipped.operations=t":                   {`d {"id":1} newkey`, `- {"id":1} newkey`, `c {"id":2} oldkey`},
		"skipped.operations=d":                   {`c {"id":2} oldkey`},
		"tombstones.on.delete=false":             {`d {"id":1} newkey`, `c {"id":2} oldkey`},
		"message.key.columns=public.people:name": {`u {"name":"Ada"} context.connectorLogicalName`},
	} {
		e, table := newPeople(t, setting)
		e.Update(table, []any{int32(1), "Ada"}, []any{int32(2), "Ada"}, e.Source(Source{}))
		var got []string
		for _, r := range e.Take() {
			operation := any("-")
			if value, ok := r.Value.Value.(*connect.Struct); ok {
				operation = value.Get("op")
			}
			got = append(got, fmt.Sprint(operation, " ", connecttest.Text(r.Key.Value), " ",
				strings.TrimPrefix(r.Headers[0].Key, "__debezium.")))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", setting, diff)
		}
	}
}

func TestMasksTakePrecedenceOverTypeParameters(t *testing.T) {
	for setting, want := range map[string]string{
		"column.mask.with.2.chars=.*":                   `{"id":1,"name":"**"}`,
		"column.truncate.to.1.chars=.*":                 `{"id":1,"name":"b"}`,
		"column.mask.hash.v2.SHA-1.with.salt.a=.*name":  `{"id":1,"name":"a9993e36"}`, // The hash of "abc".
		"column.exclude.list=public.people.name,unused": `{"id":1}`,
	} {
		e, table := newPeople(t, setting, "column.propagate.source.type=.*")
		e.Create(table, []any{int32(1), "bc"}, e.Source(Source{}))
		if got := connecttest.Text(e.Take()[0].Value.Value.(*connect.Struct).Get("after")); got != want {
			t.Errorf("%s: got %s, want %s", setting, got, want)
		}
	}
}

func TestUnscaled(t *testing.T) {
	for _, test := range []struct {
		text  string
		scale int
		want  string
	}{
		{"-1.5", 3, "-1500"},
		{"1200", 0, "1200"},
		{"0.129", 2, "12"},
		{"12345678901234567890.1", 1, "123456789012345678901"},
	} {
		got, err := Unscaled(test.text, test.scale)
		if err != nil ||
			connect.UnscaledDecimal(got).String() != test.want {
			t.Errorf(
				"%s with the scale %d: got %x and the error %v, want %s",
				test.text,
				test.scale,
				got,
				err,
				test.want,
			)
		}
	}
	if _, err := Unscaled("NaN", 2); !errors.Is(err, ErrNotDecimal) {
		t.Errorf("NaN: got the error %v", err)
	}
}
