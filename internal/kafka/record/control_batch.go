package record

import (
	"bytes"
	"fmt"

	"moldau.dev/moldau/internal/kafka"
)

// ControlRecord is one record of a control batch.
type ControlRecord struct {
	Type  ControlType
	Value []byte // Value is the encoded value. Decode it with the parser for Type, such as ParseVoters.
}

// NewControlBatch builds a control batch of the metadata log.
func NewControlBatch(base kafka.Offset, epoch kafka.LeaderEpoch, timestampMs int64, records ...ControlRecord) Batch {
	o := NewOptions(base)
	o.LeaderEpoch, o.Control = epoch, true
	b := NewBuilder(o)
	for _, r := range records {
		b.Append(timestampMs, r.Type.Key(), r.Value)
	}
	return b.Build()
}

// ControlRecords returns the records of a control batch. Control batches are normally uncompressed, so it returns an
// error if the records decompress to more than the size of the batch.
func (b Batch) ControlRecords() ([]ControlRecord, error) {
	var all []ControlRecord
	for r, err := range b.Records(len(b)) {
		if err != nil {
			return nil, err
		}
		t, err := ParseControlKey(r.Key)
		if err != nil {
			return nil, fmt.Errorf("control record at offset %d: %w", b.Offset(&r), err)
		}
		all = append(all, ControlRecord{Type: t, Value: bytes.Clone(r.Value)})
	}
	return all, nil
}
