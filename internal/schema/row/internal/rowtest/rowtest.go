// Package rowtest contains the sample types and the checks that the tests of all row codecs share.
package rowtest

import (
	"fmt"
	"math"
	"math/big"
	"runtime"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
)

// Codec is the interface that the codecs of all formats implement.
type Codec interface {
	Type() *row.Type
	Decode([]byte) (any, error)
}

// Sample is a type together with values that every format can represent.
type Sample struct {
	Type   *row.Type
	Values []any
}

// literal returns the value that was parsed from a constant. Like regexp.MustCompile, it panics if err is not nil.
func literal[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Parse parses a schema that is known to be valid.
func Parse(language schema.Type, text string) *schema.Schema {
	return literal(schema.Parse(schema.Source{Type: language, Text: text}))
}

// Struct returns a struct type with one field for each type. The fields are named f0, f1 and so on.
func Struct(types ...*row.Type) *row.Type {
	t := &row.Type{Kind: row.Struct}
	for i, fieldType := range types {
		t.Fields = append(t.Fields, row.Field{Name: fmt.Sprint("f", i), Type: fieldType})
	}
	return t
}

// Time parses a timestamp in the format of RFC 3339.
func Time(text string) time.Time { return literal(time.Parse(time.RFC3339Nano, text)) }

func scalars() []Sample {
	of := func(kind row.Kind) *row.Type { return &row.Type{Kind: kind} }
	nines := literal(row.ParseDecimal(strings.Repeat("9", 38), 38, 0))
	first := Time("0001-01-01T00:00:00Z")
	samples := []Sample{
		{of(row.Boolean), []any{true, false}},
		{of(row.Int8), []any{int8(math.MinInt8), int8(0), int8(math.MaxInt8)}},
		{of(row.Int16), []any{int16(math.MinInt16), int16(math.MaxInt16)}},
		{of(row.Int32), []any{int32(math.MinInt32), int32(math.MaxInt32)}},
		{of(row.Int64), []any{int64(math.MinInt64), int64(0), int64(math.MaxInt64)}},
		{of(row.Float32), []any{float32(0.1), float32(math.MaxFloat32), float32(math.SmallestNonzeroFloat32)}},
		{of(row.Float64), []any{0.1, 0.0, -math.MaxFloat64, math.SmallestNonzeroFloat64}},
		{
			&row.Type{Kind: row.Decimal, Precision: 38, Scale: 10},
			[]any{nines, new(big.Int).Neg(nines), big.NewInt(0), big.NewInt(128), big.NewInt(-128), big.NewInt(-129)},
		},
		{of(row.String), []any{"é\x00\"<😀", ""}},
		{of(row.JSON), []any{`{"a":[1,null]}`, `"text"`}},
		{of(row.Bytes), []any{[]byte{0, 255}, []byte{}}},
		{&row.Type{Kind: row.Fixed, Size: 2}, []any{[]byte{0, 255}}},
		{of(row.UUID), []any{[16]byte{0: 0xAB, 15: 1}, [16]byte{}}},
		{&row.Type{Kind: row.Enum, Symbols: []string{"A", "B"}}, []any{"B", "A"}},
		{of(row.Date), []any{first, Time("1969-12-31T00:00:00Z"), Time("9999-12-31T00:00:00Z")}},
		{Struct(), []any{[]any{}}},
	}
	for _, unit := range []time.Duration{time.Millisecond, time.Microsecond, time.Nanosecond} {
		instants := []any{time.Unix(0, 0).UTC().Add(-unit), first, Time("9999-12-31T23:59:59Z").Add(time.Second - unit)}
		if unit == time.Nanosecond {
			instants = []any{instants[0], time.Unix(0, math.MinInt64).UTC(), time.Unix(0, math.MaxInt64).UTC()}
		}
		samples = append(samples,
			Sample{&row.Type{Kind: row.Time, Unit: unit}, []any{24*time.Hour - unit, time.Duration(0)}},
			Sample{&row.Type{Kind: row.Timestamp, Unit: unit}, instants},
			Sample{&row.Type{Kind: row.TimestampTZ, Unit: unit}, instants})
	}
	return samples
}

func (s Sample) nullable() Sample {
	t := *s.Type
	t.Nullable = true
	return Sample{&t, append([]any{nil}, s.Values...)}
}

func (s Sample) list() Sample {
	return Sample{&row.Type{Kind: row.List, Elem: s.Type}, []any{s.Values, []any{}}}
}

func (s Sample) asMap(key row.Kind, keys ...any) Sample {
	var entries []row.Entry
	for i, k := range keys {
		entries = append(entries, row.Entry{Key: k, Value: s.Values[i%len(s.Values)]})
	}
	return Sample{&row.Type{Kind: row.Map, Key: &row.Type{Kind: key}, Elem: s.Type}, []any{entries, []row.Entry{}}}
}

// Samples returns one struct type for each scalar type. Its fields use the scalar in every position: alone, nullable,
// and inside lists and maps that are nested and nullable.
func Samples() []Sample {
	var samples []Sample
	for _, s := range scalars() {
		samples = append(samples, combine(
			s, s.nullable(), s.list(), s.nullable().list().nullable(), s.list().list(),
			s.asMap(row.String, "", "k"), s.nullable().asMap(row.Int64, int64(math.MinInt64), int64(1)).nullable(),
			s.list().asMap(row.Boolean, false, true), s.asMap(row.Int32, int32(-1)).list(), combine(s).nullable(),
		))
	}
	return samples
}

// EncodedSample is a Sample in one format. Its type is named shop.Order, and its first field has the doc FirstDoc.
type EncodedSample struct {
	Sample
	Schema string
	// Encoded holds the encoding of each value, or is empty if the format has an encoder.
	Encoded []string
}

// FirstDoc is the documentation of the first field in the schema of each EncodedSample.
const FirstDoc = `The "first" field.`

// ParseSamples parses a text that has one paragraph for each of Samples. The first line of a paragraph is the schema,
// and each further line is a value.
func ParseSamples(text string) (encoded []EncodedSample) {
	paragraphs := strings.Split(strings.TrimSpace(text), "\n\n")
	for i, sample := range Samples() {
		lines := strings.Split(paragraphs[i], "\n")
		encoded = append(encoded, EncodedSample{Sample: sample, Schema: lines[0], Encoded: lines[1:]})
	}
	return encoded
}

// combine returns a Sample of a struct type with one field for each given sample. Every value of every given sample
// occurs in at least one of its rows.
func combine(fields ...Sample) Sample {
	var types []*row.Type
	count := 0
	for _, f := range fields {
		types = append(types, f.Type)
		count = max(count, len(f.Values))
	}
	combined := Sample{Type: Struct(types...)}
	for i := range count {
		var values []any
		for _, f := range fields {
			values = append(values, f.Values[i%len(f.Values)])
		}
		combined.Values = append(combined.Values, values)
	}
	return combined
}

// Format prints a value with its Go types, so that two values are equal exactly if their texts are equal.
func Format(value any) string {
	var parts []string
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			parts = append(parts, Format(element))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case []row.Entry:
		for _, e := range value {
			parts = append(parts, Format(e.Key)+":"+Format(e.Value))
		}
		return "{" + strings.Join(parts, " ") + "}"
	}
	return fmt.Sprintf("%T(%v)", value, value)
}

