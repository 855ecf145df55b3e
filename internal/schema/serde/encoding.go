package serde

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Encoding is the text representation of a key or value. Numbers and UUIDs use the fixed-length, big-endian formats of
// Kafka's serializers.
type Encoding string

// These encodings need nothing but the bytes.
const (
	// EncodingText leaves bytes unchanged, except that control characters are escaped on a terminal.
	EncodingText Encoding = "text"
	// EncodingRaw leaves bytes unchanged, even on a terminal.
	EncodingRaw     Encoding = "raw"
	EncodingHex     Encoding = "hex"
	EncodingBase64  Encoding = "base64"
	EncodingJSON    Encoding = "json"
	EncodingShort   Encoding = "short"
	EncodingInteger Encoding = "integer"
	EncodingLong    Encoding = "long"
	EncodingFloat   Encoding = "float"
	EncodingDouble  Encoding = "double"
	EncodingUUID    Encoding = "uuid"
)

// These encodings need a schema, and represent its data as single-line JSON. Encoding.Set does not accept them.
const (
	// EncodingAuto uses the topic's schema if it has one, and is like EncodingText otherwise.
	EncodingAuto Encoding = "auto"
	// EncodingSchema requires a schema from the registry.
	EncodingSchema Encoding = "schema"
	// EncodingProtobuf is a Protobuf message without a schema ID. A .proto file describes it.
	EncodingProtobuf Encoding = "protobuf"
)

// Encodings lists the encodings that need nothing but the bytes.
var Encodings = []Encoding{
	EncodingText, EncodingRaw, EncodingHex, EncodingBase64, EncodingJSON, EncodingShort, EncodingInteger, EncodingLong,
	EncodingFloat, EncodingDouble, EncodingUUID,
}

// String returns the name of the encoding.
func (e *Encoding) String() string { return string(*e) }

// Type implements pflag.Value.
func (e *Encoding) Type() string { return "encoding" }

// Set implements pflag.Value.
func (e *Encoding) Set(s string) error {
	if !slices.Contains(Encodings, Encoding(s)) {
		return fmt.Errorf("want one of %s", EncodingNames())
	}
	*e = Encoding(s)
	return nil
}

// EncodingNames returns the names of Encodings, separated by commas.
func EncodingNames() string {
	names := make([]string, len(Encodings))
	for i, e := range Encodings {
		names[i] = string(e)
	}
	return strings.Join(names, ", ")
}

// size returns the length in bytes that the encoding requires, or 0 if it accepts any length.
func (e Encoding) size() int {
	switch e {
	case EncodingShort:
		return 2
	case EncodingInteger, EncodingFloat:
		return 4
	case EncodingLong, EncodingDouble:
		return 8
	case EncodingUUID:
		return 16
	default:
		return 0
	}
}

// IsNumber reports whether e is a numeric encoding, whose values are printed as JSON numbers.
func (e Encoding) IsNumber() bool {
	switch e {
	case EncodingShort, EncodingInteger, EncodingLong, EncodingFloat, EncodingDouble:
		return true
	default:
		return false
	}
}

// IsVerbatim reports whether the text form of data is the data itself.
func (e Encoding) IsVerbatim() bool { return e.size() == 0 && e != EncodingHex && e != EncodingBase64 }

// Fits reports whether b has a valid length for the encoding.
func (e Encoding) Fits(b []byte) bool {
	size := e.size()
	return size == 0 || len(b) == size
}

