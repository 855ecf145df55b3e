package offline

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// windowBytes is the size of the read buffer in bytes.
	windowBytes = 1 << 20
	// maxBatchBytes is the size limit for batches that are loaded into memory and decoded. For a larger batch, only the
	// checksum is verified, in chunks.
	maxBatchBytes = 128 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// window provides buffered random access to a file.
type window struct {
	file  vfs.File
	size  int64
	buf   []byte
	start int64 // start is the file position of buf[0].
	// onRead, if not nil, is called with the number of bytes read, for progress reporting.
	onRead func(n int64)
}

// openWindow opens a file for buffered random-access reads. The caller must close the result.
func openWindow(fsys vfs.FS, path string) (*window, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &window{file: f, size: size}, nil
}

func (w *window) close() { _ = w.file.Close() } // The file was only read, so the error does not matter.

// bytesAt returns n bytes starting at position, or fewer at the end of the file. The slice is valid until the next
// call.
func (w *window) bytesAt(position int64, n int) ([]byte, error) {
	n = int(max(0, min(int64(n), w.size-position)))
	if position >= w.start && position+int64(n) <= w.start+int64(len(w.buf)) {
		return w.buf[position-w.start:][:n], nil
	}
	want := int(min(int64(max(n, windowBytes)), w.size-position))
	isOversized := cap(w.buf) > 4*windowBytes && want <= windowBytes
	if cap(w.buf) < want || isOversized {
		w.buf = make([]byte, max(want, int(min(windowBytes, w.size))))
	}
	w.start = position
	w.buf = w.buf[:want]
	got, err := w.file.ReadAt(w.buf, position)
	w.buf = w.buf[:got]
	if w.onRead != nil {
		w.onRead(int64(got))
	}
	if got < want {
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // A short read means that the file has shrunk since it was opened.
		}
		return nil, fmt.Errorf("read %s at byte %d: %w", w.file.Name(), position+int64(got), err)
	}
	return w.buf[:n], nil
}

// isZeroFrom reports whether all bytes from position to the end of the file are zero.
func (w *window) isZeroFrom(position int64) (bool, error) {
	for position < w.size {
		b, err := w.bytesAt(position, windowBytes)
		if err != nil {
			return false, err
		}
		for _, c := range b {
			if c != 0 {
				return false, nil
			}
		}
		position += int64(len(b))
	}
	return true, nil
}

// batch is a record batch that was read from a file. Its length and magic byte are plausible, but its checksum may be
// wrong.
type batch struct {
	record.Peeked
	position int64
	// header holds the first bytes of the batch, which are the full header for magic 2.
	header []byte
	// data is the entire batch, or nil if the batch is larger than maxBatchBytes. The slice is valid until the next
	// read from the file.
	data []byte
	// stored is the checksum in the batch header, and computed is the checksum of the actual bytes.
	stored, computed uint32
}

func (b *batch) isValid() bool { return b.stored == b.computed }

// end returns the byte position after the batch.
func (b *batch) end() int64 { return b.position + int64(b.Size) }

// v2 returns the header as a record.Batch. It is valid only for magic 2.
func (b *batch) v2() record.Batch { return record.Batch(b.header) }

// walker iterates over the batches of a .log file or metadata snapshot, and skips corrupt ranges.
type walker struct {
	*window
	position int64
	next     kafka.Offset // next is the lowest base offset that the next batch may have.
	report   func(*Finding)
}

// walk calls visit for every batch in the file. It reports bytes that do not form a batch, and continues at the next
// batch with a valid checksum.
func (w *walker) walk(ctx context.Context, visit func(*batch) error) error {
	for w.position < w.size {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, problem, err := w.read()
		if err != nil {
			return err
		}
		if problem != nil {
			if done, err := w.resume(ctx, problem); err != nil || done {
				return err
			}
			continue
		}
		if err := visit(b); err != nil {
			return err
		}
		w.position = b.end()
		w.next = b.Offset + 1
		if b.Magic == record.Magic && b.v2().LastOffsetDelta() >= 0 {
			w.next = b.v2().NextOffset()
		}
	}
	return nil
}

