package converters

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
)

// test/interop/connect/data compares the converters with Java's.

// changeEvent returns data that resembles an insert from Debezium.
func changeEvent() connect.Data {
	row := &connect.Struct{Schema: &connect.Schema{Type: connect.TypeStruct, Optional: true, Name: "db.public.t.Value"}}
	columns := []any{int64(123456789), "Ada Lovelace", 12.5, true, "ada@example.com", int32(1815), []byte("abc")}
	for i, value := range columns {
		field := connect.Field{Name: fmt.Sprint("column_", i), Schema: &connect.Schema{Type: connect.TypeOf(value)}}
		row.Schema.Fields, row.Values = append(row.Schema.Fields, field), append(row.Values, value)
	}
	s := &connect.Schema{Type: connect.TypeStruct, Name: "db.public.t.Envelope", Fields: []connect.Field{
		{Name: "before", Schema: row.Schema}, {Name: "after", Schema: row.Schema}, {Name: "source", Schema: row.Schema},
	}}
	return connect.Data{Schema: s, Value: connect.NewStruct(s, nil, row, row)}
}

func TestEncodeAllocatesOnlyItsResult(t *testing.T) {
	c, data := NewJSON(JSONFormat{}, true), changeEvent()
	if n := testing.AllocsPerRun(10, func() { _, _ = c.Encode(t.Context(), "t", data) }); n != 1 {
		t.Errorf("got %v allocations, want 1", n)
	}
}

func TestEqualSchemasAreDecodedToOneAddress(t *testing.T) {
	c := NewJSON(JSONFormat{}, true)
	seen := map[connect.Type]*connect.Schema{}
	for _, name := range []string{"int8", "int8", "int16", "int8", "int16"} {
		data, err := c.Decode(t.Context(), "t", fmt.Appendf(nil, `{"schema":{"type":%q},"payload":1}`, name))
		if err != nil || jsonTypeNames[connect.TypeOf(data.Value)] != name {
			t.Fatalf("%s: got %#v, %v", name, data.Value, err)
		}
		if first, ok := seen[data.Schema.Type]; ok && first != data.Schema {
			t.Errorf("the schema %s has a new address", name)
		}
		seen[data.Schema.Type] = data.Schema
	}
}

