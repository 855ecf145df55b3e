package record

import (
	"errors"
	"fmt"
	"io"
	"iter"

	"moldau.dev/moldau/internal/kafka/compress"
)

// Batches iterates over the batches of b, as Read cuts them off. A batch that
// is cut off at the end of b ends the iteration with io.ErrUnexpectedEOF; the
// first error ends it.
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

// maxHeaders bounds those of a record that is decoded: two bytes of a batch make one of forty.
const maxHeaders = 1 << 20

// Records iterates over the records of the batch, decompressing them if need
// be to no more than maxDecompressed bytes (compress.ErrTooLarge beyond, and for
// a record with more than 2²⁰ headers). The
// first error ends the iteration and comes with a zero Record; a malformed
// record is a *CorruptError.
//
// The memory of key, value and headers is valid within the step only: keep
// Record.Clone. Of an uncompressed batch, key and value (not the slice of
// headers) alias the batch's own memory. Breaking out of the loop is fine.
func (b Batch) Records(maxDecompressed int) iter.Seq2[Record, error] {
	return b.records(Batch.unpack, maxDecompressed)
}

// RecordsInTurn is Records for work of which clients can cause any amount at a time. It waits at the
// gate that bounds the memory of decompressed batches, so the body of the loop must not wait.
func (b Batch) RecordsInTurn(maxDecompressed int) iter.Seq2[Record, error] {
	return b.records(Batch.unpackGated, maxDecompressed)
}

func (b Batch) records(unpack func(Batch, int) ([]byte, *scratch, error), maxDecompressed int) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		payload, scratch, err := unpack(b, maxDecompressed)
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
			if f.headers > maxHeaders {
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
