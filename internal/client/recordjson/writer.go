package recordjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema/serde"
)

// Writer writes records in their JSON form, without a newline.
type Writer struct {
	KeyAs, ValueAs serde.Encoding
}

// Decoded is a record together with the decoded forms of its key and value.
type Decoded struct {
	*kgo.Record
	// DecodedKey and DecodedValue are JSON documents. Each is nil unless a schema or a decoder has produced it.
	DecodedKey, DecodedValue *serde.Data
	// IsMasked is true if a mask has replaced a part of the record.
	IsMasked bool
}

// Append appends r to dst as a single line of JSON.
func (j Writer) Append(dst []byte, r Decoded) []byte {
	dst = append(dst, `{"topic":`...)
	dst = AppendString(dst, r.Topic)
	dst = append(dst, `,"partition":`...)
	dst = strconv.AppendInt(dst, int64(r.Partition), 10)
	dst = append(dst, `,"offset":`...)
	dst = strconv.AppendInt(dst, r.Offset, 10)
	dst = append(dst, `,"timestamp":`...)
	dst = strconv.AppendInt(dst, r.Timestamp.UnixMilli(), 10)
	if r.Attrs.TimestampType() == 1 {
		dst = append(dst, `,"timestampType":"LogAppendTime"`...)
	}
	dst = append(dst, ',')
	dst = appendPart(dst, "key", r.Key, r.DecodedKey, j.KeyAs)
	dst = append(dst, ',')
	dst = appendPart(dst, "value", r.Value, r.DecodedValue, j.ValueAs)
	if len(r.Headers) > 0 {
		dst = append(dst, `,"headers":[`...)
		for i, h := range r.Headers {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(dst, `{"key":`...)
			dst = AppendString(dst, h.Key)
			dst = append(dst, ',')
			dst = appendJSONBytes(dst, "value", h.Value, serde.EncodingText)
			dst = append(dst, '}')
		}
		dst = append(dst, ']')
	}
	if r.IsMasked {
		dst = append(dst, `,"masked":true`...)
	}
	return append(dst, '}')
}

// appendPart appends the fields of a key or value. If it has been decoded, these are both forms and the checksum.
func appendPart(dst []byte, field string, b []byte, decoded *serde.Data, as serde.Encoding) []byte {
	if decoded == nil {
		return appendJSONBytes(dst, field, b, as)
	}
	dst = fmt.Appendf(dst, `"%s":%s,"%[1]sBase64":"`, field, decoded.Bytes)
	dst = base64.StdEncoding.AppendEncode(dst, b)
	return fmt.Appendf(dst, `","%sChecksum":%d`, field, serde.Checksum(decoded.Bytes))
}

// appendJSONBytes appends a JSON field with b in the given encoding. If that encoding would lose data, it writes base64
// and adds the suffix "Base64" to the field name.
func appendJSONBytes(dst []byte, field string, b []byte, as serde.Encoding) []byte {
	dst = append(dst, '"')
	dst = append(dst, field...)
	switch {
	case b == nil:
		return append(dst, `":null`...)
	case !as.Fits(b) || as.IsVerbatim() && !utf8.Valid(b):
		dst = append(dst, `Base64":"`...)
		dst = base64.StdEncoding.AppendEncode(dst, b)
		return append(dst, '"')
	case (as == serde.EncodingJSON || as == serde.EncodingSchema) && isJSONContainer(b):
		// Embed a key or value as JSON only if it is an object or array. Those survive a round trip through 'moldau
		// produce', except for white space. An embedded string or number would be read back as plain text.
		dst = append(dst, `":`...)
		compact := bytes.NewBuffer(dst)
		_ = json.Compact(compact, b) // Compact cannot fail, because isJSONContainer has validated b.
		return compact.Bytes()
	}
	dst = append(dst, `":`...)
	switch {
	case as.IsNumber():
		text := as.Append(nil, b)
		if json.Valid(text) {
			return append(dst, text...)
		}
		// Write NaN and the infinities as strings, because JSON has no numbers for them.
		return AppendString(dst, text)
	case as.IsVerbatim():
		return AppendString(dst, b)
	default:
		dst = append(dst, '"')
		dst = as.Append(dst, b)
		return append(dst, '"')
	}
}

func isJSONContainer(b []byte) bool {
	trimmed := bytes.TrimLeft(b, " \t\r\n")
	return len(trimmed) > 0 && (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(b)
}

const hexDigits = "0123456789abcdef"

// AppendString appends s as a JSON string with only the escapes that JSON requires. Invalid UTF-8 is replaced by
// U+FFFD.
func AppendString[T string | []byte](dst []byte, s T) []byte {
	dst = append(dst, '"')
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' && c < utf8.RuneSelf {
			i++
			continue
		}
		if c >= utf8.RuneSelf {
			r, size := utf8.DecodeRune([]byte(s[i:min(i+utf8.UTFMax, len(s))]))
			if r == utf8.RuneError && size == 1 {
				dst = append(append(dst, s[start:i]...), "\ufffd"...)
				start = i + 1
			}
			i += size
			continue
		}
		dst = append(dst, s[start:i]...)
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		}
		i++
		start = i
	}
	dst = append(dst, s[start:]...)
	return append(dst, '"')
}