// Append appends the text form of b to dst. If b has the wrong length for the encoding, it is written in hexadecimal
// with the prefix 0x.
func (e Encoding) Append(dst, b []byte) []byte {
	if !e.Fits(b) {
		return hex.AppendEncode(append(dst, "0x"...), b)
	}
	switch e {
	case EncodingHex:
		return hex.AppendEncode(dst, b)
	case EncodingBase64:
		return base64.StdEncoding.AppendEncode(dst, b)
	case EncodingShort:
		return strconv.AppendInt(dst, int64(int16(binary.BigEndian.Uint16(b))), 10)
	case EncodingInteger:
		return strconv.AppendInt(dst, int64(int32(binary.BigEndian.Uint32(b))), 10)
	case EncodingLong:
		return strconv.AppendInt(dst, int64(binary.BigEndian.Uint64(b)), 10)
	case EncodingFloat:
		return strconv.AppendFloat(dst, float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 'g', -1, 32)
	case EncodingDouble:
		return strconv.AppendFloat(dst, math.Float64frombits(binary.BigEndian.Uint64(b)), 'g', -1, 64)
	case EncodingUUID:
		return appendUUID(dst, b)
	case EncodingJSON:
		return appendIndented(dst, b)
	default:
		return append(dst, b...)
	}
}

func appendUUID(dst, b []byte) []byte {
	for i, group := range [...][]byte{b[:4], b[4:6], b[6:8], b[8:10], b[10:]} {
		if i > 0 {
			dst = append(dst, '-')
		}
		dst = hex.AppendEncode(dst, group)
	}
	return dst
}

// appendIndented appends b as indented JSON, or unchanged if it is not valid JSON.
func appendIndented(dst, b []byte) []byte {
	buf := bytes.NewBuffer(dst)
	if err := json.Indent(buf, b, "", "  "); err != nil {
		return append(dst, b...)
	}
	return buf.Bytes()
}

// Parse converts text in this encoding to bytes. The result may share memory with text.
func (e Encoding) Parse(text []byte) ([]byte, error) {
	switch e {
	case EncodingHex:
		return wrapParse(e, text)(hex.DecodeString(strings.TrimPrefix(string(text), "0x")))
	case EncodingBase64:
		return wrapParse(e, text)(base64.StdEncoding.DecodeString(string(text)))
	case EncodingJSON:
		if !json.Valid(text) {
			return nil, fmt.Errorf("%s is not JSON", QuoteShort(text))
		}
		return text, nil
	case EncodingShort, EncodingInteger, EncodingLong:
		bits := e.size() * 8
		n, err := strconv.ParseInt(string(text), 10, bits)
		if err != nil {
			return nil, fmt.Errorf("%s is not a valid %s: want a whole number of %d bits", QuoteShort(text), e, bits)
		}
		return binary.BigEndian.AppendUint64(nil, uint64(n))[8-e.size():], nil
	case EncodingFloat:
		f, err := strconv.ParseFloat(string(text), 32)
		if err != nil {
			return nil, fmt.Errorf("%s is not a valid float", QuoteShort(text))
		}
		return binary.BigEndian.AppendUint32(nil, math.Float32bits(float32(f))), nil
	case EncodingDouble:
		f, err := strconv.ParseFloat(string(text), 64)
		if err != nil {
			return nil, fmt.Errorf("%s is not a valid double", QuoteShort(text))
		}
		return binary.BigEndian.AppendUint64(nil, math.Float64bits(f)), nil
	case EncodingUUID:
		b, err := hex.DecodeString(strings.ReplaceAll(string(text), "-", ""))
		if err != nil || len(b) != 16 {
			return nil, fmt.Errorf("%s is not a valid UUID", QuoteShort(text))
		}
		return b, nil
	default:
		return text, nil
	}
}

func wrapParse(e Encoding, text []byte) func([]byte, error) ([]byte, error) {
	return func(b []byte, err error) ([]byte, error) {
		if err != nil {
			return nil, fmt.Errorf("%s is not valid %s", QuoteShort(text), e)
		}
		return b, nil
	}
}

// maxQuoted is the maximum number of record bytes that an error message quotes.
const maxQuoted = 60

// QuoteShort quotes the beginning of a key or value for an error message.
func QuoteShort(text []byte) string {
	if len(text) <= maxQuoted {
		return strconv.Quote(string(text))
	}
	return strconv.Quote(string(text[:maxQuoted])) + "…"
}
