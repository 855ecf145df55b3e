package format

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/types"
)

const firstID = "\x00\x00\x00\x00\x01"

func registryWith(t *testing.T, schemaType, text string) *Registry {
	r := new(memregistry.Registry)
	r.Register(memregistry.Version{Subject: "t-value", Type: schemaType, Text: text})
	return NewRegistry(t.Context(), r.Send)
}

func TestLogicalTypesOfAvroAndDebezium(t *testing.T) {
	const (
		micros = `{"type":"long","logicalType":"timestamp-micros"}`
		day    = `{"type":"int","connect.name":"io.debezium.time.Date"}`
		number = `{"type":"record","name":"N","connect.name":"io.debezium.data.VariableScaleDecimal",` +
			`"fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}`
		uuid = `{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`
	)
	for _, c := range []struct {
		avro, data string
		// column is nil if it is inferred.
		column *types.Type
		want   string
	}{
		{micros, "\x80\x89\x7a", nil, "TIMESTAMP 1970-01-01T00:00:01.000"},
		{micros, "\x82\x89\x7a", types.String, "STRING 1970-01-01T00:00:01.000001Z"},
		{micros, "\x82\x89\x7a", types.Bigint, "BIGINT 1000001"},
		{day, "\x02", nil, "DATE 1970-01-02"},
		{day, "\x02", types.Timestamp, "TIMESTAMP 1970-01-02T00:00:00.000"},
		{day, "\x02", types.Time, "F: the schema's type io.debezium.time.Date does not fit a column of the type TIME"},
		{number, "\x04\x04\x04\xe2", nil, "STRING 12.50"},
		{number, "\x04\x04\x04\xe2", types.Decimal(9, 2), "DECIMAL(9, 2) 12.5"},
		{uuid, "0123456789abcdef", nil, "STRING 30313233-3435-3637-3839-616263646566"},
	} {
		registry := registryWith(t, Avro, `{"type":"record","name":"R","fields":[{"name":"f","type":`+c.avro+`}]}`)
		p := must.Get(registry.Infer(t.Context(), part(Avro)))(t)
		if warns := len(p.Warnings) > 0; warns != (c.avro == micros) {
			t.Errorf("%s: got the warnings %q", c.avro, p.Warnings)
		}
		if c.column != nil {
			p.Columns[0].Type = c.column
		}
		row, err := must.Get(NewCodec(p, registry))(t).Decode([]byte(firstID + c.data))
		if err != nil {
			if err.Error() != c.want {
				t.Errorf("%s: got %v, want %s", c.avro, err, c.want)
			}
			continue
		}
		if got := fmt.Sprint(p.Columns[0].Type, " ", row[0]); got != c.want {
			t.Errorf("%s: got %s, want %s", c.avro, got, c.want)
		}
		r, err := must.Get(NewEncoder(sourceOf(p), registry))(t).Encode(row, Meta{HasValue: true})
		if err != nil || string(r.Value) != firstID+c.data {
			t.Errorf("%s as %s: wrote %v, %v", c.avro, p.Columns[0].Type, r, err)
		}
	}
}

func TestOnlyThePartWithoutAColumnTypeBecomesJSON(t *testing.T) {
	for _, c := range []struct{ format, schemaType, text, data string }{
		{
			Avro, Avro,
			`{"type":"record","name":"R","fields":[{"name":"n","type":"long"},{"name":"next","type":["null","R"]}]}`,
			"\x02\x02\x04\x00",
		},
		{
			Protobuf, Protobuf, `syntax = "proto3"; message R { int64 n = 1; R next = 2; }`,
			"\x00\x08\x01\x12\x02\x08\x02",
		},
		{
			JSONSR, "JSON",
			`{"properties":{"n":{"type":"integer","connect.index":0},"next":{"$ref":"#","connect.index":1}}}`,
			`{"n":1,"next":{"n":2,"next":null}}`,
		},
		{
			JSONSR, "JSON",
			`{"properties":{"n":{"type":"integer","connect.index":0},"next":{"connect.index":1,` +
				`"properties":{"main":{"type":"integer"}},"additionalProperties":{"type":["integer","null"]}}}}`,
			`{"n":1,"next":{"n":2,"next":null}}`,
		},
	} {
		registry := registryWith(t, c.schemaType, c.text)
		p := must.Get(registry.Infer(t.Context(), part(c.format)))(t)
		check := func(mask serde.Mask, want string) {
			t.Helper()
			decoder := must.Get(NewDecoder(sourceOf(p), registry, mask))(t)
			if got := observe(decoder, &kgo.Record{Value: []byte(firstID + c.data)}); got != want+" 0 0" {
				t.Errorf("%s: got %s, want %s", c.text, got, want)
			}
		}
		check(nil, `[1 {"n":2,"next":null}]`)
		check(serde.Mask{"value": {{"next", "n"}}}, "[1 ***]")
		p.Columns[1].Type = types.Struct(fields("N", types.Integer)...)
		check(nil, "[1 [2]]")
	}
}

