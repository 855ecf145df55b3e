package batch_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/types"
)

// condition is SQL with its meaning for a row of the joined tables. It has no NOT, so NULL can count as false.
type condition struct {
	text  string
	holds func(row []any) bool
}

func drawCondition(t *rapid.T, depth int) condition {
	names := []string{"a.x", "a.y", "b.x", "b.y"}
	i, j := rapid.IntRange(0, 3).Draw(t, "i"), rapid.IntRange(0, 3).Draw(t, "j")
	kinds := []string{"AND", "OR", "AND", "=", "IN", "IN", "NULL"}
	if depth == 0 {
		kinds = kinds[3:]
	}
	switch kind := rapid.SampledFrom(kinds).Draw(t, "kind"); kind {
	case "=":
		return condition{names[i] + " = " + names[j], func(r []any) bool { return r[i] != nil && r[i] == r[j] }}
	case "IN":
		text := fmt.Sprintf("%s IN (%d, 1, NULL)", names[i], j)
		return condition{text, func(r []any) bool { return r[i] == int32(j) || r[i] == int32(1) }}
	case "NULL":
		return condition{names[i] + " IS NULL", func(r []any) bool { return r[i] == nil }}
	default:
		a, b := drawCondition(t, depth-1), drawCondition(t, depth-1)
		return condition{fmt.Sprintf("(%s %s %s)", a.text, kind, b.text), func(r []any) bool {
			return a.holds(r) && b.holds(r) || kind == "OR" && (a.holds(r) || b.holds(r))
		}}
	}
}

func drawTable(t *rapid.T) *table {
	row := rapid.SliceOfN(rapid.SampledFrom([]any{int32(1), int32(0), nil, int32(2)}), 2, 2)
	role := rapid.SampledFrom([]catalog.Role{catalog.Value, catalog.Key}).Draw(t, "role")
	return &table{rows: rapid.SliceOfN(row, 0, 8).Draw(t, "rows"), columns: []catalog.Column{
		{Name: "X", Type: types.Integer, Role: catalog.Key}, {Name: "Y", Type: types.Integer, Role: role},
	}}
}

func naiveJoin(kind string, left, right [][]any, on condition) (rows [][]any) {
	nulls := []any{nil, nil}
	for _, a := range left {
		before := len(rows)
		for _, b := range right {
			if row := slices.Concat(a, b); on.holds(row) {
				rows = append(rows, row)
			}
		}
		if len(rows) == before && (kind == "LEFT" || kind == "FULL") {
			rows = append(rows, slices.Concat(a, nulls))
		}
	}
	for _, b := range right {
		hasMatch := slices.ContainsFunc(left, func(a []any) bool { return on.holds(slices.Concat(a, b)) })
		if !hasMatch && (kind == "RIGHT" || kind == "FULL") {
			rows = append(rows, slices.Concat(nulls, b))
		}
	}
	return rows
}

// Moving conditions, looking up keys, hashing and top-N sorting must not change a result.
func TestOptimizedPlanMatchesNaiveEvaluation(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		db := database{"A": drawTable(t), "B": drawTable(t)}
		for _, kind := range []string{"INNER", "LEFT", "RIGHT", "FULL"} {
			on, where := drawCondition(t, 1), drawCondition(t, 2)
			offset, limit := rapid.IntRange(0, 1).Draw(t, "offset"), rapid.IntRange(1, 30).Draw(t, "limit")
			query := fmt.Sprintf(`SELECT * FROM a %s JOIN b ON %s WHERE %s
				ORDER BY 1 NULLS FIRST, 2 NULLS FIRST, 3 NULLS FIRST, 4 NULLS FIRST LIMIT %d OFFSET %d`,
				kind, on.text, where.text, limit, offset)
			want := naiveJoin(kind, db["A"].rows, db["B"].rows, on)
			want = slices.DeleteFunc(want, func(row []any) bool { return !where.holds(row) })
			slices.SortFunc(want, func(a, b []any) int { return types.Compare(a, b) })
			want = want[min(offset, len(want)):min(offset+limit, len(want))]
			got, err := db.query(t.Context(), query, batch.Limits{})
			if err != nil {
				t.Fatalf("%v: %v", query, err)
			}
			if got, want := fmt.Sprint(got), fmt.Sprint(want); got != want {
				t.Fatalf("%v: got %v, want %v", query, got, want)
			}
		}
	})
}
