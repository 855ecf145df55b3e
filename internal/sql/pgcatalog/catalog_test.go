package pgcatalog

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

func testSources() []*catalog.Source {
	key := catalog.Column{Name: "ID", Type: types.Integer, Role: catalog.Key}
	return []*catalog.Source{
		{Name: "TOTALS", Kind: catalog.Table, Topic: "totals", Window: &catalog.Window{}, Columns: []catalog.Column{
			key, {Name: "SUM", Type: types.Decimal(10, 2)},
		}},
		{Name: "Page views", Kind: catalog.Stream, Topic: "views", Columns: []catalog.Column{
			key,
			{Name: "CARRIED", Type: types.String, Role: catalog.Key, IsHidden: true},
			{Name: "seenAt", Type: types.Timestamp},
			{Name: "TAGS", Type: types.Array(types.String)},
			{Name: "EXTRA", Type: types.Map(types.String, types.String)},
		}},
	}
}

func catalogOf(sources []*catalog.Source) *Catalog {
	return New("User:alice", func() ([]*catalog.Source, error) { return sources, nil })
}

// run returns the rows of a query as text, or its error.
func run(c *Catalog, query string) string {
	statement, err := syntax.Parse(query)
	if err != nil {
		return err.Error()
	}
	plan, err := batch.New(statement.(*syntax.Select), batch.Config{Extension: c, IsPostgreSQL: true})
	var lines []string
	if err == nil {
		err = plan.Run(context.Background(), batch.Limits{}, func(row []any) error {
			var cells []string
			for i, column := range plan.Columns() {
				cells = append(cells, types.Text(column.Type, row[i]))
			}
			lines = append(lines, strings.Join(cells, " | "))
			return nil
		})
	}
	if err != nil {
		return fmt.Sprintf("%s: %v", types.AsError(err).Class, err)
	}
	return strings.Join(lines, "\n")
}

func TestQueries(t *testing.T) {
	datadriven.RunTest(t, "testdata/queries", func(_ *testing.T, d *datadriven.TestData) string {
		return run(catalogOf(testSources()), d.Input)
	})
}

func TestEveryValueHasTheTypeOfItsColumn(t *testing.T) {
	c := catalogOf(testSources())
	if err := c.load(); err != nil {
		t.Fatal(err)
	}
	examples := map[types.Kind]any{
		types.BooleanKind: false, types.IntegerKind: int32(0), types.BigintKind: int64(0), types.DoubleKind: 0.0,
		types.StringKind: "", types.ArrayKind: []any{},
	}
	for _, table := range systemTables() {
		if &table.class != c.byOID[table.oid] {
			t.Errorf("the OID of %s is not unique", table.name)
		}
		relation{table, c}.Scan(t.Context(), func(row []any) error {
			for i, column := range table.columns {
				if row[i] != nil {
					if reflect.TypeOf(examples[column.Type.Kind]) != reflect.TypeOf(row[i]) {
						t.Fatalf("%v: %v: got %T", table.name, column.Name, row[i])
					}
				}
			}
			return nil
		})
	}
}

func TestOIDDoesNotDependOnOtherSources(t *testing.T) {
	const query = "SELECT oid FROM pg_class WHERE relname = 'totals'"
	alone := run(catalogOf(testSources()[:1]), query)
	if strings.Trim(alone, "0123456789") != "" || alone == "" {
		t.Fatalf("got %q, want an OID", alone)
	}
	if got, want := run(catalogOf(testSources()), query), alone; got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestNamesThatDifferInCaseStayDistinct(t *testing.T) {
	c := catalogOf([]*catalog.Source{{Name: "a"}, {Name: "A"}, {Name: "B"}})
	const query = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
	if got, want := run(c, query), "A\nb\na"; got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestSourcesAreListedOnlyWhenNeeded(t *testing.T) {
	c := New("User:alice", func() ([]*catalog.Source, error) { return nil, types.ErrUnavailable.Errorf("no list") })
	if got, want := run(c, "SELECT current_user"), "alice"; got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
	if got := run(c, "SELECT * FROM pg_class"); !strings.Contains(got, "no list") {
		t.Fatalf("got %q, want the error of the list", got)
	}
}
