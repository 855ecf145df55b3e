package network

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// sendfileMin is the smallest file range for which the server uses sendfile instead of copying the data into the
	// write buffer. On loopback, both cost the same at 64 KiB, and sendfile takes 60% of the CPU time at 128 KiB.
	sendfileMin = 64 << 10
	// stageMax limits how many response bytes are buffered before they are written. A slow client must accept a write
	// of up to this size within connections.max.idle.ms.
	stageMax = 256 << 10
	// maxPooledStage is the size in bytes of the largest write buffer that is kept for reuse.
	maxPooledStage = 1 << 20
)

// sender writes the responses of consecutive requests to a connection. It copies small parts into a write buffer and
// sends them together, and it sends large parts directly. If the write would block, the sender keeps its position and
// resumes later. Senders are pooled.
type sender struct {
	requests *Request
	started  time.Time
	stage    []byte
	// staged holds the buffered response bytes that have not been sent yet. direct is a large part of a response that
	// is sent after them without being copied.
	staged, direct Part
	// request and part identify the next response data to copy into the write buffer. part is an index into the
	// response's Parts, or the constant beforeParts if the response header is next.
	request *Request
	part    int
	// pieces produces the rest of a large response, which is encoded incrementally while it is sent. It is nil if no
	// such response is being sent.
	pieces interface {
		Append(b []byte) (_ []byte, more bool)
	}
	// sent counts the bytes of the current call of send.
	sent int64
}

const beforeParts = -1

type senderPool struct{ pool sync.Pool }

func (p *senderPool) get(requests *Request, now time.Time) *sender {
	s, ok := p.pool.Get().(*sender)
	if !ok {
		s = &sender{stage: make([]byte, 0, 4<<10)}
	}
	s.requests = requests
	s.started = now
	s.request = requests
	s.part = beforeParts
	return s
}

func (p *senderPool) put(s *sender) {
	if cap(s.stage) > maxPooledStage {
		s.stage = make([]byte, 0, 4<<10)
	}
	*s = sender{stage: s.stage[:0]}
	p.pool.Put(s)
}

// send writes the remaining data. It returns errWouldBlock if the connection cannot accept all of it yet.
func (s *sender) send(c *Conn) (err error) {
	s.sent = 0
	for err == nil {
		switch {
		case s.sent >= backgroundChunk && c.sendsInChunks():
			c.wake() // The connection continues in a later time slice.
			return errWouldBlock
		case s.staged.size() > 0:
			err = s.sendPart(c, &s.staged, s.direct.size() > 0)
		case s.direct.copied && s.direct.size() > 0:
			err = s.copyDirect(c)
		case s.direct.size() > 0:
			err = s.sendPart(c, &s.direct, false)
		case s.request != nil:
			err = s.fill(c)
		default:
			return nil
		}
	}
	return err
}

func (s *sender) sendPart(c *Conn, p *Part, more bool) error {
	before := p.size()
	err := c.link.send(p, more)
	if p.size() < before {
		s.sent += before - p.size()
		c.markActive(c.server.now()) // Record the progress so that the connection does not count as idle.
	}
	if err == errCopyRequired { //nolint:errorlint // Links never wrap this error.
		p.copied = true
		err = nil
	}
	return err
}

// fill copies response data into the write buffer until the buffer is full or the next part is large enough to be sent
// without copying.
func (s *sender) fill(c *Conn) error {
	s.stage = s.stage[:0]
	for s.request != nil && s.direct.size() == 0 && len(s.stage) < stageMax {
		r := s.request
		switch {
		case s.pieces != nil:
			var more bool
			s.stage, more = s.pieces.Append(s.stage)
			if !more {
				s.pieces = nil
			}
		case r.hasResponse && s.part == beforeParts:
			if err := s.stageHeader(r); err != nil {
				return err
			}
		case r.hasResponse && s.part < len(r.response.Parts):
			if err := s.addPart(c, &r.response.Parts[s.part]); err != nil {
				return err
			}
			s.part++
		default:
			s.request = r.next
			s.part = beforeParts
		}
	}
	s.staged.Bytes = s.stage
	return nil
}

// stageHeader copies the header of a response into the write buffer. If the response has a small Message as its body,
// it encodes the whole response there.
func (s *sender) stageHeader(r *Request) error {
	s.part = 0
	var size int64
	if m := r.response.Message; m != nil {
		pieces, err := protocol.NewPieces(m)
		if err != nil {
			return &encodeError{err}
		}
		if pieces == nil {
			stage := protocol.AppendResponse(s.stage, r.Header.CorrelationID, m)
			if stage == nil {
				return &encodeError{protocol.ErrStringTooLong}
			}
			r.responseBytes = int64(len(stage) - len(s.stage))
			s.stage = stage
			return nil
		}
		s.pieces = pieces
		size = int64(pieces.Size())
	}
	for i := range r.response.Parts {
		size += r.response.Parts[i].size()
	}
	if r.raw {
		s.stage = binary.BigEndian.AppendUint32(s.stage, uint32(size))
		r.responseBytes = size + 4
		return nil
	}
	s.stage = protocol.AppendResponseHeader(s.stage, r.Header, int(size))
	r.responseBytes = size + protocol.MaxResponseHeaderSize
	return nil
}

// addPart copies a small part of a response into the write buffer. A large part is instead marked to be sent directly,
// without copying.
func (s *sender) addPart(c *Conn, p *Part) error {
	switch {
	case p.size() >= sendfileMin:
		s.direct = *p
		return nil
	case p.File != nil:
		return s.copyFile(c, p.File, p.Position, int(p.Size))
	}
	s.stage = append(s.stage, p.Bytes...)
	return nil
}

// copyDirect reads the next chunk of a large file range into the write buffer. It is used if the connection cannot use
// sendfile.
func (s *sender) copyDirect(c *Conn) error {
	p := &s.direct
	n := min(p.Size, stageMax)
	s.stage = s.stage[:0]
	err := s.copyFile(c, p.File, p.Position, int(n))
	p.Position += n
	p.Size -= n
	s.staged.Bytes = s.stage
	return err
}

// copyFile reads a file range into the connection's write buffer.
func (s *sender) copyFile(c *Conn, f *os.File, position int64, size int) error {
	start := len(s.stage)
	s.stage = slices.Grow(s.stage, size)[:start+size]
	if got := readCached(f, s.stage[start:], position); got < size {
		c.link.prepareToBlock()
		if _, err := f.ReadAt(s.stage[start+got:], position+int64(got)); err != nil {
			return newRangeError(f, position, int64(size), err)
		}
	}
	return nil
}

// rangeError reports a file range that could not be read.
type rangeError struct {
	name           string
	position, size int64
	err            error
}

func newRangeError(f *os.File, position, size int64, err error) error {
	if err == io.EOF { //nolint:errorlint // io.EOF is never wrapped.
		err = io.ErrUnexpectedEOF
	}
	return &rangeError{f.Name(), position, size, err}
}

func (e *rangeError) Error() string {
	return fmt.Sprintf("send %d bytes at position %d of %s: %v", e.size, e.position, e.name, e.err)
}

func (e *rangeError) Unwrap() error { return e.err }

// encodeError reports a response that could not be encoded.
type encodeError struct{ error }