func TestFloatThatIsTooLargeIsNotWrittenAsInfinity(t *testing.T) {
	registry := registryWith(t, Avro, `{"type":"record","name":"R","fields":[{"name":"f","type":"float"}]}`)
	encoder := must.Get(NewEncoder(sourceOf(part(Avro, "F", types.Double)), registry))(t)
	if r, err := encoder.Encode([]any{1e39}, Meta{HasValue: true}); err == nil {
		t.Errorf("wrote %q", r.Value)
	}
}

func TestDecoderWarnsUntilARecordHasAColumn(t *testing.T) {
	decoder := must.Get(NewDecoder(sourceOf(part(JSON, "HOST", types.String)), nil, nil))(t)
	var warns []bool
	for _, value := range []string{`{"hostname":"a"}`, `{}`, `{"pid":1}`, `{"host":null}`, `{"pid":1}`} {
		meta := must.Get(decoder.Decode(kgo.StringRecord(value), make([]any, 1)))(t)
		warns = append(warns, meta.Warning != "")
	}
	if got := fmt.Sprint(warns); got != "[true false true false false]" {
		t.Errorf("got %s", got)
	}
}

func TestDecoderWarnsOnceOfAFieldThatTheJSONSchemaLacks(t *testing.T) {
	registry := registryWith(t, "JSON", `{"type":"object","properties":{"a":{"type":"string"}}}`)
	decoder := must.Get(NewDecoder(sourceOf(part(JSONSR, "A", types.String)), registry, nil))(t)
	for i, value := range []string{`{"a":"x"}`, `{"a":"x","extra":1}`, `{"a":"x","extra":1}`} {
		meta := must.Get(decoder.Decode(kgo.StringRecord("\x00\x00\x00\x00\x01"+value), make([]any, 1)))(t)
		if strings.Contains(string(meta.Warning), `"extra"`) != (i == 1) {
			t.Errorf("record %d has the warning %q", i, meta.Warning)
		}
	}
}

func TestJSONWritesISOTimesIfAsked(t *testing.T) {
	p := part(JSON, "D", types.Date, "T", types.Time, "L", types.Array(types.Timestamp))
	p.Format.WritesISOTimes = true
	row := []any{types.DateValue(-1), types.TimeValue(250), []any{types.TimestampValue(1), nil}}
	got := must.Get(must.Get(NewCodec(p, nil))(t).Encode(nil, row))(t)
	if want := `{"D":"1969-12-31","T":"00:00:00.250","L":["1970-01-01T00:00:00.001Z",null]}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestProposedColumnsReadTheirSamples(t *testing.T) {
	values := [][]byte{
		[]byte(`{"n":1,"x":1,"price":12.50,"at":"2026-01-31T18:00:00Z","on":"2026-01-31",` +
			`"to":{"zip":null},"l":[],"m":1,"fine":"2026-01-31T18:00:00.0001Z","long":123456789.123456789}`),
		[]byte(`{"n":2,"x":0.5,"price":3,"at":null,"to":{"city":"Prague"},"l":[{"ok":true}],"m":[1]}`),
	}
	p := part(JSON)
	isReserved := func(name string) bool { return name == "ROWTIME" }
	p.Columns, _ = ProposeColumns(values, serde.Selection{}, isReserved)
	const want = "STRUCT<N BIGINT, X DOUBLE, PRICE DECIMAL(38, 2), AT TIMESTAMP, ON DATE, " +
		"TO STRUCT<ZIP STRING, CITY STRING>, L ARRAY<STRUCT<OK BOOLEAN>>, M STRING, FINE STRING, " +
		"LONG DECIMAL(38, 9)>"
	if got := strings.ReplaceAll(types.Struct(p.Columns...).String(), "`", ""); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for _, value := range values {
		must.Get(must.Get(NewCodec(p, nil))(t).Decode(value))(t)
	}
	masked, _ := ProposeColumns(values, serde.Mask{"value": {{"to"}}}.Select("value"), isReserved)
	if masked[5].Type != types.String {
		t.Errorf("the masked field has the type %s", masked[5].Type)
	}
}

