package rowavro

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/avrowire"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// parseDefault returns the default of a field, and reports whether the field has a valid default. It converts the JSON
// default to Avro's binary encoding and decodes that, so that only the decoder has to handle logical types and unions.
// It returns an error only if the defaults exceed the memory limit in budget.
func parseDefault(n *node, field *schema.AvroField, budget *codec.Budget) (value any, ok bool, _ error) {
	e := defaultEncoder{budget: budget}
	if e.fieldDefault(n, field) {
		d := decoder{in: avrowire.NewReader(e.out), budget: budget}
		if decoded, err := d.decode(n); err == nil {
			return decoded, true, nil
		}
	}
	return nil, false, budget.Spend(0)
}

// defaultEncoder converts JSON defaults to the binary encoding. Its methods report whether the default is valid.
type defaultEncoder struct {
	out    []byte
	budget *codec.Budget
}

func (e *defaultEncoder) fieldDefault(n *node, field *schema.AvroField) bool {
	// Count each byte of the default 16 times toward the size limit, because parsed JSON takes much more memory than
	// its text.
	const costPerByte = 16
	text := field.DefaultJSON()
	if text == "" || e.budget.Spend(costPerByte*len(text)) != nil {
		return false
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	return decoder.Decode(&value) == nil && e.encode(n, value)
}

func (e *defaultEncoder) encode(n *node, value any) bool {
	text, isString := value.(string)
	number, isNumber := value.(json.Number)
	if e.budget.Spend(codec.ValueOverhead+len(text)+len(number)) != nil {
		return false
	}
	switch n.avro.Kind {
	case "null":
		return value == nil
	case "boolean":
		b, ok := value.(bool)
		e.out = appendBoolean(e.out, b)
		return ok
	case "int", "long":
		v, err := number.Int64()
		e.out = binary.AppendVarint(e.out, v)
		return isNumber && err == nil && (n.avro.Kind == "long" || v == int64(int32(v)))
	case "float":
		// A string is allowed, because JSON has no numbers for NaN and infinity.
		v, err := strconv.ParseFloat(text+string(number), 32)
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(v)))
		return err == nil
	case "double":
		v, err := strconv.ParseFloat(text+string(number), 64)
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(v))
		return err == nil
	case "string":
		e.out = appendWithLength(e.out, text)
		return isString
	case "bytes":
		b, ok := fromLatin1(text)
		e.out = appendWithLength(e.out, b)
		return isString && ok
	case "fixed":
		b, ok := fromLatin1(text)
		e.out = append(e.out, b...)
		return isString && ok && len(b) == n.avro.Size
	case "enum":
		i, ok := n.symbolIndex[text]
		e.out = binary.AppendVarint(e.out, int64(i))
		return ok
	case "union":
		return e.encodeUnion(n, value)
	case "record":
		members, ok := value.(map[string]any)
		return ok && e.encodeRecord(n, members)
	case "array":
		elements, ok := value.([]any)
		return ok && e.encodeArray(n, elements)
	default:
		members, ok := value.(map[string]any)
		return ok && e.encodeMap(n, members)
	}
}

// encodeUnion uses the first branch for which the value is valid, as Avro 1.12 specifies.
func (e *defaultEncoder) encodeUnion(n *node, value any) bool {
	start := len(e.out)
	for i, branch := range n.children {
		e.out = binary.AppendVarint(e.out[:start], int64(i))
		if e.encode(branch, value) {
			return true
		}
	}
	return false
}

func (e *defaultEncoder) encodeRecord(n *node, members map[string]any) bool {
	for i, field := range n.avro.Fields {
		member, present := members[field.Name]
		if present && !e.encode(n.children[i], member) || !present && !e.fieldDefault(n.children[i], field) {
			return false
		}
	}
	return true
}

func (e *defaultEncoder) encodeArray(n *node, elements []any) bool {
	for _, element := range elements {
		e.out = binary.AppendVarint(e.out, 1)
		if !e.encode(n.children[0], element) {
			return false
		}
	}
	e.out = append(e.out, 0)
	return true
}

func (e *defaultEncoder) encodeMap(n *node, members map[string]any) bool {
	// Count the map's keys toward the size limit of decoded values before sorting them. Otherwise the work would be
	// unbounded, because one default value may be tried against every branch of a union.
	for key := range members {
		if e.budget.Spend(2*codec.ValueOverhead+len(key)) != nil {
			return false
		}
	}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		e.out = appendWithLength(binary.AppendVarint(e.out, 1), key)
		if !e.encode(n.children[0], members[key]) {
			return false
		}
	}
	e.out = append(e.out, 0)
	return true
}

// fromLatin1 converts a string with one code point for each byte, and reports whether all code points are below 256.
func fromLatin1(text string) ([]byte, bool) {
	var b []byte
	for _, r := range text {
		if r > math.MaxUint8 {
			return nil, false
		}
		b = append(b, byte(r))
	}
	return b, true
}

// formatDefault converts a valid value to the JSON form of a default in a schema that Schema generates.
func formatDefault(t *row.Type, value any) (any, error) {
	if value == nil {
		return nil, nil
	}
	switch t.Kind {
	case row.Date, row.Time, row.Timestamp, row.TimestampTZ:
		return toLong(t, value)
	case row.UUID:
		return toString(value), nil
	case row.Decimal, row.Bytes, row.Fixed:
		var text strings.Builder
		for _, c := range toBytes(value) {
			text.WriteRune(rune(c))
		}
		return text.String(), nil
	case row.Struct, row.List, row.Map:
		return formatNestedDefault(t, value)
	}
	return value, nil
}

func formatNestedDefault(t *row.Type, value any) (_ any, err error) {
	members := map[string]any{}
	elements := []any{}
	format := func(t *row.Type, value any) any {
		formatted, formatErr := formatDefault(t, value)
		err = cmp.Or(err, formatErr)
		return formatted
	}
	switch {
	case t.Kind == row.Struct:
		for i, f := range t.Fields {
			members[f.Name] = format(f.Type, value.([]any)[i])
		}
		return members, err
	case t.Kind == row.List:
		for _, element := range value.([]any) {
			elements = append(elements, format(t.Elem, element))
		}
		return elements, err
	case t.Key.Kind == row.String:
		for _, e := range value.([]row.Entry) {
			members[e.Key.(string)] = format(t.Elem, e.Value)
		}
		return members, err
	}
	for _, e := range value.([]row.Entry) {
		elements = append(elements, map[string]any{"key": e.Key, "value": format(t.Elem, e.Value)})
	}
	return elements, err
}
