package task

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/plan"
)

// Record is what one operator passes to the next. Operators must not modify the objects that it refers to.
type Record struct {
	// Key and Value are nil for null. In the output of a table, a nil Value deletes the key.
	Key, Value any
	// Old is the previous value of the key in a table. It is set only if a later operator needs it.
	Old any
	// Timestamp is in milliseconds since 1970, and is not negative.
	Timestamp int64
	Headers   []kgo.RecordHeader
}

// withValue returns a copy of r with another value and without an old value.
func (r Record) withValue(value any) Record {
	r.Value = value
	r.Old = nil
	return r
}

// Field identifies the key or the value of a topic. A codec for a schema registry derives the subject from it. The
// topic of a store is its changelog.
type Field struct {
	Topic string
	IsKey bool
}

// Codec converts keys or values to bytes and back. It is never called for null. It must be safe for concurrent use.
//
// In Apache Kafka: Serde.
type Codec interface {
	// Format names the encoding in the plan. Stored data stays readable as long as the name stays the same.
	Format() string
	// Encode appends the encoding of value to dst.
	Encode(dst []byte, field Field, value any) ([]byte, error)
	// Decode returns the value that data encodes. The result must not refer to data.
	Decode(field Field, data []byte) (any, error)
}

// ErrUnavailable marks an error that is not caused by the record, such as a schema registry that is down. The error
// policy does not apply to it. The shell aborts the transaction and processes the record again later.
var ErrUnavailable = errors.New("a service is temporarily unavailable")

// ErrNull is returned by the codec of a sink for a value whose encoding is null.
var ErrNull = errors.New("the encoding is null")

// Codecs holds the codecs of a topic or a store.
type Codecs struct{ Key, Value Codec }

func (c Codecs) formats() plan.Formats {
	return plan.Formats{Key: c.Key.Format(), Value: c.Value.Format()}
}

// encode appends the encoding of a value that is not nil to dst. The result is never nil, because nil means null.
func encode(dst []byte, codec Codec, field Field, value any) ([]byte, error) {
	data, err := codec.Encode(dst, field, value)
	if err != nil {
		return nil, fmt.Errorf("encode the %s as %s: %w", field.part(), codec.Format(), err)
	}
	if data == nil {
		data = []byte{}
	}
	return data, nil
}

// decode returns the value that data encodes, or nil if data is nil.
func decode(codec Codec, field Field, data []byte) (any, error) {
	if data == nil {
		return nil, nil
	}
	value, err := codec.Decode(field, data)
	if err != nil {
		return nil, fmt.Errorf("decode the %s as %s: %w", field.part(), codec.Format(), err)
	}
	return value, nil
}

func (f Field) part() string {
	if f.IsKey {
		return "key"
	}
	return "value"
}
