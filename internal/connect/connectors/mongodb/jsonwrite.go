package mongodb

import (
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"time"
	"unicode"
	"unicode/utf16"

	"go.mongodb.org/mongo-driver/v2/bson"

	"moldau.dev/moldau/internal/base/jdk"
)

// jsonFormat writes BSON as the same JSON text as MongoDB's Java driver. The Go driver differs in spaces and escapes,
// which would move keys to other partitions, and it lacks the legacy format.
type jsonFormat uint8

const (
	legacyJSON jsonFormat = iota
	canonicalJSON
	simplifiedJSON
)

// text returns a value of a document that has been validated.
func (f jsonFormat) text(v bson.RawValue) string { return string(f.append(nil, v)) }

func documentValue(document bson.Raw) bson.RawValue {
	return bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: document}
}

// elementsOf returns the elements of a document or an array that has been validated.
func elementsOf(v bson.RawValue) []bson.RawElement {
	elements, _ := bson.Raw(v.Value).Elements()
	return elements
}

func (f jsonFormat) append(b []byte, v bson.RawValue) []byte {
	switch v.Type {
	case bson.TypeEmbeddedDocument:
		return append(f.appendElements(append(b, '{'), v), '}')
	case bson.TypeArray:
		return append(f.appendElements(append(b, '['), v), ']')
	case bson.TypeString:
		return appendString(b, v.StringValue())
	case bson.TypeBoolean:
		return strconv.AppendBool(b, v.Boolean())
	case bson.TypeInt32:
		return appendNumber(b, "$numberInt", strconv.Itoa(int(v.Int32())), f == canonicalJSON)
	case bson.TypeInt64:
		return appendNumber(b, "$numberLong", strconv.FormatInt(v.Int64(), 10), f != simplifiedJSON)
	case bson.TypeDouble:
		isSpecial := math.IsNaN(v.Double()) || math.IsInf(v.Double(), 0)
		return appendNumber(b, "$numberDouble", jdk.FormatFloat(v.Double(), 64),
			f == canonicalJSON || f == simplifiedJSON && isSpecial)
	case bson.TypeDecimal128:
		return f.appendTagged(b, "$numberDecimal", v.Decimal128().String())
	case bson.TypeObjectID:
		return f.appendTagged(b, "$oid", v.ObjectID().Hex())
	case bson.TypeSymbol:
		return f.appendTagged(b, "$symbol", v.Symbol())
	case bson.TypeDateTime:
		return f.appendDate(b, v.DateTime())
	case bson.TypeBinary:
		subtype, data := v.Binary()
		return fmt.Appendf(b, [...]string{
			legacyJSON:     `{"$binary": "%s", "$type": "%02X"}`,
			canonicalJSON:  `{"$binary": {"base64": "%s", "subType": "%02X"}}`,
			simplifiedJSON: `"%[1]s"`,
		}[f], base64.StdEncoding.EncodeToString(data), subtype)
	case bson.TypeTimestamp:
		seconds, increment := v.Timestamp()
		return fmt.Appendf(b, `{"$timestamp": {"t": %d, "i": %d}}`, seconds, increment)
	default:
		return f.appendRare(b, v)
	}
}

func (f jsonFormat) appendRare(b []byte, v bson.RawValue) []byte {
	switch v.Type {
	case bson.TypeRegex:
		pattern, flags := v.Regex()
		form := `{"$regularExpression": {"pattern": %s, "options": %s}}`
		if f == legacyJSON {
			form = `{"$regex": %s, "$options": %s}`
		}
		return fmt.Appendf(b, form, appendString(nil, pattern), appendString(nil, flags))
	case bson.TypeJavaScript:
		return fmt.Appendf(b, `{"$code": %s}`, appendString(nil, v.JavaScript()))
	case bson.TypeCodeWithScope:
		code, scope := v.CodeWithScope()
		return fmt.Appendf(b, `{"$code": %s, "$scope": %s}`, appendString(nil, code), f.text(documentValue(scope)))
	case bson.TypeDBPointer:
		namespace, id := v.DBPointer()
		form := `{"$ref": %s, "$id": %s}`
		if f == canonicalJSON {
			form = `{"$dbPointer": ` + form + `}`
		}
		return fmt.Appendf(b, form, appendString(nil, namespace), f.appendTagged(nil, "$oid", id.Hex()))
	case bson.TypeMinKey:
		return append(b, `{"$minKey": 1}`...)
	case bson.TypeMaxKey:
		return append(b, `{"$maxKey": 1}`...)
	case bson.TypeUndefined:
		return append(b, `{"$undefined": true}`...)
	default:
		return append(b, "null"...)
	}
}

func (f jsonFormat) appendElements(b []byte, v bson.RawValue) []byte {
	for i, element := range elementsOf(v) {
		if i > 0 {
			b = append(b, ", "...)
		}
		if v.Type == bson.TypeEmbeddedDocument {
			b = append(appendString(b, element.Key()), ": "...)
		}
		b = f.append(b, element.Value())
	}
	return b
}

func appendNumber(b []byte, tag, digits string, isTagged bool) []byte {
	if isTagged {
		return canonicalJSON.appendTagged(b, tag, digits)
	}
	return append(b, digits...)
}

func (f jsonFormat) appendTagged(b []byte, tag, text string) []byte {
	if f == simplifiedJSON {
		return appendString(b, text)
	}
	b = append(appendString(append(b, '{'), tag), ": "...)
	return append(appendString(b, text), '}')
}

func (f jsonFormat) appendDate(b []byte, millis int64) []byte {
	if f != simplifiedJSON {
		return append(appendNumber(append(b, `{"$date": `...), "$numberLong", strconv.FormatInt(millis, 10),
			f == canonicalJSON), '}')
	}
	t, sign := time.UnixMilli(millis).UTC(), ""
	if t.Year() > 9999 {
		sign = "+"
	}
	return appendString(b, sign+t.Format(time.RFC3339Nano))
}

func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case ' ' <= r && r <= '~':
			b = append(b, byte(r))
		case '\b' <= r && r <= '\r' && r != '\v':
			b = append(b, '\\', "btn.fr"[r-'\b'])
		case r <= math.MaxUint16 &&
			unicode.In(r, unicode.Lu, unicode.Ll, unicode.Lt, unicode.Lo, unicode.N, unicode.Zs, unicode.P, unicode.S):
			b = append(b, string(r)...)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				b = fmt.Appendf(b, `\u%04x`, unit)
			}
		}
	}
	return append(b, '"')
}
