package serde

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema"
)

// Data is a decoded key or value that is not null.
type Data struct {
	Type Type
	// Bytes holds a JSON document unless Type is Binary or String. It may alias the record.
	Bytes []byte
	// Size is the size in bytes of the original key or value.
	Size int
	// Schema is the schema ID if Type.HasSchema is true.
	Schema schema.ID
	// Masked is true if a mask has hidden some or all of the data.
	Masked bool
	// Problem explains why data that appears to begin with a schema ID was not decoded.
	Problem string
}

// Record is a decoded and masked record. Its Key, Value and Headers shadow the fields of the embedded record.
type Record struct {
	*kgo.Record
	Key, Value *Data
	Headers    []kgo.RecordHeader
	// HeadersMasked is true if a mask has hidden the value of a header.
	HeadersMasked bool
}

// View decodes and masks the records of a topic for one user.
type View struct {
	Schemas *Schemas
	Mask    Mask
	// Raw disables decoding, so that keys and values have the type Binary. It does not apply to a key or value in which
	// a field must be masked.
	Raw bool
	// TaggedUnions wraps each value of an Avro union in an object that names its branch, as the Avro specification
	// requires. It is ignored for masked data, because the branch names would change the paths of fields.
	TaggedUnions bool
}

// Decode decodes and masks a record. It detects from the content whether each key and value has a schema ID, is a JSON
// object or array, is text, or is binary.
func (v *View) Decode(r *kgo.Record) Record {
	headers := v.Mask.Headers(r.Headers)
	masked := !slices.EqualFunc(headers, r.Headers, func(a, b kgo.RecordHeader) bool {
		return bytes.Equal(a.Value, b.Value)
	})
	return Record{
		r, v.decodePart(r, "key", r.Key, schema.KeyIDHeader), v.decodePart(r, "value", r.Value, schema.ValueIDHeader),
		headers, masked,
	}
}

func (v *View) decodePart(r *kgo.Record, name string, b []byte, idHeader string) *Data {
	if b == nil {
		return nil
	}
	raw, paths := Data{Type: Binary, Bytes: b, Size: len(b)}, v.Mask[name]
	if v.Raw && paths == nil {
		return &raw
	}
	d, framed := raw, b
	for _, h := range slices.Backward(r.Headers) {
		// If a record has several schema ID headers, the last one takes precedence, as in Confluent's deserializers and
		// in the broker's schema ID validation.
		if h.Key == idHeader && h.Value != nil && len(b) <= maxDecoded {
			framed = slices.Concat(h.Value, b)
			break
		}
	}
	var s *Schema
	id, payload, ok := schema.ReadID(framed)
	if ok && id != (schema.ID{}) {
		var err error
		if s, err = v.decodePayload(&d, id, r.Topic+"-"+name, payload, paths != nil); errors.Is(err, errAmbiguous) {
			d.hide()
			d.Problem = fmt.Sprintf("The data is hidden because of its schema ID %v: %v", id, err)
			return &d
		} else if err != nil {
			d.Problem = fmt.Sprintf("The data appears to use schema %v but cannot be decoded: %v", id, err)
		}
	} else if IsText(b) {
		d.Type = String
		if isJSONContainer(b) {
			d.Type = JSON
		}
	}
	if paths != nil {
		d.mask(paths, s.fieldAliases())
	}
	if !v.Raw || d.Masked {
		return &d
	}
	// Do not return the raw bytes of a Protobuf payload with undeclared fields, because field masking has not checked
	// those fields.
	if d.Type == Protobuf && s.hasUndeclaredFields(payload) {
		d.Masked = true
		return &d
	}
	return &raw
}

// isJSONContainer reports whether b is a JSON object or array that is small enough to be decoded.
func isJSONContainer(b []byte) bool {
	text := bytes.TrimSpace(b)
	return len(b) <= maxDecoded && len(text) > 0 && (text[0] == '{' || text[0] == '[') && json.Valid(b)
}

// errAmbiguous indicates that a record cannot be masked safely, because its schema ID may refer to different schemas in
// different schema contexts. A record does not say which context its ID belongs to. An attacker could bypass the
// masking by registering a schema with the same ID and other field names in a new context.
var errAmbiguous = errors.New("fields are masked, and the ID may mean a different schema in another context")

// decodePayload stores the payload in d as JSON, and returns its schema. It leaves d unchanged if it fails.
func (v *View) decodePayload(d *Data, id schema.ID, subject string, payload []byte, masked bool) (*Schema, error) {
	if len(payload) > maxDecoded {
		return nil, fmt.Errorf("cannot decode more than %d MiB", maxDecoded>>20)
	}
	if v.Schemas == nil {
		return nil, errors.New("no schema registry is configured")
	}
	s, err := v.Schemas.ByID(id, subject)
	if err != nil {
		return nil, err
	}
	if masked && !v.Schemas.IsUnique(id, s) {
		return nil, errAmbiguous
	}
	document, err := s.decode(payload, v.TaggedUnions && !masked)
	if err != nil {
		return nil, err
	}
	d.Type = s.Type()
	d.Bytes = document
	d.Schema = id
	return s, nil
}

// IsText reports whether b is valid UTF-8 without control characters other than tabs and line breaks.
func IsText(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c < ' ' && c != '\t' && c != '\n' && c != '\r' }) &&
		utf8.Valid(b)
}

// IsJSON reports whether Bytes are a JSON document.
func (d *Data) IsJSON() bool { return d.Type != Binary && d.Type != String }

// tree returns the parsed JSON document, with numbers as json.Number. For data that is not JSON it returns a string.
func (d *Data) tree() (tree any) {
	switch {
	case d == nil:
	case !d.IsJSON():
		tree = string(d.Bytes)
	default:
		decoder := json.NewDecoder(bytes.NewReader(d.Bytes))
		decoder.UseNumber()
		_ = decoder.Decode(&tree) // Ignore the error, because the document is known to be valid JSON.
	}
	return tree
}

// Marshal encodes v as JSON on one line, without escaping <, > and &. It returns "null" if v cannot be encoded.
func Marshal(v any) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(v) != nil {
		return []byte("null")
	}
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
