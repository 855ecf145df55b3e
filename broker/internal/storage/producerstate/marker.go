package producerstate

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxMarkerBytes limits the decompressed size of a control batch.
const maxMarkerBytes = 64 << 10

// marker is the commit or abort marker in a control batch.
type marker struct {
	record.EndTxnMarker
	// timestamp is the time of the marker in Unix milliseconds.
	timestamp int64
}

// readMarker parses the first record of a control batch. It returns false and no error for an empty batch, which
// compaction leaves after removing a marker.
func readMarker(b record.Batch) (mk marker, found bool, err error) {
	for r, err := range b.Records(maxMarkerBytes) {
		if err == nil {
			mk.EndTxnMarker, err = record.ParseEndTxnMarker(r.Key, r.Value)
		}
		if err != nil {
			return marker{}, false, kafka.Errorf(kerr.InvalidRecord, "Malformed end transaction marker: %v", err)
		}
		mk.timestamp = b.Timestamp(&r)
		return mk, true, nil
	}
	return marker{}, false, nil
}
