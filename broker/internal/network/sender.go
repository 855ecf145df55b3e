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
	// sendfileMin is the size of a file range from which sendfile is cheaper
	// than reading it into the staging buffer (measured on loopback: at 64 KiB
	// they are equal, at 128 KiB sendfile takes 60 % of the CPU time).
	sendfileMin = 64 << 10
	// stageMax bounds how much is staged before it is written. It is also the
	// unit of progress of a slow client: a write of so much, at most, must
	// succeed within connections.max.idle.ms.
	stageMax = 256 << 10
	// keepStage is the largest staging buffer that is kept for reuse.
	keepStage = 1 << 20
)

// sender turns the responses of a run of requests into bytes on a link: small parts are
// staged side by side and sent together, large ones from where they are. Where the client
// has to read first it stops, and goes on later from there. It is pooled.
type sender struct {
	run     *Request
	started time.Time
	stage   []byte
	// staged is what is left to send of the stage, and behind what follows it from elsewhere.
	staged, behind Part
	// request is what is staged next: the part of that number, or what comes before the parts.
	request *Request
	part    int
	// pieces are what is left of a large message, nil if there is nothing.
	pieces *protocol.Pieces
}

const beforeParts = -1

type senders struct{ pool sync.Pool }

func (p *senders) get(run *Request) *sender {
	s, ok := p.pool.Get().(*sender)
	if !ok {
		s = &sender{stage: make([]byte, 0, 4<<10)}
	}
	s.run, s.started, s.request, s.part = run, time.Now(), run, beforeParts
	return s
}

func (p *senders) put(s *sender) {
	if cap(s.stage) > keepStage {
		s.stage = make([]byte, 0, 4<<10)
	}
	*s = sender{stage: s.stage[:0]}
	p.pool.Put(s)
}

// send sends what is left, errWait says that it is not all.
func (s *sender) send(c *Conn) (err error) {
	for err == nil {
		switch {
		case s.staged.size() > 0:
			err = s.sendPart(c, &s.staged, s.behind.size() > 0)
		case s.behind.copied && s.behind.size() > 0:
			err = s.copyBehind(c)
		case s.behind.size() > 0:
			err = s.sendPart(c, &s.behind, false)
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
		c.moved(time.Now()) // Progress shows in lastMoved.
	}
	if err == errCopy { //nolint:errorlint // Links return it bare.
		p.copied, err = true, nil
	}
	return err
}

// fill stages parts until there is enough to send, or one that is sent from where it is.
func (s *sender) fill(c *Conn) error {
	s.stage = s.stage[:0]
	for s.request != nil && s.behind.size() == 0 && len(s.stage) < stageMax {
		r := s.request
		switch {
		case s.pieces != nil:
			var more bool
			if s.stage, more = s.pieces.Append(s.stage); !more {
				s.pieces = nil
			}
		case r.expected && s.part == beforeParts:
			if err := s.stageHeader(r); err != nil {
				return err
			}
		case r.expected && s.part < len(r.response.Parts):
			if err := s.addPart(c, &r.response.Parts[s.part]); err != nil {
				return err
			}
			s.part++
		default:
			s.request, s.part = r.next, beforeParts
		}
	}
	s.staged.Bytes = s.stage
	return nil
}

// stageHeader stages a response's header, or all of it if network encodes it and it is not large.
func (s *sender) stageHeader(r *Request) (err error) {
	s.part = 0
	var size int64
	if m := r.response.Message; m != nil {
		if s.pieces, err = protocol.NewPieces(m); err != nil {
			return &encodeError{err}
		}
		if s.pieces == nil {
			before := len(s.stage)
			s.stage = protocol.AppendResponse(s.stage, r.Header.CorrelationID, m)
			r.responseBytes = int64(len(s.stage) - before)
			return nil
		}
		size = int64(s.pieces.Size())
	}
	for i := range r.response.Parts {
		size += r.response.Parts[i].size()
	}
	if r.raw {
		s.stage, r.responseBytes = binary.BigEndian.AppendUint32(s.stage, uint32(size)), size+4
		return nil
	}
	s.stage = protocol.AppendResponseHeader(s.stage, r.Header, int(size))
	r.responseBytes = size + protocol.MaxResponseHeaderSize
	return nil
}

// addPart stages a part, or puts it behind what is staged.
func (s *sender) addPart(c *Conn, p *Part) error {
	switch {
	case p.size() >= sendfileMin:
		s.behind = *p
		return nil
	case p.File != nil:
		return s.copyFile(c, p.File, p.Position, int(p.Size))
	}
	s.stage = append(s.stage, p.Bytes...)
	return nil
}

// copyBehind stages a piece of a file that cannot be sent from where it is.
func (s *sender) copyBehind(c *Conn) error {
	p := &s.behind
	n := min(p.Size, stageMax)
	s.stage = s.stage[:0]
	err := s.copyFile(c, p.File, p.Position, int(n))
	p.Position += n
	p.Size -= n
	s.staged.Bytes = s.stage
	return err
}

// copyFile stages a file range.
func (s *sender) copyFile(c *Conn, f *os.File, position int64, size int) error {
	start := len(s.stage)
	s.stage = slices.Grow(s.stage, size)[:start+size]
	if got := readCached(f, s.stage[start:], position); got < size {
		c.link.standAside()
		if _, err := f.ReadAt(s.stage[start+got:], position+int64(got)); err != nil {
			return newRangeError(f, position, int64(size), err)
		}
	}
	return nil
}

// rangeError is a file range that could not be read.
type rangeError struct {
	name           string
	position, size int64
	err            error
}

func newRangeError(f *os.File, position, size int64, err error) error {
	if err == io.EOF { //nolint:errorlint // io.ReaderAt returns it bare.
		err = io.ErrUnexpectedEOF
	}
	return &rangeError{f.Name(), position, size, err}
}

func (e *rangeError) Error() string {
	return fmt.Sprintf("send %d bytes at %d of %s: %v", e.size, e.position, e.name, e.err)
}

func (e *rangeError) Unwrap() error { return e.err }

// encodeError is a response that cannot be sent.
type encodeError struct{ error }
