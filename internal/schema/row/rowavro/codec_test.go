package rowavro

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/avro"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/rowtest"
)

func codecOf(text string) *Codec { return rowtest.Must(NewCodec(rowtest.Parse(schema.Avro, text))) }

func generatedCodec(t *row.Type) rowtest.Codec {
	return rowtest.Must(NewCodec(rowtest.Must(Schema(t))))
}

func record(name, fields string) string {
	return `{"type":"record","name":"` + name + `","fields":[` + fields + `]}`
}

func TestEveryTypeRoundTripsAndIsReadableByAvroLibrary(t *testing.T) {
	for _, sample := range rowtest.Samples() {
		t.Run(sample.Type.Fields[0].Type.String(), func(t *testing.T) {
			generated := rowtest.Must(Schema(sample.Type))
			c := rowtest.Must(NewCodec(generated))
			rowtest.CheckType(t, c.Type(), sample.Type.String())
			library := avro.MustParse(generated.Text())
			for _, value := range sample.Values {
				encoded := rowtest.RoundTrip(t, c, value)
				if rest, err := library.Decode(encoded, new(any)); err != nil || len(rest) > 0 {
					t.Errorf("the library left %d bytes of %x, error %v", len(rest), encoded, err)
				}
			}
		})
	}
}

func TestNamesDocsAndDefaultsSurviveSchemaGeneration(t *testing.T) {
	for _, sample := range rowtest.Samples() {
		sample.Type.Name = "shop.Order"
		for _, defaults := range sample.Values {
			for i, value := range defaults.([]any) {
				f := &sample.Type.Fields[i]
				f.Doc = "A field."
				f.Default = value
				f.HasDefault = true
			}
			generated := rowtest.Must(Schema(sample.Type))
			got := rowtest.Must(NewCodec(generated)).Type()
			for i, f := range got.Fields {
				rowtest.CheckValue(t, []any{got.Name, f.Doc, f.HasDefault, f.Default}, generated.CheckDefaults(),
					[]any{"shop.Order", "A field.", true, defaults.([]any)[i]})
			}
		}
	}
}

func TestEncodingMatchesAvroLibrary(t *testing.T) {
	instant := rowtest.Time("1969-07-20T20:17:40.123Z")
	const id = "ab000000-0000-0000-0000-000000000001"
	for _, test := range []struct {
		schema        string
		library, want any
	}{
		{`"int"`, int32(-5), int32(-5)},
		{`"double"`, math.Inf(-1), math.Inf(-1)},
		{`{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}`, big.NewRat(-129, 100), big.NewInt(-129)},
		{
			`{"type":"fixed","name":"F","size":4,"logicalType":"decimal","precision":5,"scale":2}`,
			big.NewRat(-1, 2), big.NewInt(-50),
		},
		{`{"type":"string","logicalType":"uuid"}`, id, [16]byte{0: 0xAB, 15: 1}},
		{`{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`, [16]byte{1}, [16]byte{1}},
		{`{"type":"int","logicalType":"date"}`, instant.Truncate(24 * time.Hour), instant.Truncate(24 * time.Hour)},
		{`{"type":"long","logicalType":"time-micros"}`, time.Hour, time.Hour},
		{`{"type":"long","logicalType":"timestamp-millis"}`, instant, instant},
		{`{"type":"long","logicalType":"local-timestamp-nanos"}`, instant, instant},
		{`{"type":"string","logicalType":"date"}`, "x", "x"},
		{`{"type":"int","connect.name":"io.debezium.time.Date"}`, int32(1), rowtest.Time("1970-01-02T00:00:00Z")},
		{`{"type":"long","connect.name":"io.debezium.time.Timestamp"}`, instant.UnixMilli(), instant},
		{`{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}`, instant.UnixMicro(), instant},
		{`{"type":"long","connect.name":"io.debezium.time.NanoTimestamp"}`, instant.UnixNano(), instant},
		{`{"type":"string","connect.name":"io.debezium.time.Date"}`, "x", "x"},
		{
			`{"type":"map","values":["long","null"]}`,
			map[string]any{"k": int64(1)},
			[]row.Entry{{Key: "k", Value: int64(1)}},
		},
		{`["null","long","string"]`, "x", []any{nil, "x"}},
		{`["null","long","string"]`, nil, nil},
		{`"null"`, nil, nil},
	} {
		text := record("R", `{"name":"f","type":`+test.schema+`}`)
		want := rowtest.Must(avro.MustParse(text).Encode(map[string]any{"f": test.library}))
		if got := rowtest.RoundTrip(t, codecOf(text), []any{test.want}); !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, want %x", test.schema, got, want)
		}
	}
}

var unionSchema = `["null","int",` + record("a.E", "") + "," + record("b.E", `{"name":"n","type":"null"}`) + "]"

func TestUnionBecomesStructWithExactlyOneValue(t *testing.T) {
	c := codecOf(unionSchema)
	rowtest.CheckType(t, c.Type(), "struct<int: int32?, E: struct<>?, b_E: struct<n: string?>?>?")
	for want, value := range map[string][]any{
		"sets 0 branches":           {nil, nil, nil},
		"sets 2 branches":           {int32(1), []any{}, nil},
		"b_E.n: the Avro type null": {nil, nil, []any{"x"}},
	} {
		_, err := c.Append(nil, value)
		rowtest.CheckError(t, err, want)
	}
}

func TestUnionBranchesGetUniqueNames(t *testing.T) {
	c := codecOf("[" + record("a.E", "") + "," + record("E", "") + "]")
	rowtest.CheckType(t, c.Type(), "struct<E: struct<>?, E1: struct<>?>")
}

