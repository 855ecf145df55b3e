package data

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/values"
)

// of returns a value with the required schema of its type.
func of(value any) connect.Data { return values.Primitive(value) }

// with returns data whose schema has been changed.
func with(data connect.Data, change func(*connect.Schema)) connect.Data {
	s := *data.Schema
	change(&s)
	if record, ok := data.Value.(*connect.Struct); ok {
		data.Value = connect.NewStruct(&s, record.Values...)
	}
	return connect.Data{Schema: &s, Value: data.Value}
}

func optional(data connect.Data) connect.Data {
	return with(data, func(s *connect.Schema) { s.Optional = true })
}

func null(data connect.Data) connect.Data { return connect.Data{Schema: data.Schema.AsOptional()} }

// defaulted returns null with a schema whose default is the value of data.
func defaulted(data connect.Data) connect.Data {
	return null(with(data, func(s *connect.Schema) { s.Default = data.Value }))
}

func named(name string, data connect.Data) connect.Data {
	return with(data, func(s *connect.Schema) { s.Name = name })
}

// record returns a struct. fields has a name and a connect.Data for each field.
func record(name string, fields ...any) connect.Data {
	result := &connect.Struct{Schema: &connect.Schema{Type: connect.TypeStruct, Name: name}}
	for pair := range slices.Chunk(fields, 2) {
		data := pair[1].(connect.Data)
		result.Schema.Fields = append(result.Schema.Fields, connect.Field{Name: pair[0].(string), Schema: data.Schema})
		result.Values = append(result.Values, data.Value)
	}
	return connect.Data{Schema: result.Schema, Value: result}
}

func array(elem connect.Data, more ...any) connect.Data {
	s := &connect.Schema{Type: connect.TypeArray, Elem: elem.Schema}
	return connect.Data{Schema: s, Value: append([]any{elem.Value}, more...)}
}

func entry(key, value connect.Data) connect.Data {
	s := &connect.Schema{Type: connect.TypeMap, Key: key.Schema, Elem: value.Schema}
	return connect.Data{Schema: s, Value: values.NewMap([]connect.MapEntry{{Key: key.Value, Value: value.Value}})}
}

func decimal(text string) connect.Data {
	d, _ := values.ParseDecimal(text)
	return connect.Data{Schema: connect.DecimalSchema(d.Scale), Value: connect.DecimalBytes(d.Unscaled)}
}

func plain(text string) connect.Data {
	value, err := converters.ParseJSON([]byte(text))
	if err != nil {
		panic(err)
	}
	return connect.Data{Value: value}
}

func timestamp(millis int64) connect.Data {
	return connect.Data{Schema: connect.TimestampSchema(), Value: millis}
}

func event(op string, before, after connect.Data) connect.Data {
	source := record("Source", "table", of("t1"), "ts_ms", of(int64(5)), "snapshot", defaulted(of("false")))
	return record("db.t1.Envelope", "before", before, "after", after, "source", source, "op", of(op),
		"ts_ms", optional(of(int64(1600000000000))), "transaction", null(record("block", "id", of("x"))))
}

func outboxEvent(op string, payload connect.Data) connect.Data {
	row := optional(record("db.outbox.Value", "id", of("e1"), "aggregatetype", of("order"), "aggregateid", of("7"),
		"type", of("Created"), "n", of(int32(2)), "at", named("io.debezium.time.MicroTimestamp", of(int64(1234567))),
		"payload", optional(payload)))
	return event(op, null(row), row)
}

