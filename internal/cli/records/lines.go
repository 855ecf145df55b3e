package records

import (
	"bytes"
	"errors"
	"io"
)

// chunkSize is the size in bytes of the buffers into which the input is read.
const chunkSize = 256 << 10

// errRecordTooLong indicates that an input record exceeds maxRecordSize.
var errRecordTooLong = errors.New("the record is longer than 100 MiB; is the delimiter (-d) right?")

// splitter splits a stream at a delimiter. The slices that it returns point into its read buffer, but stay valid
// because it never overwrites them.
type splitter struct {
	r         io.Reader
	delimiter []byte

	// buf is the current chunk. buf[start:end] has been read but not yet returned, and no delimiter begins in
	// buf[start:searched].
	buf                  []byte
	start, searched, end int
	err                  error
}

func newSplitter(r io.Reader, delimiter []byte) *splitter {
	return &splitter{r: r, delimiter: delimiter}
}

// next returns the input up to the next delimiter, without the delimiter. Non-empty input after the last delimiter is
// returned too. more reports whether the next call can return without blocking.
func (s *splitter) next() (piece []byte, more bool, err error) {
	for {
		if i := bytes.Index(s.buf[s.searched:s.end], s.delimiter); i >= 0 {
			piece = s.buf[s.start : s.searched+i : s.searched+i]
			s.start = s.searched + i + len(s.delimiter)
			s.searched = s.start
			return piece, bytes.Contains(s.buf[s.start:s.end], s.delimiter), nil
		}
		s.searched = max(s.start, s.end-len(s.delimiter)+1)
		if s.err != nil {
			if s.start == s.end {
				return nil, false, s.err
			}
			piece = s.buf[s.start:s.end:s.end]
			if !errors.Is(s.err, io.EOF) {
				return nil, false, s.err
			}
			s.start, s.searched = s.end, s.end
			return piece, false, nil
		}
		if s.end-s.start > maxRecordSize {
			return nil, false, errRecordTooLong
		}
		s.fill()
	}
}

// fill calls Read once to add input to the buffer. It first allocates a new buffer if the current one is full.
func (s *splitter) fill() {
	if s.end == len(s.buf) {
		pending := s.buf[s.start:s.end]
		// Double the buffer for a long line, so that the total copying time stays linear.
		size := chunkSize
		if len(pending) >= chunkSize/2 {
			size = 2 * len(pending)
		}
		buf := make([]byte, max(size, chunkSize))
		copy(buf, pending)
		s.searched -= s.start
		s.buf = buf
		s.start = 0
		s.end = len(pending)
	}
	n, err := s.r.Read(s.buf[s.end:])
	s.end += n
	s.err = err
}