func TestReservedAndLongTypeNamesAreReplacedInGeneratedSchema(t *testing.T) {
	for _, name := range []string{"string", "null", strings.Repeat("n", 1100)} {
		typ := rowtest.Struct()
		typ.Name = name
		rowtest.CheckType(t, generatedCodec(typ).Type(), typ.String())
	}
}

func TestSchemaGenerationRejectsOversizedOutputEarly(t *testing.T) {
	rowtest.CheckRepeatedTexts(t, Schema)

	// The JSON default of a list of structs repeats the field names for each element, so it can make the schema huge.
	element := rowtest.Struct(&row.Type{Kind: row.Boolean})
	element.Fields[0].Name = strings.Repeat("n", row.MaxNameSize)
	typ := rowtest.Struct(&row.Type{Kind: row.List, Elem: element})
	typ.Fields[0].Default = slices.Repeat([]any{[]any{true}}, 10_000)
	typ.Fields[0].HasDefault = true
	rowtest.CheckAllocation(t, 1<<20, func() {
		_, err := Schema(typ)
		rowtest.CheckError(t, err, "too large")
	})
}

func TestAllUsesOfNamedTypeShareOneNameString(t *testing.T) {
	fields := `{"name":"f","type":` + record("E", "") + "}"
	for i := range 5000 {
		fields += fmt.Sprintf(`,{"name":"f%d","type":"E"}`, i)
	}
	parsed := rowtest.Parse(schema.Avro, record(strings.Repeat("n", 1000)+".R", fields))
	rowtest.CheckAllocation(t, 5<<20, func() { rowtest.Must(NewCodec(parsed)) })
}

// wideUnion returns a nullable union of n records with the given fields.
func wideUnion(n int, fields string) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(record(fmt.Sprint("B", i), fields) + ",")
	}
	return "[" + text.String() + `"null"]`
}

func TestMatchingDefaultAgainstManyUnionBranchesIsLimited(t *testing.T) {
	var members []string
	for i := range 1000 {
		members = append(members, fmt.Sprintf(`"%s%d":1`, strings.Repeat("k", 500), i))
	}
	union := wideUnion(200, `{"name":"m","type":{"type":"map","values":"null"}}`)
	text := record("R", `{"name":"f","type":`+union+`,"default":{"m":{`+strings.Join(members, ",")+"}}}")
	if _, err := NewCodec(rowtest.Parse(schema.Avro, text)); !errors.Is(err, row.ErrValueTooLarge) {
		t.Errorf("got %v, want ErrValueTooLarge", err)
	}
}

func TestEncodingNullDoesNotSearchUnionBranches(t *testing.T) {
	c := codecOf(wideUnion(2, ""))
	// Clear the non-null branches, so that the encoder panics if it visits one.
	clear(c.root.children[:2])
	if got := rowtest.Must(c.Append(nil, nil)); string(got) != "\x04" {
		t.Errorf("got %x, want 04", got)
	}
}

func TestTopLevelBytesHaveNoLengthPrefix(t *testing.T) {
	if got := rowtest.RoundTrip(t, codecOf(`"bytes"`), []byte("abc")); string(got) != "abc" {
		t.Errorf("got %q, want abc", got)
	}
}

func TestInvalidDefaultIsIgnored(t *testing.T) {
	if f := codecOf(record("R", `{"name":"f","type":"string","default":null}`)).Type().Fields[0]; f.HasDefault {
		t.Errorf("got the default %v, want none", f.Default)
	}
}

func TestUnrepresentableTimestampIsRejected(t *testing.T) {
	c := codecOf(`{"type":"long","logicalType":"timestamp-nanos"}`)
	_, err := c.Append(nil, rowtest.Time("9999-01-01T00:00:00Z"))
	rowtest.CheckError(t, err, "out of range")
}

func TestDecodeErrorsNameTheField(t *testing.T) {
	huge := string(binary.AppendVarint(nil, 1<<60))
	for _, test := range []struct{ schema, payload, want string }{
		{`"string"`, huge, "f: the data ends unexpectedly"},
		{`"string"`, "\x02\xff", "f: the value is not valid UTF-8"},
		{`"int"`, huge, "f: the number is out of range"},
		{`"int"`, "\x00\x00", "trailing bytes"},
		{`["null","int"]`, "\x04", "f: the data refers to a union branch"},
		{`{"type":"array","items":"int"}`, huge + "\x02", "f[1]: the data ends unexpectedly"},
		{`{"type":"array","items":"null"}`, huge, row.ErrValueTooLarge.Error()},
		{
			`{"type":"bytes","logicalType":"decimal","precision":2}`, "\x02\x64",
			"f: the value is not a number of at most 2",
		},
	} {
		_, err := codecOf(record("R", `{"name":"f","type":`+test.schema+`}`)).Decode([]byte(test.payload))
		rowtest.CheckError(t, err, test.want)
	}
}

func TestRecursiveAndExponentialSchemasAreRejected(t *testing.T) {
	doubling := record("R0", "")
	for i := range 40 {
		fields := fmt.Sprintf(`{"name":"a","type":%s},{"name":"b","type":"R%d"}`, doubling, i)
		doubling = record(fmt.Sprint("R", i+1), fields)
	}
	for want, text := range map[error]string{
		row.ErrRecursive:    record("R", `{"name":"next","type":["null","R"]}`),
		row.ErrTypeTooLarge: doubling,
	} {
		if _, err := NewCodec(rowtest.Parse(schema.Avro, text)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func FuzzDecode(f *testing.F) { rowtest.Fuzz(f, generatedCodec, codecOf(unionSchema)) }