func TestProposedColumnsLoseNoField(t *testing.T) {
	isReserved := func(name string) bool { return name == "ROWTIME" }
	for values, want := range map[string]string{
		`{"id":1,"ID":2,"rowtime":3}`:            "STRUCT<id BIGINT, ID BIGINT, rowtime BIGINT> true",
		`{"a":1,"ROWTIME":3}`:                    "STRUCT<A BIGINT> false",
		`{"w":9007199254740993} {"w":1.5}`:       "STRUCT<W STRING> true",
		`{"w":1} {"w":9007199254740993} {"w":2}`: "STRUCT<W BIGINT> true",
		`{"w":1.50} {"w":1.250} {"x":1e400}`:     "STRUCT<W DECIMAL(38, 3), X STRING> true",
	} {
		fields, isComplete := ProposeColumns(bytes.Fields([]byte(values)), serde.Selection{}, isReserved)
		if got := strings.ReplaceAll(fmt.Sprint(types.Struct(fields...), isComplete), "`", ""); got != want {
			t.Errorf("%s: got %s, want %s", values, got, want)
		}
	}
}

func TestDecoderWarnsOfDigitsThatItCutsOff(t *testing.T) {
	for value, want := range map[string]string{
		`{"n":2.0,"t":"2026-01-31T18:00:00.123000Z"}`: "",
		`{"n":2.7}`:                        " in N ",
		`{"t":"2026-01-31 18:00:00.1234"}`: " in T ",
	} {
		decoder := must.Get(NewDecoder(sourceOf(part(JSON, "N", types.Bigint, "T", types.Timestamp)), nil, nil))(t)
		got := string(must.Get(decoder.Decode(kgo.StringRecord(value), make([]any, 2)))(t).Warning)
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got the warning %q", value, got)
		}
	}
}

func TestAvroValuesKeepTheirMeaning(t *testing.T) {
	registry := registryWith(t, Avro, `{"type":"record","name":"R","fields":[{"name":"f","type":"float"},`+
		`{"name":"t","type":"long"}]}`)
	p := part(Avro, "F", types.Double, "T", types.Timestamp)
	const tenth = "\x00\x00\x00\x00\x01\xcd\xcc\xcc\x3d"
	var codec *Codec
	for byText, want := range map[bool]float64{true: 0.1, false: 0.10000000149011612} {
		p.WidensFloatsByText = byText
		codec = must.Get(NewCodec(p, registry))(t)
		if got := must.Get(codec.Decode([]byte(tenth + "\x02")))(t); got[0] != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	if got, err := codec.Decode(binary.AppendVarint([]byte(tenth), 1769882400123456)); err == nil {
		t.Errorf("microseconds were read as %v", got)
	}
}

func TestInvalidUUIDOrUnionIsNotWritten(t *testing.T) {
	registry := registryWith(t, Avro, `{"type":"record","name":"R","fields":[{"name":"u","type":["int","string"]},`+
		`{"name":"id","type":{"type":"string","logicalType":"uuid"}}]}`)
	p := part(Avro, "U", types.Struct(fields("INT", types.Integer, "STRING", types.String)...), "ID", types.String)
	p.Format.SchemaID = 1
	const id = "AB000000-0000-0000-0000-000000000001"
	for want, row := range map[string][]any{
		"<nil>":    {types.StructValue{nil, "x"}, id},
		"only one": {types.StructValue{int32(1), "x"}, id},
		"id: ":     {types.StructValue{int32(1), nil}, "nope"},
	} {
		if _, err := must.Get(NewCodec(p, registry))(t).Encode(nil, row); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %s", row, err, want)
		}
	}
}

