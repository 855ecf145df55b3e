package expr

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/types"
)

func TestMergeSubtractAndAccumulatorAgreeWithAdd(t *testing.T) {
	calls := []string{
		"COUNT(DISTINCT qty)", "SUM(DISTINCT qty)", "SUM(qty * 0.5)", "TOPK(qty, item, 3)", "ATTR(item)",
		"LATEST_BY_OFFSET(qty, 3, FALSE)", "EARLIEST_BY_OFFSET(qty, FALSE)",
	}
	for _, f := range function.All() {
		if f.Kind == function.Aggregate {
			calls = append(calls, f.Example)
		}
	}
	for _, text := range calls {
		t.Run(text, func(t *testing.T) {
			a, random := mustAggregate(t, text, testScope()), rand.New(rand.NewPCG(1, 2))
			for range 200 {
				rows := make([][]any, random.IntN(10))
				for i := range rows {
					rows[i] = testRows[random.IntN(len(testRows))]
				}
				checkAggregate(t, a, rows, random.IntN(len(rows)+1))
			}
		})
	}
}

func checkAggregate(t *testing.T, a *Aggregate, rows [][]any, split int) {
	must := func(v any, err error) any {
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	text := func(v any) string {
		if f, ok := v.(float64); ok {
			return strconv.FormatFloat(f, 'f', 5, 64)
		}
		return show(a.Type, v, nil)
	}
	check := func(operation string, result any, rows [][]any) {
		if want := text(must(a.Result(must(addAll(a, nil, rows))))); text(result) != want {
			t.Fatalf("%s: got %s, want %s for %v", operation, text(result), want, rows)
		}
	}
	first, second := must(addAll(a, nil, rows[:split])), must(addAll(a, nil, rows[split:]))
	whole, merged := must(addAll(a, first, rows[split:])), must(a.Merge(first, second))
	if !hasType(merged, a.StateType) {
		t.Fatalf("the state %v is not a %s", merged, a.StateType)
	}
	check("merge", must(a.Result(must(types.DecodeBinary(types.AppendBinary(nil, merged))))), rows)
	if states := []any{whole}; a.CanSubtract() {
		for _, row := range slices.Backward(rows[split:]) {
			must(nil, SubtractAll(states, []*Aggregate{a}, row, nil))
		}
		check("subtract", must(a.Result(states[0])), rows[:split])
	}
	check("the old state after add and merge", must(a.Result(first)), rows[:split])
	check("the old state after subtract", must(a.Result(whole)), rows)
	accumulator := a.NewAccumulator()
	for _, row := range rows {
		must(nil, Accumulate([]*function.Accumulator{accumulator}, []*Aggregate{a}, row))
	}
	check("accumulator", must(accumulator.Result()), rows)
}

func TestSettingLimitsCollectedValues(t *testing.T) {
	s := testScope()
	s.Settings = map[string]string{"ksql.functions.collect_list.limit": "2"}
	if got := show(evaluate("COLLECT_LIST(qty)", s)); got != "[2,6]" {
		t.Errorf("got %s", got)
	}
}
