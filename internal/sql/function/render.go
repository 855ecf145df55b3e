package function

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/sql/types"
)

// javaText returns a value as CAST to STRING writes it, such as [1, 2], {a=1} or Struct{A=1,B=2}.
func javaText(t *types.Type, v any) (string, error) {
	if !t.IsCompound() {
		return scalarText(t, v), nil
	}
	return render(appendJavaText, t, v)
}

// render fails if the text exceeds the memory for a row. A text can be much larger than its value, because it repeats
// the names of fields.
func render(appendText func([]byte, *types.Type, any) []byte, t *types.Type, v any) (string, error) {
	const copies = 2 // The buffer is copied when it grows.
	if err := (&Budget{Memory: MaxRowMemory}).fits(copies * types.TextSize(t, v)); err != nil {
		return "", err
	}
	text := appendText(nil, t, v)
	if err := (&Budget{Memory: MaxRowMemory}).fits(len(text)); err != nil {
		return "", err
	}
	return string(text), nil
}

func scalarText(t *types.Type, v any) string {
	if time, ok := v.(types.TimeValue); ok {
		// ksqlDB drops the milliseconds, and the seconds if they are zero.
		return strings.TrimSuffix((time - time%1000).String(), ":00")
	}
	return types.Text(t, v)
}

func appendJavaText(dst []byte, t *types.Type, v any) []byte {
	if len(dst) > MaxRowMemory {
		return dst
	}
	separator := ""
	switch v := v.(type) {
	case []any:
		dst = append(dst, '[')
		for _, e := range v {
			dst, separator = appendJavaText(append(dst, separator...), t.Elem, e), ", "
		}
		return append(dst, ']')
	case types.MapValue:
		dst = append(dst, '{')
		for _, e := range InJavaOrder(v) {
			dst, separator = appendJavaText(append(dst, separator...), t.Key, e.Key), ", "
			dst = appendJavaText(append(dst, '='), t.Elem, e.Value)
		}
		return append(dst, '}')
	case types.StructValue:
		dst = append(dst, "Struct{"...)
		for i, f := range t.Fields {
			if v[i] != nil {
				dst, separator = appendJavaText(append(dst, separator+f.Name+"="...), f.Type, v[i]), ","
			}
		}
		return append(dst, '}')
	}
	return append(dst, scalarText(t, v)...)
}

// appendSortedJSON appends a value as TO_JSON_STRING writes it. Unlike types.AppendJSON, it sorts fields by name.
func appendSortedJSON(dst []byte, t *types.Type, v any) []byte {
	if len(dst) > MaxRowMemory {
		return dst
	}
	switch v := v.(type) {
	case []any:
		dst = append(dst, '[')
		for _, e := range v {
			dst = appendSortedJSON(jsontree.AppendComma(dst), t.Elem, e)
		}
		return append(dst, ']')
	case types.MapValue:
		dst = append(dst, '{')
		for _, e := range v {
			dst = appendSortedJSON(jsontree.AppendName(dst, string(appendJavaText(nil, t.Key, e.Key))), t.Elem, e.Value)
			if len(dst) > MaxRowMemory {
				break
			}
		}
		return append(dst, '}')
	case types.StructValue:
		order := make([]int, len(v))
		for i := range order {
			order[i] = i
		}
		slices.SortFunc(order, func(i, j int) int { return strings.Compare(t.Fields[i].Name, t.Fields[j].Name) })
		dst = append(dst, '{')
		for _, i := range order {
			dst = appendSortedJSON(jsontree.AppendName(dst, t.Fields[i].Name), t.Fields[i].Type, v[i])
		}
		return append(dst, '}')
	case types.TimeValue:
		return jsontree.AppendString(dst, scalarText(t, v))
	}
	return types.AppendJSON(dst, t, v)
}

// InJavaOrder returns the entries of a map with STRING keys in the order of Java's HashMap, which ksqlDB exposes. Keys
// in the same bucket and keys of other types stay sorted.
//
// Differs from ksqlDB: MAP_KEYS, MAP_VALUES and REDUCE visit the entries of a map in an order that depends only on its
// keys. It is usually ksqlDB's order, but that also depends on how the map was built.
func InJavaOrder(m types.MapValue) []types.Entry {
	entries := slices.Clone(m)
	jdk.SortAsHashMap(entries, func(e types.Entry) string {
		key, _ := e.Key.(string)
		return key
	})
	return entries
}
