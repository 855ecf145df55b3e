package metadata

import (
	"fmt"
	"iter"

	"moldau.dev/moldau/internal/kafka/record"
)

// maxBatchBytes bounds a batch that is read: records that barely fit, plus headers,
// by any software.
const maxBatchBytes = 64 << 20

// Records yields the metadata records of a batch that is no control batch. The first
// error ends it.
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
