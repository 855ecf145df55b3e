package pgwire

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/shopspring/decimal"
	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/sql/pgcatalog"
	"moldau.dev/moldau/internal/sql/types"
)

func TestValuesSurviveRoundTripInBothFormats(t *testing.T) {
	instant := time.Date(1969, 7, 20, 20, 17, 40, 250e6, time.UTC)
	withServer(t, Config{}, func(f *fixture) {
		c := f.connect("")
		for name, values := range map[string][]any{
			"bool":        {true, false},
			"int4":        {int32(math.MinInt32), (*int32)(nil)},
			"int8":        {int64(math.MaxInt64)},
			"float8":      {0.1, -1e300, math.Inf(-1)},
			"text":        {"", `é'"\`},
			"bytea":       {[]byte{0, 255}, []byte{}},
			"date":        {instant.Truncate(24 * time.Hour)},
			"time":        {pgtype.Time{Microseconds: 3_723_004_000, Valid: true}},
			"timestamptz": {instant},
			"timestamp":   {instant},
			"interval":    {pgtype.Interval{Months: 14, Days: -3, Microseconds: 3_723_000_004, Valid: true}},
			"text[]":      {[]string{}, []string{"", "NULL", `a,"b"\`, " c"}},
			"int8[]":      {[]*int64{new(int64(-1)), nil}},
			"bytea[]":     {[][]byte{{1}}},
		} {
			for _, want := range values {
				// The first mode uses the binary format, and the second uses text.
				for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec} {
					target := reflect.New(reflect.TypeOf(want))
					err := c.QueryRow(f.Context(), "SELECT $1::"+name, mode, want).Scan(target.Interface())
					if err != nil {
						f.Fatalf("%v: %v: %v", name, mode, err)
					}
					got := target.Elem().Interface()
					if local, ok := got.(time.Time); ok {
						got = local.UTC()
					}
					if !reflect.DeepEqual(got, want) {
						f.Fatalf("%v: %v: got %v, want %v", name, mode, got, want)
					}
				}
			}
		}
	})
}

func TestNumericEncodingAgreesWithPgx(t *testing.T) {
	codecs := pgtype.NewMap()
	proptest.Check(t, func(t *rapid.T) {
		scale := rapid.Int32Range(0, 25).Draw(t, "scale")
		want := decimal.New(rapid.Int64().Draw(t, "digits"), rapid.Int32Range(-scale, 9).Draw(t, "shift")).Round(scale)
		var n pgtype.Numeric
		if err := codecs.Scan(pgtype.NumericOID, pgtype.BinaryFormatCode, appendNumeric(nil, want), &n); err != nil {
			t.Fatal(err)
		}
		if got, want := decimal.NewFromBigInt(n.Int, n.Exp).String(), want.String(); got != want {
			t.Fatalf("got %v, want %v", got, want)
		}

		n.Int, n.Exp = want.Coefficient(), want.Exponent()
		data, err := codecs.Encode(pgtype.NumericOID, pgtype.BinaryFormatCode, n, nil)
		if err != nil {
			t.Fatal(err)
		}
		text, err := decodeNumeric(data)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := text, want.StringFixed(scale); got != want {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func FuzzDecodeParameter(f *testing.F) {
	f.Add(uint32(pgtype.NumericArrayOID), []byte(`{1e999999999,"2",NULL}`))
	f.Add(uint32(pgtype.NumericOID), appendNumeric(nil, decimal.New(-12345, -2)))
	f.Add(uint32(pgtype.TimestamptzOID), []byte("2026-03-01 12:00:00+01"))
	f.Add(uint32(pgtype.Int4ArrayOID), appendBinaryArray(nil, types.Integer, []any{int32(1), nil}))
	f.Fuzz(func(t *testing.T, oid uint32, data []byte) {
		if parameterType := pgcatalog.TypeByOID(oid); parameterType != nil {
			for format := range int16(2) {
				text, _ := decodeParameter(parameterType, format, data, "")
				if got, limit := len(text), maxNumericLength*(len(data)+1); got >= limit {
					t.Fatalf("got %v, want less than %v", got, limit)
				}
			}
		}
	})
}
