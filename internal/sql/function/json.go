package function

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/sql/types"
)

func jsonFunctions() []*Function {
	return []*Function{
		define("EXTRACTJSONFIELD", "Returns the value at a path, or NULL. A string loses its quotes, and other values "+
			"are JSON. The steps of a path are `.name`, `[\"name\"]` and `[index]`, where the first index is 0.",
			`EXTRACTJSONFIELD('{"tags": ["a", "b"]}', '$.tags[1]')`, `"b"`,
			prepared("json STRING, path STRING -> STRING", prepareExtract).checking(parses(parseJSONPath), 1)),
		define("IS_JSON_STRING", "Reports whether a string starts with a valid JSON value. It is never NULL.",
			`IS_JSON_STRING('{"a":')`, `false`,
			jsonPredicate("text STRING -> BOOLEAN", func(n jsontree.Node, _ Args) bool { return n != nil })),
		define("JSON_ARRAY_CONTAINS", "Reports whether a JSON array has a scalar element. It is never NULL.",
			`JSON_ARRAY_CONTAINS('[5, 6]', 6)`, `true`,
			jsonPredicate("json STRING, element T -> BOOLEAN", jsonContains)),
		define("JSON_ARRAY_LENGTH", "Returns the length of a JSON array, or NULL for other values.",
			`JSON_ARRAY_LENGTH('[5, [6, 7]]')`, `2`,
			jsonVariant("INTEGER", jsontree.Array, func(n jsontree.Node) any { return int32(n.Len()) })),
		define("JSON_ITEMS", "Returns each element of a JSON array as JSON, or NULL for other values.",
			`JSON_ITEMS('[5, [6, 7]]')`, `["5","[6,7]"]`, jsonVariant("ARRAY<STRING>", jsontree.Array, jsonItems)),
		define("JSON_KEYS", "Returns the keys of a JSON object, or NULL for other values.",
			`JSON_KEYS('{"b": 1, "a": 2}')`, `["b","a"]`, jsonVariant("ARRAY<STRING>", jsontree.Object, jsonKeys)),
		define("JSON_RECORDS", "Converts a JSON object to a map. It returns NULL for other values.",
			`JSON_RECORDS('{"a": "x", "b": [1]}')`, `{"a":"x","b":"[1]"}`,
			jsonVariant("MAP<STRING,STRING>", jsontree.Object, jsonRecords)),
		define("JSON_CONCAT", "Merges JSON objects, where later keys take precedence. With other arguments, "+
			"it concatenates arrays, and any other value counts as one element.", `JSON_CONCAT('[5]', '6')`, `"[5,6]"`,
			fallible("json STRING, others STRING... -> STRING", concatJSON)),
		define("TO_JSON_STRING", "Converts a value to JSON. NULL becomes the text null.",
			`TO_JSON_STRING(ARRAY[5, NULL])`, `"[5,null]"`,
			prepared("value T -> STRING", func(c *Call) error {
				c.Eval = func(_ *Budget, a Args) (any, error) {
					return render(appendSortedJSON, c.Parameters[0], a[0])
				}
				return nil
			}).withNulls()),
	}
}

// jsonReader holds the reusable memory for parsing one document.
type jsonReader struct {
	parser jsontree.Parser
	input  []byte
}

var jsonReaders = sync.Pool{New: func() any { return new(jsonReader) }}

// treeSize estimates the memory for parsing a document.
func treeSize(text string) int {
	return len(text) + elementSize*(strings.Count(text, ",")+strings.Count(text, ":")+strings.Count(text, "["))
}

// parse returns the first value of text, or nil if text is blank.
func (r *jsonReader) parse(b *Budget, text string) (jsontree.Node, error) {
	if err := b.fits(treeSize(text)); err != nil {
		return nil, err
	}
	r.input = append(r.input[:0], text...)
	node, _, err := r.parser.Cut(r.input)
	if err != nil {
		return nil, invalid("the text is not valid JSON")
	}
	return node, nil
}

// readJSON passes a parsed document to read, whose result must not refer to it.
func readJSON(b *Budget, text string, read func(jsontree.Node) any) (any, error) {
	const maxPooledSize = 64 << 10
	r := jsonReaders.Get().(*jsonReader)
	if len(text) <= maxPooledSize {
		defer jsonReaders.Put(r)
	}
	node, err := r.parse(b, text)
	if err != nil {
		return nil, err
	}
	return read(node), nil
}

func jsonVariant(result string, kind jsontree.Kind, read func(jsontree.Node) any) Variant {
	return fallible("json STRING -> "+result, func(b *Budget, a Args) (any, error) {
		return readJSON(b, a.text(0), func(n jsontree.Node) any {
			if n.Kind() != kind {
				return nil
			}
			return read(n)
		})
	})
}

func jsonPredicate(signature string, test func(jsontree.Node, Args) bool) Variant {
	return fallible(signature, func(b *Budget, a Args) (any, error) {
		result, err := readJSON(b, a.text(0), func(n jsontree.Node) any { return test(n, a) })
		if errors.Is(err, types.ErrData) {
			return false, nil
		}
		return result, err
	}).withNulls()
}

func prepareExtract(c *Call) error {
	var cache patternCache[[]string]
	c.Eval = func(b *Budget, a Args) (any, error) {
		path, err := cache.get(b, a.text(1), parseJSONPath)
		if err != nil {
			return nil, err
		}
		return readJSON(b, a.text(0), func(n jsontree.Node) any {
			for _, step := range path {
				n = jsonChild(n, step)
			}
			return jsonText(n)
		})
	}
	return nil
}

