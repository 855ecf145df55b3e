package mysql

import (
	"fmt"
	"testing"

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
