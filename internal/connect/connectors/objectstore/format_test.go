package objectstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	"github.com/twmb/avro/ocf"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
)

// richRecords returns a record with every type, and one in which everything is null or empty.
func richRecords() []connect.Record {
	of := func(t connect.Type) *connect.Schema { return &connect.Schema{Type: t, Optional: true} }
	point := &connect.Schema{Type: connect.TypeStruct, Name: "Point", Optional: true, Fields: []connect.Field{
		{Name: "y", Schema: of(connect.TypeInt16)},
		{Name: "x", Schema: &connect.Schema{Type: connect.TypeArray, Elem: of(connect.TypeInt64)}},
	}}
	schema := &connect.Schema{Type: connect.TypeStruct, Name: "Row", Fields: []connect.Field{
		{Name: "id", Schema: &connect.Schema{Type: connect.TypeInt8}},
		{Name: "points", Schema: &connect.Schema{Type: connect.TypeArray, Elem: point}},
		{Name: "tags", Schema: &connect.Schema{
			Type:     connect.TypeMap,
			Optional: true,
			Key:      &connect.Schema{Type: connect.TypeString},
			Elem:     of(connect.TypeBoolean),
		}},
		{Name: "text", Schema: of(connect.TypeString)},
		{Name: "raw", Schema: of(connect.TypeBytes)},
		{Name: "single", Schema: of(connect.TypeFloat32)},
		{Name: "double", Schema: of(connect.TypeFloat64)},
		{Name: "price", Schema: connect.DecimalSchema(2).AsOptional()},
		{Name: "day", Schema: connect.DateSchema().AsOptional()},
		{Name: "clock", Schema: connect.TimeSchema().AsOptional()},
		{Name: "at", Schema: connect.TimestampSchema().AsOptional()},
	}}
	points := []any{
		connect.NewStruct(point, int16(-2), []any{int64(3), nil}),
		nil,
		connect.NewStruct(point, nil, []any{}),
	}
	var records []connect.Record
	for _, row := range []*connect.Struct{
		connect.NewStruct(schema, int8(1), points, map[string]any{"a": true, "b": nil}, "žluť", []byte("raw"),
			float32(1.5),
			-2.25, connect.DecimalBytes(big.NewInt(-12345)), int32(20000), int32(1000), int64(1767223800000)),
		connect.NewStruct(schema, int8(2), []any{}),
	} {
		records = append(records, connect.Record{Topic: "t", Value: connect.Data{Schema: schema, Value: row}})
	}
	return records
}

func TestProjectionDoesNotRound(t *testing.T) {
	from, to := &connect.Schema{Type: connect.TypeInt64}, &connect.Schema{Type: connect.TypeFloat64}
	for n, want := range map[int64]bool{1 << 53: true, 1<<53 + 1: false} {
		if _, got := project(n, from, to); got != want {
			t.Errorf("%d can be projected to a float64: %t", n, got)
		}
	}
}

// onlyObject writes records, and returns the key and the content of the resulting object.
func onlyObject(t *testing.T, vendor int, settings map[string]string, records []connect.Record) (string, []byte) {
	t.Helper()
	if vendor == confluent {
		settings["rotate.schedule.interval.ms"] = "1"
	}
	f := newFixture(t, vendor, settings)
	f.drain(f.start(), records...)
	keys := slices.Collect(maps.Keys(f.objects()))
	if len(keys) != 1 {
		t.Fatalf("the objects are %q, want one", keys)
	}
	return keys[0], []byte(f.objects()[keys[0]])
}

func parquetRows(t testing.TB, content []byte) (rows []string) {
	reader := parquet.NewGenericReader[any](bytes.NewReader(content))
	values := make([]any, reader.NumRows())
	_, _ = reader.Read(values) // The callers compare the rows.
	for _, value := range values {
		rows = append(rows, string(must.Get(json.Marshal(value))(t)))
	}
	return rows
}

