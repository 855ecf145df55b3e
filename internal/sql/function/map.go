package function

import (
	"slices"

	"moldau.dev/moldau/internal/sql/types"
)

func mapFunctions() []*Function {
	return []*Function{
		define("AS_MAP", "Pairs keys with the values at the same positions. A missing value is NULL.",
			`AS_MAP(ARRAY['a', 'b'], ARRAY[1])`, `{"a":1,"b":null}`,
			simple("keys ARRAY<K>, values ARRAY<V> -> MAP<K,V>", asMap)),
		define("MAP_KEYS", "Returns the keys in no particular order.", `MAP_KEYS(MAP('a' := 1))`, `["a"]`,
			simple("map MAP<K,V> -> ARRAY<K>", func(a Args) any {
				return listEntries(InJavaOrder(a.entries(0)), func(e types.Entry) any { return e.Key })
			})),
		define("MAP_VALUES", "Returns the values in the order of MAP_KEYS.", `MAP_VALUES(MAP('a' := 1))`, `[1]`,
			simple("map MAP<K,V> -> ARRAY<V>", func(a Args) any {
				return listEntries(InJavaOrder(a.entries(0)), func(e types.Entry) any { return e.Value })
			})),
		define("MAP_UNION", "Merges two maps. The right one takes precedence. It is NULL only if both are NULL.",
			`MAP_UNION(MAP('a' := 1, 'b' := 2), MAP('b' := 3))`, `{"a":1,"b":3}`,
			simple("left MAP<K,V>, right MAP<K,V> -> MAP<K,V>", func(a Args) any {
				if a[0] == nil {
					return a[1]
				}
				return types.NewMap(slices.Concat(a.entries(0), a.entries(1)))
			}).withNulls()),
		define("ENTRIES", "Returns a STRUCT with the fields K and V for each entry, optionally sorted by key.",
			`ENTRIES(MAP('a' := 1), TRUE)`, `[{"K":"a","V":1}]`,
			prepared("map MAP<K,V>, sorted BOOLEAN -> ARRAY<STRUCT>", prepareEntries)),
	}
}

func asMap(a Args) any {
	entries := make([]types.Entry, len(a.array(0)))
	for i, key := range a.array(0) {
		entries[i] = types.Entry{Key: key, Value: optional[any](a.array(1), i, nil)}
	}
	return types.NewMap(entries)
}

func listEntries(entries []types.Entry, element func(types.Entry) any) []any {
	list := make([]any, len(entries))
	for i, e := range entries {
		list[i] = element(e)
	}
	return list
}

func prepareEntries(c *Call) error {
	m := c.Parameters[0]
	c.Type = types.Array(types.Struct(types.Field{Name: "K", Type: m.Key}, types.Field{Name: "V", Type: m.Elem}))
	c.Eval = func(_ *Budget, a Args) (any, error) {
		entries := a.entries(0)
		if !a[1].(bool) {
			entries = InJavaOrder(entries)
		}
		return listEntries(entries, func(e types.Entry) any { return types.StructValue{e.Key, e.Value} }), nil
	}
	return nil
}
