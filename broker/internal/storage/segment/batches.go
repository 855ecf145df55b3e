package segment

import (
	"bytes"
	"errors"
	"io"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// ForEachBatch calls a function for every batch from the batch that contains offset from to the end of the segment,
// until the function returns false. It skips batches older than magic 2. A batch is valid only during the call.
func (s *Segment) ForEachBatch(from kafka.Offset, each func(record.Batch) (more bool, err error)) error {
	size, next := s.tail.load()
	if from >= next || size == 0 {
		return nil
	}
	f, err := s.openLog()
	if err != nil {
		return err
	}
	defer s.dir.handles.unpin(&s.log)
	start, err := s.positionFor(from)
	if err != nil {
		return err
	}
	walk := newBatchReader(f, start, size)
	defer walk.release()
	for {
		h, b, err := walk.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if h.lastOffset < from || h.magic != record.Magic {
			continue
		}
		if more, err := each(record.Batch(b)); err != nil || !more {
			return err
		}
	}
}

// batchReader reads complete batches sequentially through one buffer.
type batchReader struct {
	file     vfs.File
	position int64 // position is the file position of the next batch.
	limit    int64
	buf      *bytes.Buffer
	start    int64 // start is the file position of the buffer's first byte.
}

func newBatchReader(f vfs.File, position, limit int64) batchReader {
	buf := bufferPool.Get().(*bytes.Buffer)
	buf.Reset()
	return batchReader{file: f, position: position, limit: limit, buf: buf, start: position}
}

// next returns the next batch, which is valid until the following call. It returns the same errors as scanner.next.
func (r *batchReader) next() (header, []byte, error) {
	if r.position == r.limit {
		return header{}, nil, io.EOF
	}
	b, err := r.peek(record.HeaderSize)
	if err != nil {
		return header{}, nil, err
	}
	h, err := parseHeader(b, r.position)
	if err == nil && h.end() > r.limit {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return header{}, nil, &CorruptError{File: r.file.Name(), Position: r.position, Err: err}
	}
	if b, err = r.peek(h.size); err != nil {
		return header{}, nil, err
	}
	if len(b) < h.size {
		return header{}, nil, &CorruptError{File: r.file.Name(), Position: r.position, Err: io.ErrUnexpectedEOF}
	}
	r.position = h.end()
	return h, b[:h.size:h.size], nil
}

// seek makes the next batch start at position.
func (r *batchReader) seek(position int64) {
	if position < r.start || position > r.start+int64(r.buf.Len()) {
		r.buf.Reset()
		r.start = position
	}
	r.position = position
}

// readChunkSize is the number of bytes that a batchReader reads at a time.
const readChunkSize = 256 << 10

// peek returns at least n bytes from the current position, or fewer at the end of the file.
func (r *batchReader) peek(n int) ([]byte, error) {
	r.buf.Next(int(r.position - r.start))
	r.start = r.position
	if r.buf.Len() >= n {
		return r.buf.Bytes(), nil
	}
	at := r.start + int64(r.buf.Len())
	want := int(min(int64(max(n-r.buf.Len(), readChunkSize)), r.limit-at))
	if want <= 0 {
		return r.buf.Bytes(), nil
	}
	r.buf.Grow(want)
	free := r.buf.AvailableBuffer()[:want]
	got, err := r.file.ReadAt(free, at)
	if got < want && err != nil && !errors.Is(err, io.EOF) {
		return nil, readError(r.file, err)
	}
	// ReadAt has filled the buffer's spare capacity. Write adds those bytes to the buffer's length, and never fails.
	_, _ = r.buf.Write(free[:got])
	return r.buf.Bytes(), nil
}

func (r *batchReader) release() {
	releaseBuffer(r.buf)
	r.buf = nil
}

func releaseBuffer(buf *bytes.Buffer) {
	if buf.Cap() <= 4*readChunkSize {
		bufferPool.Put(buf)
	}
}