func TestInferredKeyKeepsMicroseconds(t *testing.T) {
	const record = `{"schema":{"type":"int64","name":"io.debezium.time.MicroTimestamp"},"payload":1}`
	for isKey, want := range map[bool]*types.Type{true: types.String, false: types.Timestamp} {
		p, _, err := InferFromEnvelope(Part{IsKey: isKey}, []byte(record))
		if err != nil || p.Columns[0].Type != want || (p.Warnings == nil) != isKey {
			t.Errorf("got %+v, %v", p, err)
		}
	}
}

func TestMapsInEnvelopesAreRead(t *testing.T) {
	for keyType, payload := range map[string]string{"string": `{"1":"b"}`, "int32": `[[1,"b"]]`} {
		record := fmt.Appendf(nil,
			`{"schema":{"type":"map","keys":{"type":%q},"values":{"type":"string"}},"payload":%s}`, keyType, payload)
		p, _, err := InferFromEnvelope(Part{}, record)
		must.OK(t, err)
		if got := fmt.Sprint(must.Get(must.Get(NewCodec(p, nil))(t).Decode(record))(t)); got != "[[{1 b}]]" {
			t.Errorf("%s: got %s", keyType, got)
		}
	}
}

func TestKeyIdentityIgnoresTheMaskAndTheEncoding(t *testing.T) {
	source := sourceOf(part(JSON, "V", types.Integer))
	source.Kind, source.Partitions, source.KeyFormat = catalog.Table, 2, catalog.Format{Name: JSON}
	keyType := types.Struct(fields("A", types.Integer, "SSN", types.String)...)
	source.Columns = append(source.Columns, catalog.Column{Name: "K", Type: keyType, Role: catalog.Key})
	decoder := must.Get(NewDecoder(source, nil, serde.Mask{"key": {{"ssn"}}}))(t)
	identity := func(key string) string {
		return string(must.Get(decoder.KeyIdentity(kgo.KeyStringRecord(key, "{}")))(t))
	}
	first := identity(`{"a":1,"ssn":"x"}`)
	if first != identity(`{"ssn":"x", "a":1}`) || first == identity(`{"a":1,"ssn":"y"}`) || identity("null") != "" {
		t.Errorf("the identity %q is wrong", first)
	}
}

func TestFormatsOfJSONSchema(t *testing.T) {
	const uuid = "123e4567-e89b-42d3-a456-426614174000"
	const text = `{"properties":{"at":{"type":"string","format":"date-time"},
		"ids":{"type":"array","items":{"type":"string","format":"uuid"}}}}`
	const at = `{"at":"1970-01-01T00:00:01`
	for document, want := range map[string]string{
		at + `Z","ids":["` + uuid + `"]}`:                  "",
		at + `.000000+00:00"}`:                             "",
		at + `"}`:                                          "",
		`{"at":"1970-01-01t01:00:01+01:00"}`:               "",
		at + `.0001Z"}`:                                    "more digits in AT",
		at + `Z","ids":["` + strings.ToUpper(uuid) + `"]}`: "capital letters in IDS",
	} {
		registry := registryWith(t, JSON, text)
		source := sourceOf(must.Get(registry.Infer(t.Context(), part(JSONSR)))(t))
		row := make([]any, 2)
		decoder := must.Get(NewDecoder(source, registry, nil))(t)
		meta := must.Get(decoder.Decode(kgo.StringRecord(firstID+document), row))(t)
		if got := string(meta.Warning); !strings.Contains(got, want) || (want == "") != (got == "") {
			t.Errorf("%s: got the warning %q, want %q", document, got, want)
		}
		if !slices.Contains(row, any(types.TimestampValue(1000))) {
			t.Errorf("%s: got %v", document, row)
		}
	}
}

func TestInfinityOfPostgreSQLIsALateTimestamp(t *testing.T) {
	const field = `{"field":"at","type":"string","name":"io.debezium.time.ZonedTimestamp"}`
	const envelope = `{"schema":{"type":"struct","fields":[` + field + `]},"payload":{"at":"infinity"}}`
	p, _, err := InferFromEnvelope(part(JSON), []byte(envelope))
	must.OK(t, err)
	row := must.Get(must.Get(NewCodec(p, nil))(t).Decode([]byte(envelope)))(t)
	if at, _ := row[0].(types.TimestampValue); time.UnixMilli(int64(at)).Year() < 290_000 {
		t.Errorf("got %v", row)
	}
}
