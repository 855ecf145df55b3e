package record

import (
	"errors"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// zstdMinVersion is the first version of the Produce API that allows zstd.
const zstdMinVersion = 7

// ReadProduce returns the single batch that a partition's records in a Produce request must contain. It does not verify
// the checksum or the records; see Validation. Its errors carry one of these protocol errors:
//
//   - INVALID_RECORD for no batch, several batches, a truncated batch or an old message format
//   - CORRUPT_MESSAGE for an invalid length or magic byte
//   - UNSUPPORTED_COMPRESSION_TYPE for zstd before request version 7
func ReadProduce(records []byte, version int16) (Batch, error) {
	if len(records) == 0 {
		return nil, kafka.Errorf(kerr.InvalidRecord,
			"Produce requests with version %d must have at least one record batch per partition", version)
	}
	p, err := Peek(records)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF) || (err == nil && p.Size > len(records)):
		// Reject a truncated batch with INVALID_RECORD. CORRUPT_MESSAGE is retriable, so the client would resend the
		// same batch.
		return nil, kafka.Errorf(kerr.InvalidRecord, "The record batch is cut off after %d bytes", len(records))
	case err != nil:
		return nil, kafka.Errorf(kerr.CorruptMessage, "%v", err)
	case p.Magic != Magic:
		return nil, kafka.Errorf(kerr.InvalidRecord,
			"Produce requests with version %d are only allowed to contain record batches with magic version 2", version)
	}
	b := Batch(records[:p.Size:p.Size])
	if b.Codec() == compress.Zstd && version < zstdMinVersion {
		return nil, kafka.Errorf(kerr.UnsupportedCompressionType,
			"Produce requests with version %d are not allowed to use ZStandard compression", version)
	}
	if p.Size < len(records) {
		// Differs from Kafka: trailing bytes after the batch of a Produce request are an error. Kafka silently drops
		// them, unless they form another complete batch.
		return nil, kafka.Errorf(kerr.InvalidRecord,
			"Produce requests with version %d are only allowed to contain exactly one record batch per partition",
			version)
	}
	return b, nil
}
