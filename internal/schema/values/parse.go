package values

import (
	"math"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
)

// primitives holds a required schema for each type that has no children. It is static data, and needs no allocation.
var primitives = [...]connect.Schema{
	{},
	{Type: connect.TypeInt8},
	{Type: connect.TypeInt16},
	{Type: connect.TypeInt32},
	{Type: connect.TypeInt64},
	{Type: connect.TypeFloat32},
	{Type: connect.TypeFloat64},
	{Type: connect.TypeBoolean},
	{Type: connect.TypeString},
	{Type: connect.TypeBytes},
}

var (
	dateSchema      = connect.Schema{Type: connect.TypeInt32, Name: connect.DateName, Version: 1}
	timeSchema      = connect.Schema{Type: connect.TypeInt32, Name: connect.TimeName, Version: 1}
	timestampSchema = connect.Schema{Type: connect.TypeInt64, Name: connect.TimestampName, Version: 1}
)

// Primitive returns a number, a boolean, a string or bytes with a shared schema that is not optional.
func Primitive(value any) connect.Data {
	return connect.Data{Schema: &primitives[connect.TypeOf(value)], Value: value}
}

// Parse infers a value and its schema from text: a boolean, the smallest number that fits, a date or a time in ISO 8601
// format, an array or a map. Other text is a string. Arrays and maps with mixed types have no schema. As in Kafka, text
// after a complete value is ignored if it starts with a delimiter, so "1,2" is the number 1.
//
// In Apache Kafka: Values.parseString.
func Parse(text string) connect.Data {
	p := parser{text}
	data, ok := p.value(0)
	if isLiteral := data.Value == nil ||
		connect.TypeOf(data.Value) == connect.TypeBoolean; !ok ||
		isLiteral && p.rest != "" {
		return Primitive(text)
	}
	return data
}

// maxDepth limits the nesting of arrays and maps in Parse.
const maxDepth = 100

type parser struct{ rest string }

// skip consumes white space, and then the delimiter if it is next.
func (p *parser) skip(delimiter string) (found bool) {
	p.rest, found = strings.CutPrefix(strings.TrimLeft(p.rest, " \t\r\n"), delimiter)
	return found
}

// until consumes and returns the text before the next delimiter that has no backslash before it.
func (p *parser) until(delimiters string) string {
	end := 0
	for ; end < len(p.rest) && strings.IndexByte(delimiters, p.rest[end]) < 0; end++ {
		if p.rest[end] == '\\' && end+1 < len(p.rest) {
			end++
		}
	}
	token := p.rest[:end]
	p.rest = p.rest[end:]
	return token
}

func (p *parser) value(depth int) (connect.Data, bool) {
	switch {
	case depth > maxDepth:
		return connect.Data{}, false
	case depth > 0 && p.skip(`"`):
		content := p.until(`"`)
		if data, ok := parseTemporal(content); p.skip(`"`) && ok {
			return data, true
		}
		return Primitive(content), true
	case p.skip("["):
		return p.array(depth + 1)
	case p.skip("{"):
		return p.entries(depth + 1)
	}
	const delimiters = `,{}[]"`
	// A time contains colons, which otherwise end a token.
	if ahead := *p; p.rest != "" && p.rest[0]-'0' < 10 {
		if data, ok := parseTemporal(strings.TrimSpace(ahead.until(delimiters))); ok {
			*p = ahead
			return data, true
		}
	}
	return parseToken(strings.TrimSpace(p.until(delimiters + ":")))
}

func parseToken(token string) (connect.Data, bool) {
	switch {
	case token == "null":
		return connect.Data{}, true
	case token == "true", token == "false":
		return Primitive(token == "true"), true
	case token == "" || !strings.Contains("0123456789+-", token[:1]):
		return connect.Data{}, false
	}
	decimal, err := ParseDecimal(token)
	if err != nil {
		return connect.Data{}, false
	}
	if whole, isExact := decimal.Rescale(0); isExact && whole.IsInt64() {
		for t := connect.TypeInt8; ; t++ {
			value := FromInt64(t, whole.Int64())
			if n, _ := Int64(value); n == whole.Int64() {
				return Primitive(value), true
			}
		}
	}
	for _, t := range []connect.Type{connect.TypeFloat32, connect.TypeFloat64} {
		value := decimal.Convert(t)
		if f, _ := Float64(value); decimal.Scale != 0 && !math.IsInf(f, 0) {
			return Primitive(value), true
		}
	}
	return connect.Data{
		Schema: connect.DecimalSchema(decimal.Scale),
		Value:  connect.DecimalBytes(decimal.Unscaled),
	}, true
}

