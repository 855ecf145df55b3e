package format

import (
	"cmp"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/types"
)

var formatNames = []string{JSON, JSONSR, Avro, Protobuf, ProtobufNoSR, Delimited, Kafka}

// fields returns the fields for pairs of a name and a type.
func fields(pairs ...any) (list []types.Field) {
	for i := 0; i < len(pairs); i += 2 {
		list = append(list, types.Field{Name: pairs[i].(string), Type: pairs[i+1].(*types.Type)})
	}
	return list
}

func part(name string, pairs ...any) Part {
	return Part{Topic: "t", Format: catalog.Format{Name: name}, Columns: fields(pairs...)}
}

func newRegistry(t testing.TB) *Registry {
	return NewRegistry(t.Context(), new(memregistry.Registry).Send)
}

// sample returns a part with every type that a format supports, and a row for it.
func sample(name string) (Part, []any) {
	p := part(name, "S", types.String, "B", types.Boolean, "I", types.Integer, "L", types.Bigint, "F", types.Double,
		"N", types.Decimal(6, 2), "Y", types.Bytes, "D", types.Date, "T", types.Time, "TS", types.Timestamp,
		"A", types.Array(types.Integer), "M", types.Map(types.String, types.Struct(fields("X", types.Bigint)...)))
	values := []any{
		`é,"`, true, int32(-1), int64(math.MaxInt64), 1e21, decimal.New(-150, -2),
		[]byte{0xff},
		types.DateValue(3), types.TimeValue(4), types.TimestampValue(5),
		[]any{int32(6)},
		types.MapValue{{Key: "k", Value: types.StructValue{int64(7)}}},
	}
	n := cmp.Or(map[string]int{Kafka: 1, Delimited: 10}[name], len(values))
	p.Columns = p.Columns[:n]
	return p, values[:n]
}

