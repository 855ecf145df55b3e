package serde

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/avro"
)

// avroSchema writes by the library. It reads by itself, straight into JSON, since only so the work
// has a bound: thirty records that each hold the next one twice make a billion of no bytes at all.
type avroSchema struct {
	root    *avroType
	library func() (*avro.Schema, error)
	// hasChoice says that a union in it has more to choose from than null and one other type.
	hasChoice bool
	// hasFloat is set if the schema contains the type float or double.
	hasFloat bool
}

type avroType struct {
	kind, name string
	// names are those of fields or symbols, and types those of fields or branches, or of the elements.
	names []string
	types []*avroType
	size  int64
	// index has the place of each of names.
	index map[string]int
	// filling bounds the bytes that defaults add for one object of a document.
	filling float64
	// decimal bounds the bytes that one number of a document may become.
	decimal float64
}

// String returns its name as a branch of a union.
func (t *avroType) String() string { return cmp.Or(t.name, t.kind) }

// parseAvro reads a schema that is known to be valid, and adds the aliases of its fields to aliases.
func parseAvro(text string, aliases aliases) (*avroSchema, error) {
	var tree any
	if err := json.Unmarshal([]byte(text), &tree); err != nil {
		return nil, err
	}
	aliases.addAvro(tree)
	root := avroNames{}.build(tree, "")
	s := &avroSchema{
		root:      root,
		hasChoice: root.contains((*avroType).isChoice, map[*avroType]bool{}),
		hasFloat:  root.contains((*avroType).isFloat, map[*avroType]bool{}),
	}
	s.library = sync.OnceValues(func() (*avro.Schema, error) {
		if library, err := avro.Parse(text, avro.WithLaxNames(nil)); err == nil {
			return library, nil
		}
		var tree any // Anew, so that it is not kept.
		_ = json.Unmarshal([]byte(text), &tree)
		return avro.Parse(string(Marshal(essentials(tree))), avro.WithLaxNames(nil))
	})
	return s, nil
}

// addAvro adds the aliases of all fields in the JSON tree of a schema.
func (a aliases) addAvro(tree any) {
	for _, field := range as[[]any](as[map[string]any](tree)["fields"]) {
		field := as[map[string]any](field)
		for _, other := range as[[]any](field["aliases"]) {
			a.add(as[string](field["name"]), as[string](other))
		}
	}
	for _, member := range as[map[string]any](tree) {
		a.addAvro(member)
	}
	for _, item := range as[[]any](tree) {
		a.addAvro(item)
	}
}

// essentials removes, in place, defaults and logical types. The library refuses a schema in which
// one is wrong; registries hold such schemas, and Apache Avro writes by them.
func essentials(tree any) any {
	for _, key := range []string{"default", "logicalType", "precision", "scale"} {
		delete(as[map[string]any](tree), key)
	}
	for _, member := range as[map[string]any](tree) {
		essentials(member)
	}
	for _, item := range as[[]any](tree) {
		essentials(item)
	}
	return tree
}

type avroNames map[string]*avroType

func (known avroNames) build(tree any, namespace string) *avroType {
	t := &avroType{}
	add := func(tree any) *avroType {
		inner := known.build(tree, namespace)
		t.types, t.filling, t.decimal = append(t.types, inner), max(t.filling, inner.filling), max(t.decimal, inner.decimal)
		return inner
	}
	switch tree := tree.(type) {
	case string:
		t.kind = tree
		return cmp.Or(known[namespace+"."+tree], known[tree], t)
	case []any:
		t.kind = "union"
		for _, branch := range tree {
			add(branch)
		}
	case map[string]any:
		t.decimal = decimalSize(tree)
		switch t.kind = as[string](tree["type"]); t.kind {
		case "bytes":
		case "array":
			add(tree["items"])
		case "map":
			add(tree["values"])
		case "record", "error", "enum", "fixed":
			if own, ok := tree["namespace"].(string); ok {
				namespace = own
			}
			if t.name = as[string](tree["name"]); namespace != "" { // Resolved has no dots in names.
				t.name = namespace + "." + t.name
			}
			known[t.name], t.size, t.index = t, int64(as[float64](tree["size"])), map[string]int{}
			for _, part := range as[[]any](tree[map[string]string{"enum": "symbols", "record": "fields", "error": "fields"}[t.kind]]) {
				field, isField := part.(map[string]any)
				name := as[string](part) + as[string](field["name"])
				t.index[name] = len(t.names)
				if t.names = append(t.names, name); isField {
					inner := add(field["type"])
					value, _ := json.Marshal(field["default"]) // It has been JSON.
					t.filling = min(t.filling+float64(len(value))+float64(bytes.Count(value, []byte("{")))*inner.filling, maxFilling+1)
				}
			}
		default:
			return known.build(tree["type"], namespace)
		}
	}
	return t
}

// decimalSize is the most bytes that a number has in a type; 0 if that is no decimal.
func decimalSize(tree map[string]any) float64 {
	const largest = 32 << 10 // The library's bound.
	switch precision, limited := tree["precision"].(float64); {
	case !strings.HasSuffix(as[string](tree["logicalType"]), "decimal"):
		return 0
	case limited && tree["logicalType"] == "decimal":
		return max(precision/2, as[float64](tree["size"]))
	}
	return largest
}

func as[T any](v any) T {
	t, _ := v.(T)
	return t
}

// maxFilling bounds what defaults and decimals could add to a document.
const maxFilling = maxJSON

