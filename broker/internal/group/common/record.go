package common

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/broker/internal/base/flex"
)

// RecordType is the first two bytes of a key in __consumer_offsets.
type RecordType int16

// Record is one record of a group.
//
//	key:   type int16 | group string | name string, for types that have one
//	value: version int16 = 0 | flexible fields
type Record struct {
	Type  RecordType
	Group string
	// Name is the member id, or the regular expression.
	Name string
	// Value is nil in a tombstone. Nobody changes it once it is written.
	Value Value
}

// Value is a pointer to the fields of a record.
type Value interface {
	// Code walks the fields, with the tagged ones at the end.
	Code(c *flex.Codec)
}

// Format is how the records of one type look.
type Format struct {
	// Name is Kafka's, without Key or Value at the end.
	Name string
	// Named says that the key has a Record.Name.
	Named bool
	// New returns a value with the defaults of its tagged fields.
	New func() Value
}

// Encode gives key and value of a record in this format.
func (f Format) Encode(r Record) (key, value []byte) {
	key = kbin.AppendString(kbin.AppendInt16(make([]byte, 0, 6+len(r.Group)+len(r.Name)), int16(r.Type)), r.Group)
	if f.Named {
		key = kbin.AppendString(key, r.Name)
	}
	if r.Value == nil {
		return key, nil
	}
	c := flex.Encoder(make([]byte, 2, 64))
	r.Value.Code(&c)
	return key, c.Buffer()
}

// Decode reads what Encode gives, and keeps none of the bytes.
func (f Format) Decode(key, value []byte) (Record, error) {
	k := kbin.Reader{Src: key}
	r := Record{Type: RecordType(k.Int16()), Group: k.String()}
	if f.Named {
		r.Name = k.String()
	}
	if err := k.Complete(); err != nil {
		return Record{}, fmt.Errorf("key of %s: %w", f.Name, err)
	}
	if value == nil {
		return r, nil
	}
	if len(value) < 2 || binary.BigEndian.Uint16(value) != 0 {
		return Record{}, errors.New("value of " + f.Name + " is not of version 0, the only one that this broker knows")
	}
	c := flex.Decoder(value[2:])
	r.Value = f.New()
	if r.Value.Code(&c); c.Err() != nil {
		return Record{}, fmt.Errorf("value of %s: %w", f.Name, c.Err())
	}
	return r, nil
}

// TargetMetadata says which group epoch the target assignment is for.
type TargetMetadata struct {
	AssignmentEpoch int32
	// AssignmentTimestamp is when it was computed, in milliseconds; after 0 the next need not wait.
	AssignmentTimestamp int64
}

// Code is Value's.
func (v *TargetMetadata) Code(c *flex.Codec) {
	c.Int32(&v.AssignmentEpoch)
	c.Tags(flex.Tagged(0, v.AssignmentTimestamp != 0, func() { c.Int64(&v.AssignmentTimestamp) }))
}
