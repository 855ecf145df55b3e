package function

import (
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/sql/types"
)

func collectingAggregates() []*Function {
	const nulls = " NULL is ignored unless ignore_nulls is false."
	return []*Function{
		define("COLLECT_LIST ARRAY_AGG", "Returns all values, including NULL, in the order of their arrival. "+
			"If `ksql.functions.collect_list.limit` is set, it ignores values beyond that number.",
			`COLLECT_LIST(qty)`, `[2,6,4,null]`, aggregating("value T -> ARRAY<T>", bindList).withNulls()),
		define("COLLECT_SET", "Returns the distinct values, including NULL, in the order of their arrival. "+
			"If `ksql.functions.collect_set.limit` is set, it ignores values beyond that number.",
			`COLLECT_SET(item)`, `["tea","jam","oil"]`, aggregating("value T -> ARRAY<T>", bindSet).withNulls()),
		define("STRING_AGG", "Joins the values with a constant delimiter.",
			`STRING_AGG(item, '/')`, `"tea/jam/tea/oil"`,
			aggregating("text STRING, delimiter STRING -> STRING", bindStringAgg)),
		define("EARLIEST_BY_OFFSET", "Returns the first value, or the first count values."+nulls,
			`EARLIEST_BY_OFFSET(item, 2)`, `["tea","jam"]`, offsetVariants(firstOf)...),
		define("LATEST_BY_OFFSET", "Returns the last value, or the last count values."+nulls,
			`LATEST_BY_OFFSET(qty)`, `4`, offsetVariants(lastOf)...),
		define("TOPK", "Returns the count largest values in descending order. With other columns, each element is a "+
			"STRUCT with the lower-case fields sort_col, col0, col1 and so on.", `TOPK(qty, 2)`, `[6,4]`,
			aggregating("value T, others ANY..., count INTEGER -> ARRAY<T>", bindTop).withNulls()),
		define("TOPKDISTINCT", "Returns the count largest distinct values in descending order.",
			`TOPKDISTINCT(item, 2)`, `["tea","oil"]`,
			aggregating("value T, count INTEGER -> ARRAY<T>", bindTopDistinct)),
		define("HISTOGRAM", "Counts the occurrences of each string.",
			`HISTOGRAM(item)`, `{"jam":1,"oil":1,"tea":2}`,
			aggregating("text STRING -> MAP<STRING,BIGINT>", bindHistogram)),
		define("ATTR", "Returns the value that all rows have in common, or NULL if they differ.",
			`ATTR(LEN(item))`, `3`,
			aggregating("value T -> T", bindAttr).withNulls()),
	}
}

func firstOf(list []any, n int) []any { return list[:min(n, len(list))] }

func lastOf(list []any, n int) []any { return list[max(len(list)-n, 0):] }

// listOf makes g collect the values of the first argument, of which keep selects at most n.
func listOf(g *Aggregator, keep func([]any, int) []any, n int) {
	g.empty, g.grows, g.isUnbounded = []any{}, n > 1, n == math.MaxInt
	g.addInPlace = func(state any, a Args) (any, error) { return keep(append(state.([]any), a[0]), n), nil }
	g.add = func(state any, a Args) (any, error) { return keep(slices.Concat(state.([]any), a[:1]), n), nil }
	g.merge = func(x, y any) (any, error) { return keep(slices.Concat(x.([]any), y.([]any)), n), nil }
}

func removeLast(state any, a Args) (any, error) {
	list := state.([]any)
	for i, v := range slices.Backward(list) {
		if types.Compare(v, a[0]) == 0 {
			return slices.Delete(slices.Clone(list), i, i+1), nil
		}
	}
	return state, nil
}

// configuredLimit returns the maximum number of values from the settings.
func (g *Aggregator) configuredLimit() (int, error) {
	key := "ksql.functions." + strings.ToLower(g.name) + ".limit"
	text, ok := g.call.Settings[key]
	limit, err := strconv.Atoi(text)
	switch {
	case !ok || limit < 0:
		return math.MaxInt, nil
	case err != nil:
		return 0, types.ErrInvalid.Errorf("the setting %s must be an integer", key)
	}
	return limit, nil
}

// count returns the argument that says how many values to keep.
func (g *Aggregator) count(index int) (int, error) {
	const maxCount = 10_000
	switch n := optional[int32](g.call.Constants, index, 0); {
	case n < 1:
		return 0, types.ErrInvalid.Errorf("the count of %s must be a positive constant", g.name)
	case n > maxCount:
		return 0, types.ErrLimit.Errorf("the count of %s must be at most %d", g.name, maxCount)
	default:
		return int(n), nil
	}
}

func bindList(g *Aggregator) error {
	limit, err := g.configuredLimit()
	if g.call.IsSubtracted && !g.call.IsLegacy {
		// The state keeps all values, so that the result can be filled up to the limit again after a removal.
		listOf(g, firstOf, math.MaxInt)
		g.result = func(state any) (any, error) { return firstOf(state.([]any), limit), nil }
	} else {
		listOf(g, firstOf, limit)
	}
	g.subtract = removeLast
	return err
}