func TestEveryTypeSurvivesEveryFormat(t *testing.T) {
	for _, name := range formatNames {
		p, want := sample(name)
		registry := newRegistry(t)
		codec := must.Get(NewCodec(p, registry))(t)
		data := must.Get(codec.Encode([]byte("x"), want))(t)[1:]
		got := must.Get(codec.Decode(data))(t)
		clear(data)
		if types.Compare(got, want) != 0 {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
		if !p.features().HasSchema {
			continue
		}
		inferred := must.Get(registry.Infer(t.Context(), Part{Topic: "t"}))(t)
		if inferred.Format != p.Format || !inferred.rootType().Equal(p.rootType()) {
			t.Errorf("%s: inferred %v", name, inferred)
		}
	}
}

func TestEncodedBytes(t *testing.T) {
	for name, want := range map[string]string{
		JSON:         `{"A":-1,"B":"x ","C":null}`,
		JSONSR:       "\x00\x00\x00\x00\x01" + `{"A":-1,"B":"x ","C":null}`,
		Delimited:    `"-1","x ",`,
		Avro:         "\x00\x00\x00\x00\x01\x02\x01\x02\x04x \x00",
		Protobuf:     "\x00\x00\x00\x00\x01\x00\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x12\x02x ",
		ProtobufNoSR: "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x12\x02x ",
	} {
		codec := must.Get(NewCodec(part(name, "A", types.Integer, "B", types.String, "C", types.Double),
			newRegistry(t)))(t)
		if got := must.Get(codec.Encode(nil, []any{int32(-1), "x ", nil}))(t); string(got) != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestDelimiterCanBeNamed(t *testing.T) {
	for name, want := range map[string]string{"TAB": "a\tb", "SPACE": "a b"} {
		p := part(Delimited, "A", types.String, "B", types.String)
		p.Format.Delimiter = name
		if got := must.Get(must.Get(NewCodec(p, nil))(t).Encode(nil, []any{"a", "b"}))(t); string(got) != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestSingleKeyIsUnwrapped(t *testing.T) {
	for name, want := range map[string]string{JSON: `""`, Kafka: "", Avro: "\x00\x00\x00\x00\x01\x00"} {
		p := part(name, "K", types.String)
		p.IsKey = true
		codec := must.Get(NewCodec(p, newRegistry(t)))(t)
		if got := must.Get(codec.Encode(nil, []any{""}))(t); got == nil || string(got) != want {
			t.Errorf("%s: the empty string is %#v", name, got)
		}
		if got := must.Get(codec.Encode(nil, []any{nil}))(t); got != nil {
			t.Errorf("%s: NULL is %q", name, got)
		}
	}
}

func TestCoercions(t *testing.T) {
	const rejected = "rejected"
	for _, c := range []struct {
		format     string
		typ        *types.Type
		data, want string
	}{
		{JSON, types.Integer, `{"v":"12"}`, "12"},
		{JSON, types.Integer, `{"V":1,"v":2}`, "1"},
		{JSON, types.Integer, `{"w":1}`, "null"},
		{JSON, types.Integer, `{"v":1.59e1}`, "15"},
		{JSON, types.Integer, `{"v":2147483648}`, rejected},
		{JSON, types.Bigint, `{"v":9007199254740993.7}`, "9007199254740993"},
		{JSON, types.Bigint, `{"v":9223372036854775808}`, rejected},
		{JSON, types.Boolean, `{"v":"true"}`, rejected},
		{JSON, types.Time, `{"v":86400000}`, rejected},
		{JSON, types.Decimal(4, 2), `{"v":1.5}`, "1.50"},
		{JSON, types.Decimal(4, 2), `{"v":1.505}`, rejected},
		{JSON, types.Decimal(4, 2), `{"v":1e999999999}`, rejected},
		{JSON, types.String, `{"v":["a",{"b": "c"},1.10]}`, `[a, {"b":"c"}, 1.10]`},
		{JSON, types.String, `[]`, rejected},
		{Delimited, types.String, "\"a\r\n\"\"\" \n", "a\r\n\""},
		{Delimited, types.String, `"a"b`, rejected},
		{Delimited, types.String, `"a`, rejected},
		{Delimited, types.String, `a,`, rejected},
		{Delimited, types.String, "a\xff", rejected},
		{Kafka, types.String, "a\xff", rejected},
		{Kafka, types.String, "a\uFFFD", "a\uFFFD"},
		{Kafka, types.Integer, "\x00\x00\x01\x00", "256"},
		{Kafka, types.Double, "\x3f\xf8\x00\x00\x00\x00\x00\x00", "1.5"},
		{Kafka, types.Bigint, "\x00\x00\x01\x00", rejected},
	} {
		values, err := must.Get(NewCodec(part(c.format, "V", c.typ), nil))(t).Decode([]byte(c.data))
		got := rejected
		if !errors.Is(err, types.ErrData) {
			got = types.Text(c.typ, values[0])
		}
		if got != c.want {
			t.Errorf("%q as %s: got %q, want %q (%v)", c.data, c.typ, got, c.want, err)
		}
	}
}

func TestValidateRejectsWhatAFormatCannotRepresent(t *testing.T) {
	one := fields("A", types.String)
	for want, p := range map[string]Part{
		"unknown format":       part("XML"),
		"support columns":      part(None, "A", types.String),
		"more than one column": part(Kafka, "A", types.String, "B", types.String),
		"`A` BOOLEAN":          part(Kafka, "A", types.Boolean),
		"`A` ARRAY":            part(Delimited, "A", types.Array(types.String)),
		"keys are not strings": part(JSON, "A", types.Array(types.Map(types.Integer, types.String))),
		"no AVRO schema":       part(Avro, "A B", types.String),
		"array of arrays":      part(Protobuf, "A", types.Array(types.Array(types.String))),
		"VALUE_SCHEMA_ID":      {Format: catalog.Format{Name: JSON, SchemaID: 1}},
		"VALUE_DELIMITER":      {Format: catalog.Format{Name: Delimited, Delimiter: "ab"}, Columns: one},
		"WRAP_SINGLE_VALUE":    {Format: catalog.Format{Name: Protobuf, IsUnwrapped: true}, Columns: one},
	} {
		if err := p.Validate(); !errors.Is(err, types.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}

func TestMissingFieldsCountTowardsTheSizeLimit(t *testing.T) {
	wide := types.Struct()
	for range 5000 {
		wide.Fields = append(wide.Fields, fields("A", types.String)...)
	}
	codec := must.Get(NewCodec(part(JSON, "V", types.Array(wide)), nil))(t)
	if _, err := codec.Decode([]byte(`{"V":[` + strings.Repeat("{},", 1000) + "{}]}")); err == nil {
		t.Error("3 KB were decoded to 80 MB")
	}
}

// FuzzDecode checks that a row that was decoded can be encoded, and is then decoded to the same row.
func FuzzDecode(f *testing.F) {
	var codecs []*Codec
	for i, name := range formatNames {
		p, values := sample(name)
		codecs = append(codecs, must.Get(NewCodec(p, newRegistry(f)))(f))
		f.Add(uint8(i), must.Get(codecs[i].Encode(nil, values))(f))
	}
	f.Fuzz(func(t *testing.T, i uint8, data []byte) {
		codec := codecs[int(i)%len(codecs)]
		want, err := codec.Decode(data)
		if err != nil {
			return
		}
		if got := must.Get(codec.Decode(must.Get(codec.Encode(nil, want))(t)))(t); types.Compare(got, want) != 0 {
			t.Errorf("%s: got %#v, want %#v", codec.part.Format.Name, got, want)
		}
	})
}

func BenchmarkDecodeJSON(b *testing.B) {
	codec := must.Get(NewCodec(part(JSON, "ID", types.Bigint, "CUSTOMER", types.String, "TOTAL", types.Double), nil))(b)
	data := []byte(`{"id":123456,"customer":"Ada Lovelace","country":"GB","total":99.95,"paid":true}`)
	for b.Loop() {
		must.Get(codec.Decode(data))(b)
	}
}

func TestJSONNumberDoesNotBecomeInfinite(t *testing.T) {
	codec := must.Get(NewCodec(part(JSON, "D", types.Double), nil))(t)
	if got, err := codec.Decode([]byte(`{"D":1e999}`)); err == nil {
		t.Errorf("got %v, want an error", got)
	}
}
