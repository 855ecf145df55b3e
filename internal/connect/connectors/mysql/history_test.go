package mysql

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

func TestRepeatedHistoryRecordsDoNotUndoLaterOnes(t *testing.T) {
	s := &session{
		config: &config{Config: &debezium.Config{Prefix: "p"}}, ctx: t.Context(), history: &memoryHistory{},
		catalog: ddl.NewCatalog(ddl.Dialect{}), offset: offset{File: "b.000001", Position: 3},
	}
	name := ddl.Name{Database: `d"b`, Table: "t.1"}
	for _, position := range []int64{1, 2, 3, 4, 2} {
		change := ddl.Change{Kind: ddl.Altered, Name: name, Table: &ddl.Table{Charset: fmt.Sprint("version", position)}}
		if err := s.record([]ddl.Change{change}, offset{File: "b.000001", Position: position}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.restoreCatalog(); err != nil {
		t.Fatal(err)
	}
	if got := s.catalog.Tables[name]; got == nil || got.Charset != "version3" {
		t.Errorf("got the table %+v, want version3", got)
	}
}

func TestHistoryThatHasLostAStatementIsRejected(t *testing.T) {
	history := &memoryHistory{}
	newSession := func(at offset) *session {
		return &session{
			config: &config{Config: &debezium.Config{Prefix: "p"}}, ctx: t.Context(), history: history,
			catalog: ddl.NewCatalog(ddl.Dialect{}), offset: at,
		}
	}
	changes := []ddl.Change{{Kind: ddl.Altered, Name: ddl.Name{Database: "d", Table: "t"}, Table: &ddl.Table{}}}
	writer := newSession(offset{})
	for position := range int64(3) {
		must.OK(t, writer.record(changes, offset{File: "b.000001", Position: position + 1}))
	}
	complete, stored := history.records, offset{File: "b.000001", Position: 9, History: writer.lastRecorded}
	must.Get(newSession(stored).restoreCatalog())(t)
	for lost := range complete {
		history.records = slices.Delete(slices.Clone(complete), lost, lost+1)
		want := fmt.Sprint("has lost the statement at b.000001:", lost+1)
		if _, err := newSession(stored).restoreCatalog(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want one with %q", err, want)
		}
	}

	history.records = complete
	second := offset{File: "b.000002", Position: 4, Snapshot: initialSnapshot}
	must.OK(t, writer.record(changes, second))
	history.records = complete
	afterSecond := offset{File: "b.000002", Position: 9, History: writer.lastRecorded}
	if _, err := newSession(afterSecond).restoreCatalog(); err == nil {
		t.Error("the definitions of the first snapshot replace those of a lost second one")
	}

	history.records = nil
	recovering, position := newSession(stored), stored
	position.Snapshot = initialSnapshot
	must.Get(recovering.restoreCatalog())(t)
	must.OK(t, recovering.record(changes, position))
	must.Get(newSession(stored).restoreCatalog())(t)
}
