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

// Data is a key or value that is not null, as it is shown.
type Data struct {
	Type Type
	// Bytes are JSON, but for Binary and String. They may alias the record.
	Bytes []byte
	// Size is that in the record, in bytes.
	Size int
	// Schema is set if the type has one.
	Schema schema.ID
	// Masked says that something is hidden.
	Masked bool
	// Problem says why what looks as if it had a schema is not decoded.
	Problem string
}

// Record is one as it is shown. Its Key, Value and Headers hide the original ones.
type Record struct {
	*kgo.Record
	Key, Value *Data
	Headers    []kgo.RecordHeader
	// HeadersMasked says that a header is not what the record has.
	HeadersMasked bool
}

// View shows the records of a topic to one user.
type View struct {
	Schemas *Schemas
	Mask    Mask
	// Raw leaves keys and values Binary, unless something in them is masked.
	Raw bool
	// TaggedUnions has Avro name the branch of each union, as its specification wants. Where fields
	// are masked it does not: the names would be in the way of their paths.
	TaggedUnions bool
}

// Show decodes and masks a record. Each key and value is taken for what it looks like: something
// with a schema, a JSON object or array, text, or else bytes.
func (v *View) Show(r *kgo.Record) Record {
	headers := v.Mask.headers(r.Headers)
	masked := !slices.EqualFunc(headers, r.Headers, func(a, b kgo.RecordHeader) bool { return bytes.Equal(a.Value, b.Value) })
	return Record{r, v.part(r, "key", r.Key, schema.KeyIDHeader), v.part(r, "value", r.Value, schema.ValueIDHeader), headers, masked}
}

func (v *View) part(r *kgo.Record, name string, b []byte, idHeader string) *Data {
	if b == nil {
		return nil
	}
	raw, paths := Data{Type: Binary, Bytes: b, Size: len(b)}, v.Mask[name]
	if v.Raw && paths == nil {
		return &raw
	}
	d, framed := raw, b
	for _, h := range slices.Backward(r.Headers) { // The last one counts, as for deserializers and the broker's check.
		if h.Key == idHeader && h.Value != nil && len(b) <= maxDecoded {
			framed = slices.Concat(h.Value, b)
			break
		}
	}
	var s *Schema
	id, payload, ok := schema.ReadID(framed)
	if ok && id != (schema.ID{}) {
		var err error
		if s, err = v.decode(&d, id, r.Topic+"-"+name, payload, paths != nil); errors.Is(err, errAmbiguous) {
			d.hide()
			d.Problem = fmt.Sprintf("It is hidden because of its schema ID %v: %v", id, err)
			return &d
		} else if err != nil {
			d.Problem = fmt.Sprintf("It begins as if it had the schema %v, but: %v", id, err)
		}
	} else if IsText(b) {
		d.Type = String
		if text := bytes.TrimSpace(b); len(b) <= maxDecoded && len(text) > 0 && (text[0] == '{' || text[0] == '[') && json.Valid(b) {
			d.Type = JSON
		}
	}
	if paths != nil {
		d.mask(paths, s.fieldAliases())
	}
	if !v.Raw || d.Masked {
		return &d
	}
	// The raw bytes would contain fields that the mask has not seen.
	if d.Type == Protobuf && s.hasUndeclaredFields(payload) {
		d.Masked = true
		return &d
	}
	return &raw
}

// errAmbiguous is the error of masked data whose field names are not certain. A record does not say in which context
// its schema ID was assigned. A user who may register schemas can obtain any ID in a new context, for a schema with
// field names that no mask matches.
var errAmbiguous = errors.New("fields are masked, and the ID may mean a different schema in another context")

// decode stores the payload in d as JSON, and returns its schema. It leaves d unchanged if it fails.
func (v *View) decode(d *Data, id schema.ID, subject string, payload []byte, masked bool) (*Schema, error) {
	if len(payload) > maxDecoded {
		return nil, fmt.Errorf("more than %d MiB are not decoded", maxDecoded>>20)
	}
	if v.Schemas == nil {
		return nil, errors.New("there is no registry to ask")
	}
	s, err := v.Schemas.ByID(id, subject)
	if err != nil {
		return nil, err
	}
	if masked && !v.Schemas.isUnique(id, s) {
		return nil, errAmbiguous
	}
	document, err := s.decode(payload, v.TaggedUnions && !masked)
	if err != nil {
		return nil, err
	}
	d.Type, d.Bytes, d.Schema = s.Type(), document, id
	return s, nil
}

// IsText tells UTF-8 without control characters other than tabs and ends of lines.
func IsText(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c < ' ' && c != '\t' && c != '\n' && c != '\r' }) && utf8.Valid(b)
}

// IsJSON reports whether Bytes are a JSON document.
func (d *Data) IsJSON() bool { return d.Type != Binary && d.Type != String }

// tree returns the document with its numbers as json.Number, or else the bytes as a string.
func (d *Data) tree() (tree any) {
	switch {
	case d == nil:
	case !d.IsJSON():
		tree = string(d.Bytes)
	default:
		decoder := json.NewDecoder(bytes.NewReader(d.Bytes))
		decoder.UseNumber()
		_ = decoder.Decode(&tree) // It is valid.
	}
	return tree
}

// Marshal returns a value that has a form in JSON on one line, with <, > and & as they are.
func Marshal(v any) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(v) != nil {
		return []byte("null")
	}
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