func TestAppendJSON(t *testing.T) {
	got, err := AppendJSON([]byte("x="), connect.Data{Value: []any{math.NaN(), "a\xff", nil}})
	if want := "x=[\"NaN\",\"a\uFFFD\",null]"; err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
	event := changeEvent()
	event.Value.(*connect.Struct).Values[1].(*connect.Struct).Values[0] = "1"
	_, err = AppendJSON(nil, event)
	const want = "field after: field column_0: a value of type STRING does not match the schema type INT64"
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestOnlyMissingAndRequiredFieldsGetTheirDefaults(t *testing.T) {
	const field = `{"type":"int8","default":7,"field":`
	data, err := NewJSON(JSONFormat{}, true).Decode(t.Context(), "t", []byte(`{"schema":{"type":"struct","fields":[`+
		field+`"null","optional":true},`+field+`"missing","optional":true},`+field+`"required"}]},`+
		`"payload":{"null":null,"required":null}}`))
	if err != nil || !connect.Equal(data.Value.(*connect.Struct).Values, []any{nil, int8(7), int8(7)}) {
		t.Errorf("got %v, %v", data.Value, err)
	}
}

func TestArraySchemaRejectsOtherValues(t *testing.T) {
	for _, payload := range []string{`"a,b"`, `7`, `{"x":1}`} {
		text := `{"schema":{"type":"array","items":{"type":"int8"}},"payload":` + payload + `}`
		if data, err := NewJSON(JSONFormat{}, true).Decode(t.Context(), "t", []byte(text)); err == nil {
			t.Errorf("%s became %v", payload, data.Value)
		}
	}
}

func TestJSONReportsChangedValues(t *testing.T) {
	// check reports whether use causes a report.
	check := func(use func(connect.Converter) error) bool {
		config, monitor := connecttest.Config(t, jsonPlugin(), nil), new(connecttest.Monitor)
		config.Monitor = monitor
		must.OK(t, use(must.Get(newJSON(config, connect.ConverterOptions{}))(t)))
		return monitor.Alert("values_changed") != ""
	}
	const single, double = `{"type":"float"}`, `{"type":"double"}`
	for _, c := range []struct {
		schema, payload string
		want            bool
	}{
		{"null", `[0.1, -0.0, 0e-400, 1.50000000000000000000, 9007199254740993, 5e-324, 4.9E-324]`, false},
		{"null", `[0.30000000000000004, 1.7976931348623157e308]`, false},
		{"null", `{"a":12345678901234567.89}`, true},
		{"null", `200000000000000.09`, true},
		{"null", `0.10000000000000001`, true},
		{"null", `1e-400`, true},
		{"null", `3e-324`, true},
		{double, `9007199254740992`, false},
		{double, `9007199254740993`, true},
		{double, `"NaN"`, false},
		{single, `0.1`, false},
		{single, `0.10000000149011612`, false},
		{single, `1.4E-45`, false},
		{single, `200000.09`, true},
		{single, `1234567.88`, true},
		{single, `16777217`, true},
		{single, `1e-50`, true},
	} {
		if got := check(func(converter connect.Converter) error {
			_, err := converter.Decode(t.Context(), "t", []byte(`{"schema":`+c.schema+`,"payload":`+c.payload+`}`))
			return err
		}); got != c.want {
			t.Errorf("%s with the schema %s is reported: %t", c.payload, c.schema, got)
		}
	}
	for text, want := range map[string]bool{"žluť \uFFFD": false, "caf\xe9": true} {
		if got := check(func(converter connect.Converter) error {
			_, err := converter.Encode(t.Context(), "t", connect.String(text))
			return err
		}); got != want {
			t.Errorf("%q is reported: %t", text, got)
		}
	}
}

func TestStringConverterNamesTheKeyInItsReport(t *testing.T) {
	for _, isKey := range []bool{false, true} {
		config, monitor := connecttest.Config(t, Plugins()[1], nil), new(connecttest.Monitor)
		config.Monitor = monitor
		converter := must.Get(Plugins()[1].NewConverter(config, connect.ConverterOptions{IsKey: isKey}))(t)
		must.Get(converter.Decode(t.Context(), "t", []byte{0xff}))(t)
		if alert := monitor.Alert("values_changed"); alert == "" || strings.Contains(alert, "key.converter") != isKey {
			t.Errorf("with IsKey=%t, the alert is %q", isKey, alert)
		}
	}
}

func TestBinaryHeaderKeepsItsBytes(t *testing.T) {
	const binary = "caf\xe9"
	data := must.Get(header{}.Decode(t.Context(), "t", []byte(binary)))(t)
	if got, _ := data.Value.([]byte); string(got) != binary {
		t.Errorf("got %#v, want the bytes %q", data.Value, binary)
	}
}

// FuzzDecodeJSON checks that a decoded value matches its schema, and can be encoded and decoded again.
func FuzzDecodeJSON(f *testing.F) {
	seed, _ := NewJSON(JSONFormat{}, true).Encode(f.Context(), "t", changeEvent())
	f.Add(seed)
	f.Add([]byte(`{"schema":null,"payload":{"a":[1,2.5,null]}}`))
	f.Add([]byte(`{"schema":{"type":"map","keys":{"type":"int8"},"values":{"type":"bytes","default":"AQ==",` +
		`"name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"1"}}},"payload":[[1,null],[2,1e2]]}`))
	f.Fuzz(func(t *testing.T, input []byte) {
		c := NewJSON(JSONFormat{}, true)
		data, err := c.Decode(t.Context(), "t", bytes.Clone(input))
		if err != nil {
			return
		}
		if err := data.Schema.Validate(data.Value); err != nil {
			t.Fatal(err)
		}
		encoded, err := c.Encode(t.Context(), "t", data)
		if err == nil {
			_, err = c.Decode(t.Context(), "t", encoded)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}

func BenchmarkJSON(b *testing.B) {
	for _, hasEnvelope := range []bool{true, false} {
		c, data := NewJSON(JSONFormat{}, hasEnvelope), changeEvent()
		encoded, _ := c.Encode(b.Context(), "t", data)
		b.Run(fmt.Sprint("encode/schemas=", hasEnvelope), func(b *testing.B) {
			b.SetBytes(int64(len(encoded)))
			for b.Loop() {
				_, _ = c.Encode(b.Context(), "t", data)
			}
		})
		b.Run(fmt.Sprint("decode/schemas=", hasEnvelope), func(b *testing.B) {
			b.SetBytes(int64(len(encoded)))
			for b.Loop() {
				_, _ = c.Decode(b.Context(), "t", encoded)
			}
		})
	}
}