// read returns the batch at the current position, or a finding if no complete batch starts there.
func (w *walker) read() (*batch, *Finding, error) {
	name := w.file.Name()
	head, err := w.bytesAt(w.position, record.HeaderSize)
	if err != nil {
		return nil, nil, err
	}
	p, err := record.Peek(head)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, newFinding(codeBatchTorn, name, "the last %d bytes are an incomplete batch header",
			w.size-w.position).withPosition(w.position), nil
	case err != nil:
		return nil, newFinding(codeBatchFraming, name, "no batch begins here: %s", errorReason(err)).
			withPosition(w.position), nil
	case int64(p.Size) > w.size-w.position:
		return nil, newFinding(codeBatchTorn, name, "a batch of %d bytes is truncated after %d bytes",
			p.Size, w.size-w.position).
			withPosition(w.position).withOffset(int64(p.Offset)), nil
	}
	b := &batch{Peeked: p, position: w.position, header: append([]byte(nil), head[:min(len(head), p.Size)]...)}
	return b, nil, w.checksum(b)
}

// errorReason returns the message of err. For a record.CorruptError it omits the position, which is relative to the
// batch rather than the file.
func errorReason(err error) string {
	if corrupt := (*record.CorruptError)(nil); errors.As(err, &corrupt) {
		return corrupt.Reason
	}
	return err.Error()
}

// These are the byte positions of the checksum and of the first byte that it covers, for magic 2 and for older formats.
const (
	crcAtV2, crcFromV2   = 17, 21
	crcAtOld, crcFromOld = 12, 16
)

// checksum computes the checksum of a batch, and sets b.data if the batch is at most maxBatchBytes long.
func (w *walker) checksum(b *batch) error {
	table := castagnoli
	at := crcAtV2
	from := crcFromV2
	if b.Magic != record.Magic {
		table = crc32.IEEETable
		at = crcAtOld
		from = crcFromOld
	}
	b.stored = binary.BigEndian.Uint32(b.header[at:])
	if b.Size <= maxBatchBytes {
		data, err := w.bytesAt(b.position, b.Size)
		if err != nil {
			return err
		}
		b.data = data
		b.computed = crc32.Checksum(data[from:], table)
		return nil
	}
	for position := b.position + int64(from); position < b.end(); {
		piece, err := w.bytesAt(position, int(min(windowBytes, b.end()-position)))
		if err != nil {
			return err
		}
		b.computed = crc32.Update(b.computed, table, piece)
		position += int64(len(piece))
	}
	return nil
}

// resume reports the corruption at the current position and skips to the next valid batch. done is true if there is no
// such batch.
func (w *walker) resume(ctx context.Context, problem *Finding) (done bool, err error) {
	zeros, err := w.isZeroFrom(w.position)
	if err != nil {
		return true, err
	}
	if zeros {
		w.report(newFinding(codeZeros, w.file.Name(), "the last %d bytes are zero", w.size-w.position).
			withPosition(w.position))
		return true, nil
	}
	w.report(problem)
	position, ok, err := w.search(ctx)
	if err != nil || !ok {
		return true, err
	}
	head, err := w.bytesAt(position, record.HeaderSize)
	if err != nil {
		return true, err
	}
	w.report(newFinding(codeLost, w.file.Name(),
		"%d bytes are unreadable; the next batch is at byte %d and begins with offset %d",
		position-w.position, position, record.Batch(head).BaseOffset()).withPosition(w.position).
		withOffset(int64(w.next)))
	w.position = position
	return false, nil
}

// search returns the position of the next batch with a valid checksum and a plausible offset.
func (w *walker) search(ctx context.Context) (position int64, ok bool, err error) {
	return segment.SearchBatch(ctx, w.file, w.position+1, w.size, w.next)
}