func TestParquet(t *testing.T) {
	want := []string{
		`{"at":1767223800000,"clock":1000,"day":20000,"double":-2.25,"id":1,` +
			`"points":[{"x":[3,null],"y":-2},null,{"x":[],"y":null}],"price":"-123.45","raw":"raw","single":1.5,` +
			`"tags":{"a":true,"b":null},"text":"žluť"}`,
		`{"at":null,"clock":null,"day":null,"double":null,"id":2,"points":[],"price":null,"raw":null,"single":null,` +
			`"tags":null,"text":null}`,
	}
	for codec, extension := range map[string]string{
		"none": "0.parquet", "snappy": ".snappy.parquet", "gzip": ".gz.parquet", "zstd": ".zstd.parquet",
		"brotli": ".br.parquet",
	} {
		settings := map[string]string{"format.class": parquetClass, "parquet.codec": codec}
		key, content := onlyObject(t, confluent, settings, richRecords())
		if got := parquetRows(t, content); !strings.HasSuffix(key, extension) || !slices.Equal(got, want) {
			t.Errorf("%s has the rows %q", key, got)
		}
	}
}

func TestAivenEnvelopeInParquet(t *testing.T) {
	records := []connect.Record{
		{
			Topic:   "t",
			Value:   connect.String("a"),
			Headers: []connect.Header{{Key: "h", Data: connect.Data{Value: int8(1)}}},
		},
	}
	settings := map[string]string{"format.output.type": "parquet", "format.output.fields": "key,value,offset,headers"}
	_, content := onlyObject(t, aiven, settings, records)
	type row struct {
		Key     *string           `parquet:"key"`
		Value   string            `parquet:"value"`
		Offset  int64             `parquet:"offset"`
		Headers map[string]string `parquet:"headers"`
	}
	got := must.Get(parquet.Read[row](bytes.NewReader(content), int64(len(content))))(t)
	if want := []row{{Value: "a", Headers: map[string]string{"h": "1"}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("the rows are %+v, want %+v", got, want)
	}
}

func TestParquetRejectsUnsuitableData(t *testing.T) {
	recursive := &connect.Schema{Type: connect.TypeStruct, Optional: true}
	recursive.Fields = []connect.Field{{Name: "left", Schema: recursive}, {Name: "right", Schema: recursive}}
	rich := richRecords()[0].Value.Schema
	huge := richRecords()[0].Value
	huge.Value.(*connect.Struct).Values[rich.FieldIndex("price")] = connect.DecimalBytes(
		new(big.Int).Lsh(big.NewInt(1), 127),
	)
	for _, data := range []connect.Data{
		huge,
		connect.String("a"),
		{Value: map[string]any{}},
		{Schema: recursive, Value: connect.NewStruct(recursive)},
		{Schema: rich, Value: connect.NewStruct(rich)},
		{Schema: rich, Value: connect.NewStruct(rich, "a", []any{})},
	} {
		if _, err := newParquetFormat("none").append(nil, data); err == nil {
			t.Errorf("a value of the type %s was accepted", connect.TypeOf(data.Value))
		}
	}
}

func TestAvro(t *testing.T) {
	for _, codec := range []string{"null", "deflate", "snappy", "zstandard"} {
		_, content := onlyObject(
			t,
			confluent,
			map[string]string{"format.class": avroClass, "avro.codec": codec},
			richRecords(),
		)
		reader := must.Get(ocf.NewReader(bytes.NewReader(content)))(t)
		var first, second map[string]any
		if err := errors.Join(reader.Decode(&first), reader.Decode(&second), reader.Close()); err != nil {
			t.Fatal(err)
		}
		if string(reader.Metadata()["avro.codec"]) != codec && codec != "null" || first["text"] != "žluť" ||
			second["id"] != int32(2) {
			t.Errorf("the object with the codec %s has %v and %v", codec, first, second)
		}
	}
}

func TestCompressionOfLargeObjects(t *testing.T) {
	line := strings.Repeat("0123456789", 10_000)
	records := slices.Repeat([]connect.Record{{Topic: "t", Value: connect.String(line)}}, smallObject/len(line)+1)
	for codec, decompress := range map[string]func([]byte) ([]byte, error){
		"gzip":   func(b []byte) ([]byte, error) { return io.ReadAll(must.Get(gzip.NewReader(bytes.NewReader(b)))(t)) },
		"zstd":   func(b []byte) ([]byte, error) { return zstd.DecodeTo(nil, b) },
		"snappy": xerial.Decode,
	} {
		settings := map[string]string{"file.compression.type": codec, "format.output.fields.value.encoding": "none"}
		key, content := onlyObject(t, aiven, settings, records)
		want := strings.Repeat("\n"+line, len(records))[1:]
		if got := must.Get(decompress(content))(t); string(got) != want || key != "t-0-0"+compressionExtension(codec) {
			t.Errorf("%s has %d bytes, want %d", key, len(got), len(want))
		}
	}
}