// inputs returns the values that the cases refer to by name.
func inputs() map[string]connect.Data {
	date := connect.Data{Schema: connect.DateSchema(), Value: int32(19675)}
	clock := connect.Data{Schema: connect.TimeSchema(), Value: int32(45296789)}
	row := optional(record("db.t1.Value", "id", of(int32(1)), "city", of("Brno"), "note", defaulted(of("none"))))
	inner := record("shop.Address", "zip", of(int32(60200)))
	wide := map[string]any{}
	for i := range 14 {
		wide[fmt.Sprint("column", string(rune('a'+i)))] = int64(i)
	}
	return map[string]connect.Data{
		"tombstone": {},
		"null":      null(of("")),
		"default":   defaulted(of("d")),
		"int8":      of(int8(-3)),
		"int16":     of(int16(300)),
		"int32": of(
			int32(70000),
		),
		"int64":   of(int64(1700000000123)),
		"float32": of(float32(1.1)),
		"float64": of(-2.5e9),
		"bool":    of(true),
		"bytes":   of([]byte{0, 200, 7}),
		"string":  of("12"),
		"word":    optional(of("abc")),
		"escapes": of(
			"a\"\\/\b\f\n\r\t\x01\x1f\x7f<é€😀\u2028",
		),
		"decimal":   decimal("-12.50"),
		"date":      date,
		"time":      clock,
		"timestamp": timestamp(1700000000123),
		"ancient":   timestamp(-62135596800000),
		"negative":  of(int64(-1500)),
		"floats": array(
			of(0.0),
			1.0,
			0.001,
			0.00099,
			1e7,
			9999999.5,
			123456789.125,
			1e-300,
			math.MaxFloat64,
			5e-324,
			100.0,
		),
		"floats32": array(of(float32(0.1)), float32(1e10), float32(3.4028235e38), float32(1e-45), float32(16777216)),
		"decimals": record(
			"",
			"a",
			decimal("0.0000001"),
			"b",
			decimal("1e3"),
			"c",
			decimal("0.000001"),
			"d",
			decimal("0"),
		),
		"numbers": record("shop.Numbers", "a", of(int8(1)), "b", optional(of(int16(2))), "c", of(int32(0)),
			"d", of(int64(-4)), "e", of(float32(0.5)), "f", of(6.0), "g", of(false), "h", of([]byte{1})),
		"logical": record(
			"Logical",
			"price",
			decimal("9.99"),
			"day",
			optional(date),
			"at",
			clock,
			"ts",
			timestamp(86400123),
		),
		"defaults": record("Defaults", "s", defaulted(of("x")), "n", defaulted(of(int32(5))), "none", null(of(1.5)),
			"required", with(of(true), func(s *connect.Schema) { s.Default = false })),
		"metadata": with(record("a.b.Meta", "x", named("io.debezium.data.Json", of("{}"))), func(s *connect.Schema) {
			s.Version, s.Doc = 3, "Text."
			s.Parameters = []connect.Parameter{{Name: "z", Value: "1"}, {Name: "a", Value: "2"}}
		}),
		"nested": record(
			"shop.Customer",
			"id",
			of(int64(1)),
			"home",
			inner,
			"work",
			null(inner),
			"tags",
			array(of("a"), "b"),
		),
		"maps": record(
			"Maps",
			"byName",
			entry(of("k"), optional(of(int32(1)))),
			"byNumber",
			entry(of(int32(1)), of("v")),
		),
		"unnamed":  record("", "a", record("", "x", of("1")), "b", optional(record("", "y", of("2")))),
		"badNames": record("my-db.Value", "1st col", of("x")),
		"row":      row,
		"noRow":    null(row),
		"key":      record("db.t1.Key", "id", of(int32(1))),
		"plain":    plain(`{"id":1,"city":"Brno","note":null,"home":{"zip":60200,"a.b":1.5},"tags":["a",true]}`),
		"wide": {
			Value: wide,
		},
		"plainText":   plain(`"2023-11-14"`),
		"plainSmall":  plain(`300`),
		"plainNumber": plain(`1700000000123`),
		"create":      event("c", null(row), row),
		"update":      event("u", row, row),
		"delete":      event("d", row, null(row)),
		"truncate":    event("t", null(row), null(row)),
		"outbox": outboxEvent(
			"c",
			of(`{"a":1,"big":5000000000,"f":1.5,"o":{"s":"x","z":null},"l":[{"k":true}],"e":[]}`),
		),
		"outboxMixed":  outboxEvent("c", of(`{"l":[1,"a"]}`)),
		"outboxText":   outboxEvent("c", of(`hello`)),
		"outboxEmpty":  outboxEvent("c", null(of(""))),
		"outboxUpdate": outboxEvent("u", of("{}")),
		"outboxDelete": outboxEvent("d", of("{}")),
	}
}

// table collects cases.
type table struct {
	inputs map[string]connect.Data
	cases  []testCase
}

// add appends a case. settings has the form key=value;key=value.
func (t *table) add(class, settings, input string, c testCase) {
	c.class, c.topic, c.config = class, "db.t1", map[string]string{}
	c.name = fmt.Sprintf("%s(%s) %s", class[strings.LastIndexByte(class, '.')+1:], settings, input)
	for pair := range strings.FieldsFuncSeq(settings, func(r rune) bool { return r == ';' }) {
		key, value, _ := strings.Cut(pair, "=")
		c.config[key] = value
	}
	t.cases = append(t.cases, c)
}

// apply adds a case for each of the named inputs. It is the key if the class ends with $Key, and otherwise the value.
func (t *table) apply(class, settings, names string) {
	for name := range strings.FieldsSeq(names) {
		data, ok := t.inputs[name]
		c := testCase{value: data}
		switch {
		case !ok:
			panic("unknown input " + name)
		case strings.HasSuffix(class, "$Key"):
			c = testCase{key: data}
		case strings.Contains(class, "Logical"):
			c.key = t.inputs["key"]
		}
		t.add(class, settings, name, c)
	}
}

// decode adds a case for each text that a converter decodes.
func (t *table) decode(class, settings string, texts ...string) {
	for _, text := range texts {
		t.add(class, settings, fmt.Sprintf("%+q", text), testCase{bytes: []byte(text)})
	}
}

func allCases() []testCase {
	t := &table{inputs: inputs()}
	t.kafkaConverters()
	t.kafkaTransforms()
	t.timeTransforms()
	t.debeziumTransforms()
	t.confluentConverters()
	return t.cases
}
