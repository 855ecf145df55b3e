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
	// Name is the part of the key after the group ID. It is a member ID or a regular expression, depending on the
	// record type.
	Name string
	// Value is nil in a tombstone. It must not be modified after it is written.
	Value Value
}

// Value is the decoded value of a group record. It is implemented by pointers to structs.
type Value interface {
	// Code encodes or decodes the fields, with the tagged fields last.
	Code(c *flex.Codec)
}

// Format describes the encoding of one record type in __consumer_offsets.
type Format struct {
	// Name is Kafka's name for the record type, without the Key or Value suffix.
	Name string
	// KeyHasName indicates that the key includes Record.Name.
	KeyHasName bool
	// New returns an empty record value whose tagged fields are set to their defaults.
	New func() Value
}

// Encode returns the key and value of a record in this format.
func (f Format) Encode(r Record) (key, value []byte) {
	key = kbin.AppendString(kbin.AppendInt16(make([]byte, 0, 6+len(r.Group)+len(r.Name)), int16(r.Type)), r.Group)
	if f.KeyHasName {
		key = kbin.AppendString(key, r.Name)
	}
	if r.Value == nil {
		return key, nil
	}
	c := flex.Encoder(make([]byte, 2, 64))
	r.Value.Code(&c)
	return key, c.Buffer()
}

// Decode parses the output of Encode. It does not retain key or value.
func (f Format) Decode(key, value []byte) (Record, error) {
	k := kbin.Reader{Src: key}
	r := Record{Type: RecordType(k.Int16()), Group: k.String()}
	if f.KeyHasName {
		r.Name = k.String()
	}
	if err := k.Complete(); err != nil {
		return Record{}, fmt.Errorf("key of %s: %w", f.Name, err)
	}
	if value == nil {
		return r, nil
	}
	if len(value) < 2 || binary.BigEndian.Uint16(value) != 0 {
		return Record{}, errors.New("value of " + f.Name +
			" has an unsupported version; this broker supports only version 0")
	}
	c := flex.Decoder(value[2:])
	r.Value = f.New()
	r.Value.Code(&c)
	if c.Err() != nil {
		return Record{}, fmt.Errorf("value of %s: %w", f.Name, c.Err())
	}
	return r, nil
}

// TargetMetadata records the group epoch for which the target assignment was computed.
type TargetMetadata struct {
	AssignmentEpoch int32
	// AssignmentTimestamp is the Unix time in milliseconds at which the assignment was computed. If it is 0, the next
	// assignment need not wait for the assignment interval.
	AssignmentTimestamp int64
}

// Code implements Value.
func (v *TargetMetadata) Code(c *flex.Codec) {
	c.Int32(&v.AssignmentEpoch)
	c.Tags(flex.Tagged(0, v.AssignmentTimestamp != 0, func() { c.Int64(&v.AssignmentTimestamp) }))
}