func bindSet(g *Aggregator) error {
	limit, err := g.configuredLimit()
	listOf(g, firstOf, limit)
	list := *g
	g.ofDistinct = &list
	g.add = func(state any, a Args) (any, error) {
		if slices.ContainsFunc(state.([]any), equalTo(a[0])) {
			return state, nil
		}
		return list.add(state, a)
	}
	g.merge = func(x, y any) (any, error) { return list.merge(x, except(y.([]any), x.([]any))) }
	return err
}

func bindStringAgg(g *Aggregator) error {
	// The limit on the state also bounds the result only if the delimiter is about as small as an element.
	const maxDelimiterSize = 64
	if len(g.call.Constants.text(1)) > maxDelimiterSize {
		return types.ErrLimit.Errorf("the delimiter of STRING_AGG must have at most %d bytes", maxDelimiterSize)
	}
	listOf(g, firstOf, math.MaxInt)
	g.subtract = removeLast
	g.result = func(state any) (any, error) {
		if len(state.([]any)) == 0 {
			return nil, nil
		}
		return join(&Budget{Memory: MaxRowMemory}, state.([]any), g.call.Constants.text(1))
	}
	return g.requireConstants()
}

// offsetVariants returns the variants of EARLIEST_BY_OFFSET and LATEST_BY_OFFSET.
//
// Differs from ksqlDB: when two session windows merge, EARLIEST_BY_OFFSET and LATEST_BY_OFFSET put the values of the
// earlier session first. ksqlDB orders them by a counter in the server's memory, which starts again after a restart.
func offsetVariants(keep func([]any, int) []any) []Variant {
	return []Variant{
		aggregating("value T, ignore_nulls BOOLEAN? -> T", func(g *Aggregator) error {
			listOf(g, keep, 1)
			g.acceptsNull = !optional(g.call.Constants, 1, true)
			g.result = func(state any) (any, error) { return optional[any](state.([]any), 0, nil), nil }
			return g.requireConstants()
		}),
		aggregating("value T, count INTEGER, ignore_nulls BOOLEAN? -> ARRAY<T>", func(g *Aggregator) error {
			n, err := g.count(1)
			if err != nil {
				return err
			}
			listOf(g, keep, n)
			g.acceptsNull = !optional(g.call.Constants, 2, true)
			return g.requireConstants()
		}),
	}
}

// ranking keeps the n largest elements in descending order. Among equal elements, the earlier ones come first.
type ranking struct {
	n          int
	isDistinct bool
	// hasOthers is true if the elements are structs, which are ranked by their first field.
	hasOthers bool
}

func bindTop(g *Aggregator) error {
	others := g.Parameters[1 : len(g.Parameters)-1]
	if len(others) > 0 {
		fields := []types.Field{{Name: "sort_col", Type: g.Parameters[0]}}
		for i, t := range others {
			fields = append(fields, types.Field{Name: "col" + strconv.Itoa(i), Type: t})
		}
		g.Type = types.Array(types.Struct(fields...))
	}
	return ranking{hasOthers: len(others) > 0}.bind(g)
}

func bindTopDistinct(g *Aggregator) error { return ranking{isDistinct: true}.bind(g) }

func (r ranking) bind(g *Aggregator) (err error) {
	r.n, err = g.count(len(g.Parameters) - 1)
	g.empty, g.grows = []any{}, true
	if !r.hasOthers {
		g.holds = func(state, v any) bool { return slices.ContainsFunc(state.([]any), equalTo(v)) }
	}
	g.addInPlace = func(state any, a Args) (any, error) {
		switch {
		case a[0] == nil:
			return state, nil
		case r.hasOthers:
			return r.insert(state.([]any), types.StructValue(slices.Clone(a[:len(a)-1]))), nil
		}
		return r.insert(state.([]any), a[0]), nil
	}
	g.add = func(state any, a Args) (any, error) { return g.addInPlace(slices.Clone(state.([]any)), a) }
	g.merge = func(x, y any) (any, error) {
		list := slices.Clone(x.([]any))
		for _, v := range y.([]any) {
			list = r.insert(list, v)
		}
		return list, nil
	}
	return err
}

func (r ranking) insert(list []any, v any) []any {
	i := sort.Search(len(list), func(i int) bool { return r.compare(list[i], v) < 0 })
	if i == r.n || r.isDistinct && i > 0 && r.compare(list[i-1], v) == 0 {
		return list
	}
	return slices.Insert(firstOf(list, r.n-1), i, v)
}

func (r ranking) compare(x, y any) int {
	if r.hasOthers {
		x, y = x.(types.StructValue)[0], y.(types.StructValue)[0]
	}
	return types.Compare(x, y)
}
