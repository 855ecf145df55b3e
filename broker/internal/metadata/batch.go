package metadata

import (
	"fmt"
	"iter"

	"moldau.dev/moldau/internal/kafka/record"
)

// maxBatchBytes limits the size of a batch that is decoded. It leaves room for the largest batches that any controller
// implementation writes, including their headers.
const maxBatchBytes = 64 << 20

// Records yields the metadata records of a batch, which must not be a control batch. It stops after the first error.
func Records(b record.Batch) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for r, err := range b.Records(maxBatchBytes) {
			var decoded Record
			if err == nil {
				decoded, err = Decode(r.Value)
			}
			if err != nil {
				yield(nil, fmt.Errorf("record at offset %d: %w", b.Offset(&r), err))
				return
			}
			if !yield(decoded, nil) {
				return
			}
		}
	}
}

// ReplayBatch replays the records of a batch, which must not be a control batch. It allocates less than calling Replay
// for each result of Records. It returns an error if a record cannot be decoded or replayed.
func (d *Delta) ReplayBatch(b record.Batch) error {
	// Replay keeps no reference to a PartitionChangeRecord, so one value serves the whole batch.
	c := &codec{reusedChange: new(PartitionChangeRecord)}
	for r, err := range b.Records(maxBatchBytes) {
		var decoded Record
		if err == nil {
			decoded, err = c.decode(r.Value)
		}
		if err == nil {
			err = d.Replay(decoded)
		}
		if err != nil {
			return fmt.Errorf("record at offset %d: %w", b.Offset(&r), err)
		}
	}
	return nil
}
