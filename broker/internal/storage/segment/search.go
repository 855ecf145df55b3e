package segment

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"math"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// SearchBatch returns the position of the first batch of magic 2 in the byte range [position, size) of a damaged file
// that has a valid checksum and a base offset of at least next. To bound its running time, it stops after it has
// computed the checksums of too many bytes without success.
func SearchBatch(
	ctx context.Context, f io.ReaderAt, position, size int64, next kafka.Offset,
) (found int64, ok bool, err error) {
	budget := 4*(size-position) + 64*readChunkSize
	buf := make([]byte, readChunkSize)
	for position+record.HeaderSize <= size {
		if err := ctx.Err(); err != nil {
			return 0, false, err
		}
		n, err := f.ReadAt(buf[:min(int64(len(buf)), size-position)], position)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, false, err
		}
		if n < record.HeaderSize {
			break
		}
		for rest := buf[:n]; len(rest) >= record.HeaderSize; rest, position = rest[1:], position+1 {
			b := record.Batch(rest[:record.HeaderSize])
			if !isPlausibleHeader(b, size-position, next) {
				continue
			}
			budget -= int64(b.Size())
			if budget < 0 {
				return 0, false, nil
			}
			if valid, err := hasValidChecksumAt(f, position, b); err != nil || valid {
				return position, valid, err
			}
		}
	}
	return 0, false, nil
}

// isPlausibleHeader reports whether b could be the header of a batch of at most maxSize bytes that follows offset next.
func isPlausibleHeader(b record.Batch, maxSize int64, next kafka.Offset) bool {
	return b.Magic() == record.Magic && b.Size() >= record.HeaderSize && int64(b.Size()) <= maxSize &&
		b.BaseOffset() >= next && b.BaseOffset()-next <= math.MaxInt32 && b.LastOffsetDelta() >= 0
}

// hasValidChecksumAt reports whether the batch at position has the checksum in its header. It does not load the whole
// batch, because the length in the header may be damaged.
func hasValidChecksumAt(f io.ReaderAt, position int64, header record.Batch) (bool, error) {
	const checksumFrom = 21 // The checksum covers the bytes from the attributes to the end of the batch.
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	_, err := io.Copy(sum, io.NewSectionReader(f, position+checksumFrom, int64(header.Size()-checksumFrom)))
	return err == nil && sum.Sum32() == header.CRC(), err
}