func parseTemporal(text string) (connect.Data, bool) {
	text = strings.ReplaceAll(text, `\:`, ":")
	switch len(text) {
	case len("2006-01-02"):
		t, err := layouts().date.Parse(text, time.UTC)
		return connect.Data{Schema: &dateSchema, Value: connect.Days(t)}, err == nil
	case len("15:04:05.000Z"):
		t, err := layouts().time.Parse(text, time.UTC)
		return connect.Data{Schema: &timeSchema, Value: int32(t.UnixMilli())}, err == nil
	case len("2006-01-02T15:04:05.000Z"):
		t, err := layouts().timestamp.Parse(text, time.UTC)
		return connect.Data{Schema: &timestampSchema, Value: t.UnixMilli()}, err == nil
	}
	return connect.Data{}, false
}

func (p *parser) array(depth int) (connect.Data, bool) {
	var items []connect.Data
	for !p.skip("]") {
		item, ok := p.value(depth)
		if !ok || !p.skip(",") && !strings.HasPrefix(p.rest, "]") {
			return connect.Data{}, false
		}
		items = append(items, item)
	}
	elem, ok := commonSchema(items)
	data := connect.Data{Value: align(items, elem)}
	if elem != nil {
		data.Schema = &connect.Schema{Type: connect.TypeArray, Elem: elem}
	}
	return data, ok
}

func (p *parser) entries(depth int) (connect.Data, bool) {
	var keys, items []connect.Data
	for !p.skip("}") {
		key, ok := p.value(depth)
		if !ok || key.Value == nil || !p.skip(":") {
			return connect.Data{}, false
		}
		item, ok := p.value(depth)
		if !ok {
			return connect.Data{}, false
		}
		keys, items = append(keys, key), append(items, item)
		p.skip(",")
	}
	key, _ := commonSchema(keys)
	elem, ok := commonSchema(items)
	var data connect.Data
	if key != nil && elem != nil {
		data.Schema = &connect.Schema{Type: connect.TypeMap, Key: key, Elem: elem}
	} else {
		key, elem = nil, nil
	}
	entries, aligned := make([]connect.MapEntry, len(keys)), align(items, elem)
	for i, key := range align(keys, key) {
		entries[i] = connect.MapEntry{Key: key, Value: aligned[i]}
	}
	data.Value = NewMap(entries)
	return data, ok
}

// commonSchema returns the schema that can hold all items, or nil if there is none. The result is false if there is
// such a schema but an item is null, because Kafka then treats the whole text as a string.
func commonSchema(items []connect.Data) (common *connect.Schema, ok bool) {
	isNumber := func(s *connect.Schema) bool { return s.Type <= connect.TypeFloat64 && s.Name == "" }
	hasNull := false
	for _, item := range items {
		switch s := item.Schema; {
		case item.Value == nil:
			hasNull = true
		case s == nil:
			return nil, true
		case common == nil, s.Equal(common):
			common = s
		case isNumber(s) && isNumber(common):
			common = &primitives[max(s.Type, common.Type)]
		default:
			return nil, true
		}
	}
	return common, common == nil || !hasNull
}

// align converts items to their common schema. If there is none, logical values become strings.
func align(items []connect.Data, common *connect.Schema) []any {
	aligned := make([]any, len(items))
	for i, item := range items {
		n, isInteger := Int64(item.Value)
		f, isFloat := Float64(item.Value)
		switch {
		case common == nil && item.Schema != nil && item.Schema.Name != "":
			aligned[i] = Format(item)
		case common != nil && isInteger:
			aligned[i] = FromInt64(common.Type, n)
		case common != nil && isFloat:
			aligned[i] = FromFloat64(common.Type, f)
		default:
			aligned[i] = item.Value
		}
	}
	return aligned
}
