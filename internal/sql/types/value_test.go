package types

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/shopspring/decimal"
)

var samples = []struct {
	typ          *Type
	value        any
	json, binary string
}{
	{String, nil, `null`, "00"},
	{Boolean, true, `true`, "02"},
	{Integer, int32(-1), `-1`, "0301"},
	{Bigint, int64(64), `64`, "048001"},
	{Double, 1.0, `1.0`, "053ff0000000000000"},
	{Double, math.Inf(1), `"Infinity"`, "057ff0000000000000"},
	{Decimal(4, 2), decimal.New(-150, -2), `-1.50`, "0603010296"},
	{String, `"`, `"\""`, "070222"},
	{Bytes, []byte{1}, `"AQ=="`, "080201"},
	{Date, DateValue(-1), `"1969-12-31"`, "0901"},
	{Time, TimeValue(5), `"00:00:00.005"`, "0a0a"},
	{Timestamp, TimestampValue(1), `"1970-01-01T00:00:00.001"`, "0b02"},
	{Interval, IntervalValue{Months: 1, Days: -1, Micros: 1}, `"1 mon -1 days +00:00:00.000001"`, "0f020102"},
	{Array(Boolean), []any{false, nil}, `[false,null]`, "0c040100"},
	{Struct(Field{"A", Boolean}), StructValue{true}, `{"A":true}`, "0d0202"},
	{
		Map(String, Boolean), NewMap([]Entry{{"b", false}, {"a", nil}, {"b", true}}),
		`{"a":null,"b":true}`, "0e080702610007026202",
	},
}

func TestEncodingsAreStable(t *testing.T) {
	for _, s := range samples {
		if got := string(AppendJSON(nil, s.typ, s.value)); got != s.json {
			t.Errorf("%s as JSON: got %s, want %s", s.typ, got, s.json)
		}
		data := AppendBinary(nil, s.value)
		if got := hex.EncodeToString(data); got != s.binary {
			t.Errorf("%s in binary: got %s, want %s", s.typ, got, s.binary)
		}
		if got, err := DecodeBinary(data); err != nil || Compare(got, s.value) != 0 {
			t.Errorf("%s decoded: got %v, %v", s.typ, got, err)
		}
		if _, err := DecodeBinary(data[:len(data)-1]); err == nil {
			t.Errorf("%s: a truncated value was accepted", s.typ)
		}
	}
}

func FuzzDecodeBinary(f *testing.F) {
	for _, s := range samples {
		f.Add(AppendBinary(nil, s.value))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		v, err := DecodeBinary(data)
		if err != nil {
			return
		}
		encoded := AppendBinary(nil, v)
		if again, err := DecodeBinary(encoded); err != nil || !bytes.Equal(AppendBinary(nil, again), encoded) {
			t.Errorf("%x does not survive a round trip: %v", encoded, err)
		}
	})
}

func TestWrappedErrorKeepsClassPositionAndHint(t *testing.T) {
	at := Position{Offset: 7, Line: 1, Column: 8}
	cause := ErrNotFound.Errorf("no such column").At(at).At(Position{Line: 2}).Suggest("NAMX", []string{"ID", "Name"})
	got := AsError(fmt.Errorf("plan: %w", cause))
	want := Error{Class: ErrNotFound, Message: "plan: no such column", Position: at, Hint: "did you mean Name?"}
	if *got != want || !errors.Is(got, ErrNotFound) {
		t.Errorf("got %#v", got)
	}
}
