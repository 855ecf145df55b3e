package function

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/types"
)

func searchFunctions() []*Function {
	return []*Function{
		define("INSTR STRPOS", "Returns the position of a part, or 0 if it is missing or an argument is NULL. "+
			"A negative start searches backwards from the end.", `INSTR('Vltava', 'a', 1, 2)`, `6`,
			fallible("text STRING, part STRING, start INTEGER?, occurrence INTEGER? -> INTEGER", instr).withNulls()),
		define("STARTS_WITH", "Reports whether a string has a prefix.", `STARTS_WITH('Vltava', 'Vl')`, `true`,
			simple("text STRING, prefix STRING -> BOOLEAN", func(a Args) any {
				return strings.HasPrefix(a.text(0), a.text(1))
			})),
		define("REPLACE", "Replaces all occurrences of a part.", `REPLACE('1-2-3', '-', '+')`, `"1+2+3"`,
			fallible("text STRING, old STRING, new STRING -> STRING", replace)),
		define("ELT", "Returns the string at a position in the list, or NULL.", `ELT(2, 'low', 'high')`, `"high"`,
			simple("position INTEGER, list STRING... -> STRING", func(a Args) any {
				if i := int(optional[int32](a, 0, 0)); i >= 1 && i < len(a) {
					return a[i]
				}
				return nil
			}).withNulls()),
		define("FIELD", "Returns the position of a string in the list, or 0 if it is missing or NULL.",
			`FIELD('high', 'low', 'high')`, `2`,
			simple("text STRING, list STRING... -> INTEGER", func(a Args) any {
				if a[0] == nil {
					return int32(0)
				}
				return int32(slices.Index(a[1:], a[0]) + 1)
			}).withNulls()),
	}
}

func joinFunctions() []*Function {
	return []*Function{
		define("CONCAT", "Concatenates strings or bytes, and skips NULL.", `CONCAT('a', NULL, 'b')`, `"ab"`,
			fallible("parts STRING... -> STRING", func(b *Budget, a Args) (any, error) {
				return join(b, a, "")
			}).withNulls(),
			fallible("parts BYTES... -> BYTES", func(b *Budget, a Args) (any, error) {
				s, err := join(b, a, "")
				return []byte(s), err
			}).withNulls()),
		define("CONCAT_WS", "Concatenates strings or bytes with a separator, and skips parts that are NULL.",
			`CONCAT_WS('/', 'a', NULL, 'b')`, `"a/b"`,
			fallible("separator STRING, parts STRING... -> STRING", joinWithSeparator).withNulls(),
			fallible("separator BYTES, parts BYTES... -> BYTES", joinWithSeparator).withNulls()),
		define("SPLIT STRING_TO_ARRAY", "Splits at each delimiter. An empty delimiter splits into characters or bytes.",
			`SPLIT('a,,b', ',')`, `["a","","b"]`,
			fallible("text STRING, delimiter STRING -> ARRAY<STRING>", split),
			fallible("data BYTES, delimiter BYTES -> ARRAY<BYTES>", split)),
		define("SPLIT_PART", "Splits a string and returns one part, or an empty string if there are too few. "+
			"A negative position counts from the end.", `SPLIT_PART('eu.orders.v1', '.', 2)`, `"orders"`,
			fallible("text STRING, delimiter STRING, position INTEGER -> STRING", splitPart)),
		define("SPLIT_TO_MAP", "Splits a string into entries, and each entry into a key and a value.",
			`SPLIT_TO_MAP('a=1;b=2', ';', '=')`, `{"a":"1","b":"2"}`,
			fallible("text STRING, entry_delimiter STRING, key_delimiter STRING -> MAP<STRING,STRING>", splitToMap)),
	}
}

func instr(b *Budget, a Args) (any, error) {
	text, part := a.text(0), a.text(1)
	start, occurrence := int(optional[int32](a, 2, 1)), optional[int32](a, 3, 1)
	if slices.Contains(a, nil) || start == 0 || occurrence < 1 || max(start, -start) > length(text) {
		return int32(0), nil
	}
	if start < 0 {
		text, part = reverse(text), reverse(part)
	}
	found := byteOffset(text, max(start, -start)-1) - 1
	if part == "" {
		occurrence = 1
	}
	for range occurrence {
		i := strings.Index(text[found+1:], part)
		// Occurrences may overlap, so the work is not bounded by the length of the text.
		if err := b.Spend(len(part)); err != nil || i < 0 {
			return int32(0), err
		}
		found += 1 + i
	}
	if start < 0 {
		return int32(length(text[found+len(part):]) + 1), nil
	}
	return int32(length(text[:found]) + 1), nil
}

func replace(b *Budget, a Args) (any, error) {
	text, old, replacement := a.text(0), a.text(1), a.text(2)
	if err := b.fits(len(text) + strings.Count(text, old)*(len(replacement)-len(old))); err != nil {
		return nil, err
	}
	return strings.ReplaceAll(text, old, replacement), nil
}

// join concatenates the parts that are not NULL.
func join(b *Budget, parts Args, separator string) (string, error) {
	texts, size := make([]string, 0, 8), 0
	for i := range parts {
		if text := parts.text(i); parts[i] != nil {
			texts = append(texts, text)
			size += len(text) + len(separator)
		}
	}
	if err := b.fits(size); err != nil {
		return "", err
	}
	return strings.Join(texts, separator), nil
}

func joinWithSeparator(b *Budget, a Args) (any, error) {
	if a[0] == nil || len(a) == 1 {
		return nil, nil
	}
	s, err := join(b, a[1:], a.text(0))
	return sameKind(a[0], s), err
}

func split(b *Budget, a Args) (any, error) {
	text, delimiter := a.text(0), a.text(1)
	if text == "" {
		return []any{a[0]}, nil
	}
	count := strings.Count(text, delimiter) + 1
	if err := b.fits(count * elementSize); err != nil {
		return nil, err
	}
	parts := make([]any, 0, count)
	if data, ok := a[0].([]byte); ok && delimiter == "" {
		for _, c := range data {
			parts = append(parts, []byte{c})
		}
		return parts, nil
	}
	for part := range strings.SplitSeq(text, delimiter) {
		parts = append(parts, sameKind(a[0], part))
	}
	return parts, nil
}

func splitPart(_ *Budget, a Args) (any, error) {
	text, delimiter, position := a.text(0), a.text(1), a.int(2)
	if position == 0 || delimiter == "" {
		return nil, invalid("the position must not be 0, and the delimiter must not be empty")
	}
	if position < 0 {
		position += strings.Count(text, delimiter) + 2
	}
	for part := range strings.SplitSeq(text, delimiter) {
		position--
		if position == 0 {
			return detach(part), nil
		}
	}
	return "", nil
}

func splitToMap(b *Budget, a Args) (any, error) {
	text, outer, inner := a.text(0), a.text(1), a.text(2)
	if outer == "" || inner == "" || outer == inner {
		return nil, nil
	}
	if err := b.Allocate(strings.Count(text, outer) * 2 * elementSize); err != nil {
		return nil, err
	}
	entries := []types.Entry{}
	for entry := range strings.SplitSeq(text, outer) {
		if key, rest, ok := strings.Cut(entry, inner); ok {
			value, _, _ := strings.Cut(rest, inner)
			entries = append(entries, types.Entry{Key: detach(key), Value: detach(value)})
		}
	}
	return types.NewMap(entries), nil
}
