package record

import (
	"errors"
	"fmt"
	"io"
	"iter"

	"moldau.dev/moldau/internal/kafka/compress"
)

// Batches returns an iterator over the batches in b, as parsed by Read. Iteration stops after the first error. A
// truncated batch at the end of b yields io.ErrUnexpectedEOF.
func Batches(b []byte) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		for {
			batch, rest, err := Read(b)
			if errors.Is(err, io.EOF) {
				return
			}
			if !yield(batch, err) || err != nil {
				return
			}
			b = rest
		}
	}
}

// maxHeaders limits the number of headers in a decoded record, because a header that takes 2 bytes in a batch takes 40
// bytes in memory.
const maxHeaders = 1 << 20

// Records returns an iterator over the records of the batch, and decompresses them if necessary. Iteration stops after
// the first error, which is yielded with a zero Record. The error is a *CorruptError for a malformed record. It wraps
// compress.ErrTooLarge if the records exceed maxDecompressed bytes or a record has more than 2²⁰ headers.
//
// A record's key, value and headers are valid only during one iteration, so use Record.Clone to retain them. In an
// uncompressed batch, the key and value alias the batch. The caller may break out of the loop at any time.
func (b Batch) Records(maxDecompressed int) iter.Seq2[Record, error] {
	return b.records(Batch.decompress, maxDecompressed, maxHeaders)
}

// RecordsThrottled is like Records, but first acquires the semaphore that limits the memory used for decompression. Use
// it for work that clients can trigger with unlimited concurrency. The loop body must not block, because it holds the
// semaphore.
func (b Batch) RecordsThrottled(maxDecompressed int) iter.Seq2[Record, error] {
	return b.records(Batch.decompressThrottled, maxDecompressed, maxHeaders)
}

// RecordsLimited is like RecordsThrottled, but has its own limit for the headers of a record.
func (b Batch) RecordsLimited(maxDecompressed, headerLimit int) iter.Seq2[Record, error] {
	return b.records(Batch.decompressThrottled, maxDecompressed, headerLimit)
}

func (b Batch) records(
	decompress func(Batch, int) ([]byte, *scratch, error), maxDecompressed, headerLimit int,
) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		payload, scratch, err := decompress(b, maxDecompressed)
		defer scratch.release()
		if err != nil {
			yield(Record{}, err)
			return
		}
		var (
			f       frame
			headers []Header
			at      int
		)
		for range b.Count() {
			if reason := f.scan(payload, at); reason != "" {
				yield(Record{}, corruptf(int64(HeaderSize+at), "%s", reason))
				return
			}
			if int(f.headers) > headerLimit {
				yield(Record{}, fmt.Errorf("a record with %d headers: %w", f.headers, compress.ErrTooLarge))
				return
			}
			r := f.record(payload, headers)
			if r.Headers != nil {
				headers = r.Headers
			}
			if !yield(r, nil) {
				return
			}
			at = f.end
		}
		if b.Count() < 0 {
			yield(Record{}, corruptf(offCount, "negative record count %d", b.Count()))
		} else if at != len(payload) && b.Count() > 0 {
			yield(Record{}, corruptf(int64(HeaderSize+at), reasonTrailing))
		}
	}
}
