package network

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// inboxBytes is what one read may bring beyond a size field: small requests
	// arrive with a single system call, several of them if they are pipelined. It
	// is the only buffer of an idle connection.
	inboxBytes = 2 << 10
	// initialTrust is half the memory a new connection gets for a frame of which
	// little has come yet. A client that announces 100 MiB and sends nothing
	// costs this much. After that a connection is trusted with twice of what it
	// has sent in one frame before.
	initialTrust = 4 << 10
)

// inbox is what has been read and not been looked at: bytes[start:end].
type inbox struct {
	bytes      [inboxBytes]byte
	start, end int
}

func (in *inbox) buffered() []byte { return in.bytes[in.start:in.end] }

// fill reads until at least n bytes are buffered.
func (c *Conn) fill(n int) error {
	in := &c.in
	if in.start == in.end {
		in.start, in.end = 0, 0
	} else if in.start+n > len(in.bytes) {
		in.end = copy(in.bytes[:], in.buffered())
		in.start = 0
	}
	for in.end-in.start < n {
		m, err := c.link.read(in.bytes[in.end:])
		if err == io.EOF && in.end > in.start { //nolint:errorlint // io.Reader returns it bare.
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		in.end += m
		c.moved(time.Now())
	}
	return nil
}

// incoming is a frame of which a part has come.
type incoming struct {
	frame *buffer // nil if there is none.
	// size is the frame's, held for how much of it there is room, which is counted,
	// and n how much has come.
	size, held, n int
}

// next reads the next request. After errWait it goes on where it stopped.
func (c *Conn) next() (*Request, error) {
	if c.phase.Load() != open {
		return nil, errWait
	}
	if c.incoming.frame == nil {
		if err := c.beginFrame(); err != nil {
			return nil, err
		}
	}
	if c.incoming.n < c.incoming.size {
		if err := c.readRest(); err != nil {
			return nil, err
		}
		c.arrival.end()
	}
	now := time.Now()
	c.moved(now)
	size, frame := c.incoming.size, c.incoming.frame
	c.largest = max(c.largest, size)
	body, err := c.parse(frame.bytes[:size])
	if err != nil {
		return nil, err
	}
	r := c.server.newRequest()
	r.Conn, r.Header, r.Body, r.Size, r.ReceivedAt, r.frame = c, c.header, body, size, now, frame
	r.raw = c.framing.Raw
	c.incoming = incoming{}
	return r, nil
}

// parse reads the header of a frame, and gives its body.
func (c *Conn) parse(frame []byte) ([]byte, error) {
	if c.framing.Raw {
		c.header.Key, c.header.Version = int16(kmsg.SASLAuthenticate), 0
		return frame, nil
	}
	return c.header.Parse(frame)
}

// beginFrame reads the size of the next frame and its API key, and takes what has come with
// them, if the request may begin.
func (c *Conn) beginFrame() error {
	if err := c.fill(4); err != nil {
		return err
	}
	size := int(int32(binary.BigEndian.Uint32(c.in.buffered())))
	limit, key := c.server.maxRequestBytes(), "socket.request.max.bytes"
	if less := c.framing.MaxBytes; less > 0 && less < limit {
		limit, key = less, "sasl.server.max.receive.size"
	}
	if size < 0 || size > limit {
		return &frameError{size: size, limit: limit, key: key, hint: hint(c.in.buffered())}
	}
	if c.framing.Raw {
		if err := c.mayBegin(int16(kmsg.SASLAuthenticate)); err != nil {
			return err
		}
	} else if size >= 2 { // Else its header is refused.
		if err := c.fill(6); err != nil {
			return err
		}
		if err := c.mayBegin(int16(binary.BigEndian.Uint16(c.in.buffered()[4:]))); err != nil {
			return err
		}
	}
	held := min(size, 2*c.largest)
	if !c.server.memory.begin(c, int64(held)) {
		return errWait
	}
	c.in.start += 4
	room := held
	if len(c.in.buffered()) < size {
		room += inboxBytes // See readRest.
	}
	b := c.server.buffers.get(room)
	n := copy(b.bytes[:held], c.in.buffered())
	c.in.start += n
	c.incoming = incoming{frame: b, size: size, held: held, n: n}
	if n < size {
		c.arrival.begin()
	}
	return nil
}

// readRest reads what is missing of a frame, into a buffer that grows with what
// really comes, as does what is counted of it. What comes behind the frame is the beginning
// of the next one: it is read with the same system call, and put where it belongs.
func (c *Conn) readRest() error {
	f := &c.incoming
	for f.n < f.size {
		if f.n == f.held {
			if err := c.growFrame(); err != nil {
				return err
			}
		}
		end := f.held
		if end == f.size {
			end += inboxBytes
		}
		m, err := c.link.read(f.frame.bytes[f.n:end])
		if err == io.EOF { //nolint:errorlint // io.Reader returns it bare.
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		c.arrival.add(m)
		c.moved(time.Now())
		f.n += m
	}
	// The inbox is empty since the frame's beginning was taken from it.
	c.in.start, c.in.end = 0, copy(c.in.bytes[:], f.frame.bytes[f.size:f.n])
	f.n = f.size
	return nil
}

// growFrame makes room for as much again as has come.
func (c *Conn) growFrame() error {
	f := &c.incoming
	more := min(f.size, 2*f.n) - f.held
	c.arrival.end()
	if !c.server.memory.grow(c, int64(more)) {
		return errWait
	}
	f.held += more
	c.arrival.begin()
	if larger := f.held + inboxBytes; larger > len(f.frame.bytes) {
		b := c.server.buffers.get(larger)
		copy(b.bytes, f.frame.bytes[:f.n])
		c.server.buffers.put(f.frame)
		f.frame = b
	}
	return nil
}

// dropFrame lets go of a frame that will never be whole.
func (c *Conn) dropFrame() {
	f := c.incoming
	if f.frame == nil {
		return
	}
	c.incoming = incoming{}
	c.arrival.end()
	c.server.buffers.put(f.frame)
	c.server.memory.release(c, int64(f.held))
}

// frameError is a size that no Kafka client sends.
type frameError struct {
	size, limit int
	key, hint   string
}

func (e *frameError) Error() string {
	if e.hint != "" {
		return e.hint
	}
	if e.size < 0 {
		return fmt.Sprintf("a request frame of negative size %d: the client does not speak Kafka's protocol, or the stream is broken", e.size)
	}
	return fmt.Sprintf("a request frame of %d bytes is larger than %s (%d): raise it, or look at what the client sends", e.size, e.key, e.limit)
}

// hint names the other protocol that a connection's bytes look like, with what
// to do about it, or is empty.
func hint(b []byte) string {
	if len(b) < 4 {
		return ""
	}
	switch string(b[:4]) {
	case "GET ", "POST", "HEAD", "PUT ", "DELE", "OPTI", "PATC", "CONN", "PRI ":
		return "an HTTP request came to a Kafka listener: health checks, scrapers and browsers belong to the address of moldau.http.listener"
	case "SSH-":
		return "an SSH client came to a Kafka listener: check the port"
	case "PROX", "\r\n\r\n":
		return "a PROXY protocol header came to a Kafka listener: switch the PROXY protocol off in the load balancer"
	}
	if b[0] == 0x16 && b[1] == 3 {
		return "a TLS handshake came to a plaintext listener: set security.protocol=PLAINTEXT in the client, or SASL_PLAINTEXT if it logs in"
	}
	if !bytes.ContainsFunc(b[:4], func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Sprintf("text that begins with %q came to a Kafka listener: whoever sends it is no Kafka client", b[:4])
	}
	return ""
}
