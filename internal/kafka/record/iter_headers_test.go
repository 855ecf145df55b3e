package record

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka/compress"
)

func TestRecordsRejectsTooManyHeaders(t *testing.T) {
	b := NewBuilder(NewOptions(0))
	b.Append(0, nil, nil, make([]Header, 1<<20+1)...)
	for r, err := range b.Build().Records(DefaultMaxDecompressed) {
		if !errors.Is(err, compress.ErrTooLarge) {
			t.Errorf("%d headers, %v", len(r.Headers), err)
		}
	}
}

// Validate must reject a record with more headers than the record iterator decodes. Otherwise the log cleaner could not
// read the record, and the partition could never be compacted.
func TestValidateRejectsTooManyHeaders(t *testing.T) {
	o := NewOptions(0)
	o.Codec = compress.Snappy
	b := NewBuilder(o)
	b.Append(testNow, []byte("k"), nil, make([]Header, 1<<20+1)...)
	if _, err := validation().Validate(b.Build()); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("%v, want INVALID_RECORD", err)
	}
}
