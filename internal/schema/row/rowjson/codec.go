// Package rowjson decodes JSON to rows.
//
// JSON values describe themselves, so [NewCodec] needs only a row type. [TypeOf] derives that type from a JSON Schema.
// Values have these JSON forms:
//
//	Row               JSON
//	boolean           true or false
//	integers          a number, or a string with a number
//	decimal           as for integers
//	float32, float64  a number, or one of the strings "NaN", "Infinity" and "-Infinity"
//	string, enum      a string
//	json              the document itself
//	bytes, fixed      a string in standard Base64
//	uuid              "123e4567-e89b-12d3-a456-426614174000"
//	date              "2006-01-02"
//	time              "15:04:05.999999999"
//	timestamp         "2006-01-02T15:04:05.999999999"
//	timestamptz       "2006-01-02T15:04:05.999999999Z" (RFC 3339), with any offset
//	struct, list      an object, an array
//	map               an object, in which boolean and integer keys are quoted
//
// A UUID may lack its hyphens. A timestamp may have a space instead of the T, and a leap second becomes the next
// second. The offset of a timestamptz may also have the form +0100 or +01, and defaults to UTC.
//
// Dates and timestamps must be in the years 0 to 9999. When an object is decoded as a struct, unknown members are
// ignored. A missing member becomes the default of its field, or else null.
//
// The codec checks values only against the row type. Use schema.Schema.Validate to check the other constraints of a
// JSON Schema, such as patterns and minimums.
package rowjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"unicode/utf8"

	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// Codec decodes JSON to the values of one row type. It is safe for concurrent use.
type Codec struct {
	typ *row.Type
	// indexes maps the names of fields or enum symbols to their positions, for each struct and enum in typ.
	indexes map[*row.Type]map[string]int
	// defaultSizes holds the approximate memory of each default in bytes.
	defaultSizes map[*row.Field]int
}

// NewCodec returns the codec for a type. It returns an error if the type does not pass row.Type.Check.
func NewCodec(t *row.Type) (*Codec, error) {
	if err := t.Check(); err != nil {
		return nil, err
	}
	c := newCodec(t)
	c.index(t)
	return c, nil
}

func newCodec(t *row.Type) *Codec {
	return &Codec{typ: t, indexes: map[*row.Type]map[string]int{}, defaultSizes: map[*row.Field]int{}}
}

// index builds the maps from field names and enum symbols to their positions, for t and its nested types.
func (c *Codec) index(t *row.Type) {
	if c.indexes[t] != nil {
		return
	}
	positions := map[string]int{}
	c.indexes[t] = positions
	switch t.Kind {
	case row.List, row.Map:
		c.index(t.Elem)
	case row.Enum:
		for i, symbol := range t.Symbols {
			positions[symbol] = i
		}
	case row.Struct:
		for i, f := range t.Fields {
			positions[f.Name] = i
			c.defaultSizes[&t.Fields[i]] = sizeOf(f.Default)
			c.index(f.Type)
		}
	}
}

// sizeOf returns the approximate memory size of a value in bytes. Data that is referenced several times is counted each
// time.
func sizeOf(value any) int {
	size := codec.ValueOverhead
	switch value := value.(type) {
	case string:
		size += len(value)
	case []byte:
		size += len(value)
	case []any:
		for _, element := range value {
			size += sizeOf(element)
		}
	case []row.Entry:
		for _, e := range value {
			size += sizeOf(e.Key) + sizeOf(e.Value)
		}
	}
	return size
}

// Type returns the type of the values that the codec decodes.
func (c *Codec) Type() *row.Type { return c.typ }

// Decode converts one JSON document to a valid value of c.Type.
func (c *Codec) Decode(document []byte) (any, error) {
	return c.decode(c.typ, document, new(codec.Budget))
}

func (c *Codec) decode(t *row.Type, document []byte, budget *codec.Budget) (any, error) {
	switch {
	case len(document) > row.MaxValueSize:
		return nil, row.ErrValueTooLarge
	case !utf8.Valid(document):
		return nil, errors.New("the JSON document is not valid UTF-8")
	case !json.Valid(document):
		// Unmarshal fails with a description of the syntax error before it decodes anything.
		return nil, json.Unmarshal(document, new(any))
	}
	d := decoder{codec: c, in: json.NewDecoder(bytes.NewReader(document)), budget: budget}
	d.in.UseNumber()
	value, err := d.decode(t)
	if err != nil {
		return nil, err
	}
	return value, nil
}
