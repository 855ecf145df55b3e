package function

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"math"
	"math/bits"
	"strings"
	"unicode/utf8"

	"github.com/google/uuid"
)

func encodingFunctions() []*Function {
	const encodings = " The encodings are hex, utf8, ascii and base64."
	const orders = " The order is BIG_ENDIAN, which is the default, or LITTLE_ENDIAN."
	return []*Function{
		define("AS_VALUE", "Returns its argument. It copies a key column into the value of a record.",
			`AS_VALUE(7)`, `7`, simple("key T -> T", firstArg)),
		define("TO_BYTES DECODE", "Converts a string to bytes."+encodings, `TO_BYTES('ff00', 'hex')`, `"/wA="`,
			fallible("text STRING, encoding STRING -> BYTES", func(_ *Budget, a Args) (any, error) {
				return toBytes(a.text(0), a.text(1))
			}).checking(checkEncoding, 1)),
		define("FROM_BYTES", "Converts bytes to a string."+encodings,
			`FROM_BYTES(TO_BYTES('ok', 'utf8'), 'hex')`, `"6F6B"`,
			fallible("data BYTES, encoding STRING -> STRING", func(_ *Budget, a Args) (any, error) {
				if strings.EqualFold(a.text(1), "hex") {
					return strings.ToUpper(hex.EncodeToString(a[0].([]byte))), nil
				}
				return fromBytes(a[0].([]byte), a.text(1))
			}).checking(checkEncoding, 1)),
		define("ENCODE", "Converts a string from one encoding to another."+encodings,
			`ENCODE('ok', 'utf8', 'base64')`, `"b2s="`,
			fallible("text STRING, from STRING, to STRING -> STRING", recode)),
		define("INT_FROM_BYTES", "Reads an INTEGER from 4 bytes."+orders,
			`INT_FROM_BYTES(TO_BYTES('01020000', 'hex'), 'LITTLE_ENDIAN')`, `513`,
			binaryNumber("INTEGER", 4, func(n uint64) any { return int32(n) })),
		define("BIGINT_FROM_BYTES", "Reads a BIGINT from 8 bytes."+orders,
			`BIGINT_FROM_BYTES(TO_BYTES('fffffffffffffffe', 'hex'))`, `-2`,
			binaryNumber("BIGINT", 8, func(n uint64) any { return int64(n) })),
		define("DOUBLE_FROM_BYTES", "Reads a DOUBLE from 8 bytes."+orders,
			`DOUBLE_FROM_BYTES(TO_BYTES('3ff8000000000000', 'hex'))`, `1.5`,
			binaryNumber("DOUBLE", 8, func(n uint64) any { return math.Float64frombits(n) })),
		define("MD5", "Returns the MD5 hash in hexadecimal.", `MD5('abc')`, `"900150983cd24fb0d6963f7d28e17f72"`,
			mapText(func(s string) string {
				sum := md5.Sum([]byte(s))
				return hex.EncodeToString(sum[:])
			})),
		define("UUID GEN_RANDOM_UUID", "Returns a random UUID, or formats 16 bytes as a UUID.", `LEN(UUID())`, `36`,
			volatile("-> STRING", func() any { return uuid.NewString() }),
			simple("data BYTES -> STRING", func(a Args) any {
				if id, err := uuid.FromBytes(a[0].([]byte)); err == nil {
					return id.String()
				}
				return nil
			})),
	}
}

func volatile(signature string, next func() any) Variant {
	return prepared(signature, func(c *Call) error {
		c.IsVolatile = true
		c.Eval = func(*Budget, Args) (any, error) { return next(), nil }
		return nil
	})
}

func toBytes(text, encoding string) (data []byte, err error) {
	switch strings.ToLower(encoding) {
	case "utf8":
		data = []byte(text)
	case "ascii":
		data = []byte(strings.Map(func(r rune) rune { return asciiOr(r, '?') }, text))
	case "hex":
		data, err = hex.DecodeString(text)
	case "base64":
		data, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
	default:
		return nil, unknownEncoding()
	}
	if err != nil {
		return nil, invalid("the text is not valid %s", encoding)
	}
	return data, nil
}

func fromBytes(data []byte, encoding string) (string, error) {
	switch strings.ToLower(encoding) {
	case "utf8":
		return strings.Map(func(r rune) rune { return r }, string(data)), nil // Map replaces each invalid byte.
	case "ascii":
		var text strings.Builder
		for _, c := range data {
			text.WriteRune(asciiOr(rune(c), utf8.RuneError))
		}
		return text.String(), nil
	case "hex":
		return hex.EncodeToString(data), nil
	case "base64":
		return base64.StdEncoding.EncodeToString(data), nil
	}
	return "", unknownEncoding()
}

func unknownEncoding() error { return invalid("the encoding must be hex, utf8, ascii or base64") }

func asciiOr(r, replacement rune) rune {
	if r < utf8.RuneSelf {
		return r
	}
	return replacement
}

// recode implements ENCODE, which also accepts 0x1f, X'1f' and the Base64 alphabet for URLs.
func recode(_ *Budget, a Args) (any, error) {
	text, from := a.text(0), strings.ToLower(a.text(1))
	switch {
	case from == "base64":
		text = strings.ReplaceAll(strings.ReplaceAll(text, "-", "+"), "_", "/")
	case from == "hex" && strings.HasPrefix(text, "0x"):
		text = strings.Repeat("0", len(text)%2) + text[2:]
	case from == "hex" && len(text) > 2 && strings.EqualFold(text[:2], "x'") && strings.HasSuffix(text, "'"):
		text = text[2 : len(text)-1]
	}
	data, err := toBytes(text, from)
	if err != nil {
		return nil, err
	}
	return fromBytes(data, a.text(2))
}

func binaryNumber(result string, size int, convert func(uint64) any) Variant {
	return fallible("data BYTES, order STRING? -> "+result, func(_ *Budget, a Args) (any, error) {
		data := a[0].([]byte)
		if len(data) != size {
			return nil, invalid("expected %d bytes, but got %d", size, len(data))
		}
		var n uint64
		for _, c := range data {
			n = n<<8 | uint64(c)
		}
		switch strings.ToUpper(optional(a, 1, "BIG_ENDIAN")) {
		case "BIG_ENDIAN":
			return convert(n), nil
		case "LITTLE_ENDIAN":
			return convert(bits.ReverseBytes64(n) >> (64 - 8*size)), nil
		}
		return nil, invalid("the byte order must be BIG_ENDIAN or LITTLE_ENDIAN")
	})
}