func parseJSONPath(path string) (steps []string, _ error) {
	rest, ok := strings.CutPrefix(path, "$")
	for ok && rest != "" {
		var step string
		step, rest, ok = cutJSONStep(rest)
		steps = append(steps, step)
	}
	if !ok {
		return nil, types.ErrData.Errorf("the JSON path is not valid").WithHint("write it as in $.items[0].name")
	}
	return steps, nil
}

func cutJSONStep(path string) (step, rest string, ok bool) {
	rest = path[1:]
	switch {
	case strings.HasPrefix(path, `["`):
		quoted, _ := strconv.QuotedPrefix(rest) // After an error, quoted is empty and Unquote fails.
		step, err := strconv.Unquote(quoted)
		rest, ok = strings.CutPrefix(rest[len(quoted):], "]")
		return step, rest, ok && err == nil
	case path[0] == '[':
		return strings.Cut(rest, "]")
	}
	end := strings.IndexAny(rest, ".[")
	if end < 0 {
		end = len(rest)
	}
	return rest[:end], rest[end:], path[0] == '.' && end > 0
}

func jsonChild(n jsontree.Node, step string) jsontree.Node {
	if n.Kind() != jsontree.Array {
		return n.Get(step)
	}
	index, err := strconv.Atoi(step)
	for element := range n.Elements() {
		if index == 0 && err == nil {
			return element
		}
		index--
	}
	return nil
}

func jsonText(n jsontree.Node) any {
	switch n.Kind() {
	case jsontree.Missing:
		return nil
	case jsontree.String:
		return n.Text()
	}
	return string(appendCompact(nil, n))
}

func appendCompact(dst []byte, n jsontree.Node) []byte {
	switch n.Kind() {
	case jsontree.String:
		return jsontree.AppendString(dst, n.Text())
	case jsontree.Array:
		return appendJSONArray(dst, n)
	case jsontree.Object:
		return appendJSONObject(dst, n)
	}
	return append(dst, n.Source()...)
}

// appendJSONArray appends one array with the elements of all arrays among nodes, and with all other nodes.
func appendJSONArray(dst []byte, nodes ...jsontree.Node) []byte {
	dst = append(dst, '[')
	for _, n := range nodes {
		if n.Kind() != jsontree.Array {
			dst = appendCompact(jsontree.AppendComma(dst), n)
			continue
		}
		for element := range n.Elements() {
			dst = appendCompact(jsontree.AppendComma(dst), element)
		}
	}
	return append(dst, ']')
}

// appendJSONObject appends one object with all members. A repeated name has its first position and its last value.
func appendJSONObject(dst []byte, objects ...jsontree.Node) []byte {
	var names []string
	members := map[string]jsontree.Node{}
	for _, object := range objects {
		for name, value := range object.Members() {
			if members[string(name)] == nil {
				names = append(names, string(name))
			}
			members[string(name)] = value
		}
	}
	dst = append(dst, '{')
	for _, name := range names {
		dst = appendCompact(jsontree.AppendName(dst, name), members[name])
	}
	return append(dst, '}')
}

func jsonContains(n jsontree.Node, a Args) bool {
	wanted := a[1]
	switch v := wanted.(type) {
	case int32:
		wanted = int64(v)
	case decimal.Decimal:
		wanted = v.InexactFloat64()
	}
	for element := range n.Elements() {
		if v, ok := jsonScalar(element); ok && v == wanted {
			return n.Kind() == jsontree.Array
		}
	}
	return false
}

func jsonScalar(n jsontree.Node) (_ any, ok bool) {
	switch n.Kind() {
	case jsontree.Boolean:
		return n.IsTrue(), true
	case jsontree.Integer:
		return n.Int()
	case jsontree.Float:
		return n.Float(64), true
	case jsontree.String:
		return n.Text(), true
	}
	return nil, n.IsNull()
}

func jsonItems(n jsontree.Node) any {
	items := []any{}
	for element := range n.Elements() {
		items = append(items, string(appendCompact(nil, element)))
	}
	return items
}

func jsonKeys(n jsontree.Node) any {
	var keys []any
	for name := range n.Members() {
		keys = append(keys, string(name))
	}
	return except(keys, nil)
}

func jsonRecords(n jsontree.Node) any {
	entries := []types.Entry{}
	for name, value := range n.Members() {
		entries = append(entries, types.Entry{Key: string(name), Value: jsonText(value)})
	}
	return types.NewMap(entries)
}

func concatJSON(b *Budget, a Args) (_ any, err error) {
	nodes := make([]jsontree.Node, len(a))
	for i := range a {
		nodes[i], err = new(jsonReader).parse(b, a.text(i))
		if nodes[i] == nil {
			return nil, err
		}
		if err := b.Allocate(treeSize(a.text(i))); err != nil {
			return nil, err
		}
	}
	switch {
	case len(nodes) == 1:
		return string(appendCompact(nil, nodes[0])), nil
	case slices.ContainsFunc(nodes, func(n jsontree.Node) bool { return n.Kind() != jsontree.Object }):
		return string(appendJSONArray(nil, nodes...)), nil
	}
	return string(appendJSONObject(nil, nodes...)), nil
}