func (s *avroSchema) encode(dst, document []byte) ([]byte, error) {
	if s.root.filling*float64(1+bytes.Count(document, []byte("{")))+s.root.decimal*float64(bytes.Count(document, []byte(","))) > maxFilling {
		return nil, errTooLarge
	}
	library, err := s.library()
	if err != nil {
		return nil, err
	}
	if s.hasChoice || s.root.decimal > 0 || s.hasFloat && bytes.Contains(document, []byte("null")) {
		if document, err = prepareDocument(s.root, document); err != nil {
			return nil, err
		}
	}
	var value any
	if err := library.DecodeJSON(document, &value, avro.TaggedUnions()); err != nil {
		return nil, err
	}
	out, err := library.AppendEncode(dst, value)
	if err != nil || !s.isBareBytes() {
		return out, err
	}
	_, prefixSize := binary.Varint(out[len(dst):])
	return slices.Delete(out, len(dst), len(dst)+prefixSize), nil
}

// isBareBytes reports whether the top-level type is bytes, with or without a logical type. Confluent's serializers
// write such a value without Avro's length prefix (AbstractKafkaAvroSerializer).
func (s *avroSchema) isBareBytes() bool { return s.root.kind == "bytes" }

func (s *avroSchema) decode(payload []byte, taggedUnions bool) ([]byte, error) {
	r := avroReader{in: payload, tagged: taggedUnions}
	if s.isBareBytes() {
		r.latin1(payload)
		return r.out, nil
	}
	if r.value(s.root, 0); len(r.in) > 0 {
		r.fail(errors.New("bytes are left over"))
	}
	return r.out, r.err
}

// avroReader turns Avro's binary encoding into its JSON encoding. Its first error stays.
type avroReader struct {
	in, out []byte
	tagged  bool
	err     error
}

func (r *avroReader) fail(err error) { r.err, r.in = cmp.Or(r.err, err), nil }
func (r *avroReader) put(s string)   { r.out = append(r.out, s...) }
func (r *avroReader) name(s string)  { r.out = append(appendString(r.out, s), ':') }

func (r *avroReader) long() int64 {
	v, n := binary.Varint(r.in)
	r.take(int64(cmp.Or(n, -1)))
	return v
}

func (r *avroReader) take(size int64) (b []byte) {
	if size < 0 || size > int64(len(r.in)) {
		r.fail(errors.New("it ends too early"))
		return make([]byte, 8)
	}
	b, r.in = r.in[:size], r.in[size:]
	return b
}

func (r *avroReader) index(n int) (int64, bool) {
	i := r.long()
	if i < 0 || i >= int64(n) {
		r.fail(errors.New("it names a branch or symbol that the schema lacks"))
	}
	return i, r.err == nil
}

func (r *avroReader) value(t *avroType, depth int) {
	if depth > maxDepth || len(r.out) > maxJSON {
		r.fail(errTooLarge)
		return
	}
	switch t.kind {
	case "null":
		r.put("null")
	case "boolean":
		r.out = strconv.AppendBool(r.out, r.take(1)[0] == 1)
	case "int", "long":
		r.out = strconv.AppendInt(r.out, r.long(), 10)
	case "float":
		r.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(r.take(4)))), 32)
	case "double":
		r.float(math.Float64frombits(binary.LittleEndian.Uint64(r.take(8))), 64)
	case "string":
		r.out = appendString(r.out, string(r.take(r.long())))
	case "bytes":
		r.latin1(r.take(r.long()))
	case "fixed":
		r.latin1(r.take(t.size))
	case "enum":
		if i, ok := r.index(len(t.names)); ok {
			r.out = appendString(r.out, t.names[i])
		}
	case "array":
		r.blocks("[", "]", func() { r.value(t.types[0], depth+1) })
	case "map":
		r.blocks("{", "}", func() {
			r.name(string(r.take(r.long())))
			r.value(t.types[0], depth+1)
		})
	case "union":
		if i, ok := r.index(len(t.types)); ok && r.tagged && t.types[i].kind != "null" {
			r.object([]string{t.types[i].String()}, t.types[i:i+1], depth)
		} else if ok {
			r.value(t.types[i], depth+1)
		}
	case "record", "error":
		r.object(t.names, t.types, depth)
	default:
		r.fail(errors.New("the schema does not define " + t.kind))
	}
}

func (r *avroReader) object(names []string, types []*avroType, depth int) {
	r.put("{")
	for i := 0; i < len(types) && r.err == nil; i++ {
		if i > 0 {
			r.put(",")
		}
		r.name(names[i])
		r.value(types[i], depth+1)
	}
	r.put("}")
}

func (r *avroReader) blocks(opening, closing string, element func()) {
	r.put(opening)
	for n, comma := r.long(), ""; n != 0; n = r.long() {
		if n < 0 {
			n, _ = -n, r.long() // The block's size.
		}
		for ; n > 0 && r.err == nil; n, comma = n-1, "," {
			r.put(comma)
			element()
		}
	}
	r.put(closing)
}

func (r *avroReader) float(f float64, bits int) {
	text := strconv.FormatFloat(f, 'g', -1, bits)
	r.put(cmp.Or(map[string]string{"NaN": `"NaN"`, "+Inf": `"Infinity"`, "-Inf": `"-Infinity"`}[text], text))
}

func (r *avroReader) latin1(b []byte) {
	var text strings.Builder
	for _, c := range b {
		text.WriteRune(rune(c))
	}
	r.out = appendString(r.out, text.String())
}

func appendString(dst []byte, s string) []byte {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) {
		return append(append(append(dst, '"'), s...), '"')
	}
	return append(dst, Marshal(s)...)
}