// CheckValue fails the test if got differs from want, or if err is not nil.
func CheckValue(t testing.TB, got any, err error, want any) {
	t.Helper()
	if err != nil || Format(got) != Format(want) {
		t.Errorf("got %s and error %v\nwant %s", Format(got), err, Format(want))
	}
}

// CheckError fails the test unless the message of err contains want.
func CheckError(t testing.TB, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

// CheckType fails the test unless got has the description want.
func CheckType(t testing.TB, got *row.Type, want string) {
	t.Helper()
	if got.String() != want {
		t.Fatalf("got type %s\nwant %s", got, want)
	}
}

// CheckAllocation fails the test if the process allocates more than limit bytes while f runs.
func CheckAllocation(t testing.TB, limit uint64, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > limit {
		t.Errorf("allocated %d bytes, want at most %d", got, limit)
	}
}

// FuzzSeed is an input for a codec.
type FuzzSeed struct {
	Codec Codec
	Data  []byte
}

// Fuzz checks that every input either fails to decode, or decodes to a valid value. It uses the codecs of the seeds.
func Fuzz(f *testing.F, seeds []FuzzSeed) {
	for i, seed := range seeds {
		f.Add(uint8(i), seed.Data)
	}
	f.Fuzz(func(t *testing.T, index uint8, data []byte) {
		c := seeds[int(index)%len(seeds)].Codec
		if value, err := c.Decode(data); err == nil {
			if err := c.Type().Validate(value); err != nil {
				t.Errorf("decoded the invalid value %s: %v", Format(value), err)
			}
		}
	})
}
