package record

import (
	"bytes"
	"slices"
)

// Record is one record of a batch. Its offset and timestamp are relative to the batch. Use Batch.Offset and
// Batch.Timestamp for the absolute values.
type Record struct {
	// Attributes is unused, because the record format defines no attribute bits.
	Attributes int8
	// TimestampDelta is relative to the batch's base timestamp, in milliseconds.
	TimestampDelta int64
	// OffsetDelta is relative to the batch's base offset.
	OffsetDelta int32
	// Key and Value are nil for null, which is distinct from an empty slice.
	Key, Value []byte
	// Headers are in their original order and may have duplicate keys.
	Headers []Header
}

// Header is one header of a record.
type Header struct {
	Key string
	// Value is nil if the header's value is null.
	Value []byte
}

// Clone returns a deep copy of the record.
func (r Record) Clone() Record {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	r.Headers = slices.Clone(r.Headers)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	return r
}
