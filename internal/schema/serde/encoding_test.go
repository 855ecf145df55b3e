package serde

import (
	"bytes"
	"strings"
	"testing"
)

func TestEncodingsParseTheirOwnOutput(t *testing.T) {
	for _, c := range []struct {
		as    Encoding
		bytes string
		text  string
	}{
		{EncodingText, "ü\x00", "ü\x00"},
		{EncodingHex, "\x00\xff", "00ff"},
		{EncodingBase64, "\x00\xff", "AP8="},
		{EncodingShort, "\xff\xfe", "-2"},
		{EncodingInteger, "\x00\x00\x01\x00", "256"},
		{EncodingLong, "\xff\xff\xff\xff\xff\xff\xff\xff", "-1"},
		{EncodingFloat, "\x3f\xc0\x00\x00", "1.5"},
		{EncodingDouble, "\x3f\xb9\x99\x99\x99\x99\x99\x9a", "0.1"},
		{
			EncodingUUID, "\x12\x3e\x45\x67\xe8\x9b\x12\xd3\xa4\x56\x42\x66\x14\x17\x40\x00",
			"123e4567-e89b-12d3-a456-426614174000",
		},
		{EncodingJSON, "[\n  1\n]", "[\n  1\n]"},
	} {
		if got := string(c.as.Append(nil, []byte(c.bytes))); got != c.text {
			t.Errorf("%s of %q = %q, want %q", c.as, c.bytes, got, c.text)
		}
		if got, err := c.as.Parse([]byte(c.text)); err != nil || string(got) != c.bytes {
			t.Errorf("%s from %q = %q, %v; want %q", c.as, c.text, got, err, c.bytes)
		}
	}
}

func TestEncodingFallsBackToHexForWrongLength(t *testing.T) {
	if got := string(EncodingLong.Append(nil, []byte("abc"))); got != "0x616263" {
		t.Errorf("a long of three bytes is written as %q", got)
	}
	if got := string(EncodingUUID.Append(nil, nil)); got != "0x" {
		t.Errorf("a UUID of no bytes is written as %q", got)
	}
}

func TestEncodingRejectsInvalidText(t *testing.T) {
	for _, c := range []struct {
		as   Encoding
		text string
		err  string
	}{
		{EncodingHex, "0g", `"0g" is not valid hex`},
		{EncodingBase64, "A", `"A" is not valid base64`},
		{EncodingShort, "32768", "whole number of 16 bits"},
		{EncodingInteger, "1.5", "whole number of 32 bits"},
		{EncodingLong, "", "whole number of 64 bits"},
		{EncodingDouble, "x", "not a valid double"},
		{EncodingFloat, "1e999", "not a valid float"},
		{EncodingUUID, "123e4567", "not a valid UUID"},
		{EncodingJSON, "{", "is not JSON"},
		{EncodingJSON, strings.Repeat("x", 1000), "…"},
	} {
		if _, err := c.as.Parse([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s from %q: error %v, want %q", c.as, c.text, err, c.err)
		}
	}
	var e Encoding
	if err := e.Set("utf16"); err == nil {
		t.Error("Set accepted an unknown encoding")
	}
}

// Every encoding must parse its own output back to the original bytes.
func FuzzEncoding(f *testing.F) {
	f.Add([]byte("\x00\x01"), uint8(0))
	f.Add([]byte("12345678"), uint8(7))
	f.Fuzz(func(t *testing.T, b []byte, which uint8) {
		as := Encodings[int(which)%len(Encodings)]
		text := as.Append(nil, b)
		if !as.Fits(b) || as == EncodingJSON || bytes.Contains(text, []byte("NaN")) {
			return
		}
		back, err := as.Parse(text)
		if err != nil || !bytes.Equal(back, b) {
			t.Fatalf("%s: %x became %q became %x, %v", as, b, text, back, err)
		}
	})
}
