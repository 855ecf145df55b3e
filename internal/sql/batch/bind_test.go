package batch_test

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/syntax"
)

func TestBoundQueryNeedsNoParameters(t *testing.T) {
	for _, c := range []struct{ condition, value, want string }{
		{"id = $1", "2", "[INTEGER] [[2]]"},
		{"name = $1", "x' OR 'a' = 'a", "[STRING] []"},
		{"id * 1.0 > $1", "2.99", "[DECIMAL(13, 1)] [[3]]"},
		{"id = ANY($1)", "[1, null]", "[ARRAY<INTEGER>] [[1]]"},
		{"id <> ALL($1)", "[]", "[ARRAY<INTEGER>] [[1] [2] [3]]"},
		{"TO_BYTES(name, 'utf8') = $1", "Ym9i", "[BYTES] [[2]]"},
		{"FROM_UNIXTIME(rowtime) < $1", "1970-01-01T00:00:00.011", "[TIMESTAMP] [[1]]"},
	} {
		db := newDatabase()
		statement, _ := syntax.Parse("SELECT id FROM users WHERE " + c.condition)
		bound, parameters, err := batch.BindWhere(statement.(*syntax.Select), batch.Config{
			Resolve:    func(*syntax.TableRef) (batch.Relation, error) { return db["USERS"], nil },
			Parameters: []api.Parameter{{Text: &c.value}},
		})
		if err != nil {
			t.Fatalf("%s: %v", c.condition, err)
		}
		rows, err := db.query(t.Context(), syntax.Format(bound), batch.Limits{})
		if got := fmt.Sprint(parameters, rows); got != c.want || err != nil {
			t.Errorf("%s: got %s and %v, want %s", syntax.Format(bound), got, err, c.want)
		}
	}
}
