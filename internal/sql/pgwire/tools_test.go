package pgwire

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// ordersQuery returns the rows of the table orders, both here and in PostgreSQL.
const ordersQuery = `SELECT id, customer, price::numeric(6, 2), qty::bigint, placed::timestamptz, paid FROM (VALUES
	(1, 'ann', 12.50, 3, '2026-03-01 12:00:07.25', true), (2, 'bob', 3.00, 1, '2026-03-01 12:04:59', false),
	(3, 'ann', 1.25, 4, '2026-03-01 12:05:00', true), (4, NULL, NULL, 7, '2026-04-30 23:30:00', NULL)
) t (id, customer, price, qty, placed, paid)`

var toolFiles = []string{"testdata/grafana", "testdata/metabase", "testdata/dbeaver", "testdata/superset"}

type ordersTable struct{}

func (ordersTable) Columns() []catalog.Column {
	return []catalog.Column{
		{Name: "ID", Type: types.Integer, Role: catalog.Key},
		{Name: "CUSTOMER", Type: types.String},
		{Name: "PRICE", Type: types.Decimal(6, 2)},
		{Name: "QTY", Type: types.Bigint},
		{Name: "PLACED", Type: types.Timestamp},
		{Name: "PAID", Type: types.Boolean},
	}
}

func (ordersTable) Scan(ctx context.Context, yield func([]any) error) error {
	p, _, err := plan(api.Request{Statement: ordersQuery, IsPostgreSQL: true})
	if err != nil {
		return err
	}
	return p.Run(ctx, batch.Limits{}, yield)
}

func resolveOrders(ref *syntax.TableRef) (batch.Relation, error) {
	if !strings.EqualFold(ref.Name, "orders") {
		return nil, types.ErrDenied.Errorf("no ACL")
	}
	return ordersTable{}, nil
}

func listOrders() ([]*catalog.Source, error) {
	return []*catalog.Source{
		{Name: "ORDERS", Kind: catalog.Table, Topic: "orders", Columns: ordersTable{}.Columns()},
		{Name: "Page views", Kind: catalog.Stream, Topic: "views", Columns: []catalog.Column{
			{Name: "USER", Type: types.String}, {Name: "seenAt", Type: types.Timestamp},
		}},
	}, nil
}

// TestToolQueries replays the statements that analysts' tools send. The command "catalog" describes this server. The
// command "query" has the same output in PostgreSQL, which TestRecordedResultsAreThoseOfPostgreSQL checks.
func TestToolQueries(t *testing.T) {
	for _, path := range toolFiles {
		withServer(t, Config{}, func(f *fixture) {
			conn := f.connect("").PgConn()
			datadriven.RunTest(f.T, path, func(t *testing.T, d *datadriven.TestData) string {
				return replay(t, conn, d)
			})
		})
	}
}

// replay runs a statement with the extended protocol. A line such as "$ 1043 text" adds a parameter with the OID of its
// type. The argument "show" limits the output to some columns.
func replay(t *testing.T, conn *pgconn.PgConn, d *datadriven.TestData) string {
	parts := strings.Split(d.Input, "\n$ ")
	oids, values := make([]uint32, len(parts)-1), make([][]byte, len(parts)-1)
	for i, parameter := range parts[1:] {
		if _, err := fmt.Sscan(parameter, &oids[i]); err != nil {
			t.Fatalf("%s: %v", d.Pos, err)
		}
		_, value, _ := strings.Cut(parameter, " ")
		values[i] = []byte(value)
	}
	result := conn.ExecParams(t.Context(), parts[0], values, oids, nil, nil).Read()
	if result.Err != nil {
		t.Errorf("%s: %v", d.Pos, result.Err)
		return d.Expected
	}
	if len(result.Rows) == 0 {
		return result.CommandTag.String()
	}
	shown, _ := d.Arg("show")
	lines := make([][]string, 1+len(result.Rows))
	for i, field := range result.FieldDescriptions {
		if shown.Vals != nil && !slices.Contains(shown.Vals, field.Name) {
			continue
		}
		lines[0] = append(lines[0], field.Name)
		for j, row := range result.Rows {
			lines[1+j] = append(lines[1+j], textOrNull(row[i]))
		}
	}
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(strings.Join(line, " | ") + "\n")
	}
	return text.String()
}

func textOrNull(value []byte) string {
	if value == nil {
		return "NULL"
	}
	return string(value)
}
