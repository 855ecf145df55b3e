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
	// readBufferBytes is the size of a connection's read buffer, which is the only buffer that an idle connection
	// holds. It is large enough for one system call to read a small request, or several pipelined requests.
	readBufferBytes = 2 << 10
	// initialLargestFrame is the size in bytes that is assumed for the largest request of a new connection.
	//
	// The server does not trust a request's size prefix. Before the data arrives, it allocates at most twice the size
	// of the connection's largest request so far. If a new client sends a size prefix of 100 MiB and no data, the
	// server therefore allocates only twice this constant.
	initialLargestFrame = 4 << 10
)

// readBuffer holds data that has been read but not yet consumed, in bytes[start:end].
type readBuffer struct {
	bytes      [readBufferBytes]byte
	start, end int
}

func (in *readBuffer) buffered() []byte { return in.bytes[in.start:in.end] }

// fill reads until at least n bytes are buffered.
func (c *Conn) fill(n int) error {
	in := &c.in
	if in.start == in.end {
		in.start = 0
		in.end = 0
	} else if in.start+n > len(in.bytes) {
		in.end = copy(in.bytes[:], in.buffered())
		in.start = 0
	}
	for in.end-in.start < n {
		m, err := c.link.read(in.bytes[in.end:])
		if err == io.EOF && in.end > in.start { //nolint:errorlint // io.EOF is never wrapped.
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		in.end += m
		c.markActive(c.server.now())
	}
	return nil
}

// partialFrame is a frame that has been received only in part.
type partialFrame struct {
	frame *buffer // frame is nil if no frame is being read.
	// size is the total size of the request frame. reserved is the number of bytes counted against
	// queued.max.request.bytes so far, and n is the number of bytes received.
	size, reserved, n int
}

// readRequest reads the next request. After it has returned errWouldBlock, the next call resumes at the same position.
func (c *Conn) readRequest() (*Request, error) {
	if c.phase.Load() != phaseOpen {
		return nil, errWouldBlock
	}
	if c.partial.frame == nil {
		if err := c.beginFrame(); err != nil {
			return nil, err
		}
	}
	if c.partial.n < c.partial.size {
		if err := c.readRemainder(); err != nil {
			return nil, err
		}
		c.progress.end()
	}
	now := time.Now()
	c.markActive(now)
	size, frame := c.partial.size, c.partial.frame
	c.largestFrame = max(c.largestFrame, size)
	body, err := c.parseHeader(frame.bytes[:size])
	if err != nil {
		return nil, err
	}
	r := c.server.newRequest()
	r.Conn = c
	r.Header = c.header
	r.Body = body
	r.Size = size
	r.ReceivedAt = now
	r.frame = frame
	r.raw = c.framing.Raw
	c.partial = partialFrame{}
	return r, nil
}

// parseHeader parses the header of a frame and returns the body.
func (c *Conn) parseHeader(frame []byte) ([]byte, error) {
	if c.framing.Raw {
		c.header.Key = int16(kmsg.SASLAuthenticate)
		c.header.Version = 0
		return frame, nil
	}
	return c.header.Parse(frame)
}

// beginFrame reads the size and the API key of the next request. If no earlier request has to finish first, it reserves
// memory for the request and moves the bytes received so far into a request buffer.
func (c *Conn) beginFrame() error {
	if err := c.fill(4); err != nil {
		return err
	}
	size := int(int32(binary.BigEndian.Uint32(c.in.buffered())))
	limit, key := c.server.maxRequestBytes(), "socket.request.max.bytes"
	if override := c.framing.MaxBytes; override > 0 && override < limit {
		limit = override
		key = "sasl.server.max.receive.size"
	}
	if size < 0 || size > limit {
		return &frameError{size: size, limit: limit, key: key, hint: protocolHint(c.in.buffered())}
	}
	if c.framing.Raw {
		if err := c.checkCanStart(int16(kmsg.SASLAuthenticate)); err != nil {
			return err
		}
	} else if size >= 2 { // A frame of less than two bytes has no API key, and is rejected when its header is parsed.
		if err := c.fill(6); err != nil {
			return err
		}
		if err := c.checkCanStart(int16(binary.BigEndian.Uint16(c.in.buffered()[4:]))); err != nil {
			return err
		}
	}
	reserved := min(size, 2*c.largestFrame)
	if !c.server.memory.begin(c, int64(reserved)) {
		return errWouldBlock
	}
	c.in.start += 4
	room := reserved
	if len(c.in.buffered()) < size {
		// Leave extra room in the frame's buffer, because the last read of this frame may also return the start of the
		// next frame.
		room += readBufferBytes
	}
	b := c.server.buffers.get(room)
	n := copy(b.bytes[:reserved], c.in.buffered())
	c.in.start += n
	c.partial = partialFrame{frame: b, size: size, reserved: reserved, n: n}
	if n < size {
		c.progress.begin()
	}
	return nil
}

// readRemainder reads the missing part of the current frame. The buffer and the memory reservation grow as bytes
// arrive. The last read may also return the start of the next frame, which is moved to the read buffer.
func (c *Conn) readRemainder() error {
	f := &c.partial
	for f.n < f.size {
		if f.n == f.reserved {
			if err := c.growFrame(); err != nil {
				return err
			}
		}
		end := f.reserved
		if end == f.size {
			end += readBufferBytes
		}
		m, err := c.link.read(f.frame.bytes[f.n:end])
		if err == io.EOF { //nolint:errorlint // io.EOF is never wrapped.
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		c.progress.add(m)
		c.markActive(c.server.now())
		f.n += m
	}
	// The read also returned the start of the next request. Move those bytes into the connection's read buffer, which
	// is empty at this point.
	c.in.start = 0
	c.in.end = copy(c.in.bytes[:], f.frame.bytes[f.size:f.n])
	f.n = f.size
	return nil
}

// growFrame doubles the space reserved for the current frame, up to the frame's size.
func (c *Conn) growFrame() error {
	f := &c.partial
	more := min(f.size, 2*f.n) - f.reserved
	c.progress.end()
	if !c.server.memory.grow(c, int64(more)) {
		return errWouldBlock
	}
	f.reserved += more
	c.progress.begin()
	if larger := f.reserved + readBufferBytes; larger > len(f.frame.bytes) {
		b := c.server.buffers.get(larger)
		copy(b.bytes, f.frame.bytes[:f.n])
		c.server.buffers.put(f.frame)
		f.frame = b
	}
	return nil
}

// dropFrame releases the memory of a frame that will never be completed.
func (c *Conn) dropFrame() {
	f := c.partial
	if f.frame == nil {
		return
	}
	c.partial = partialFrame{}
	c.progress.end()
	c.server.buffers.put(f.frame)
	c.server.memory.release(c, int64(f.reserved))
}

// frameError reports an invalid frame size.
type frameError struct {
	size, limit int
	key, hint   string
}

func (e *frameError) Error() string {
	if e.hint != "" {
		return e.hint
	}
	if e.size < 0 {
		return fmt.Sprintf(
			"request frame has negative size %d: the client does not use the Kafka protocol, or the stream is corrupt",
			e.size)
	}
	return fmt.Sprintf(
		"request frame of %d bytes is larger than %s (%d): raise the limit, or check what the client sends",
		e.size, e.key, e.limit)
}

// protocolHint returns a message with a hint if the first bytes of a frame look like another protocol, such as HTTP or
// TLS. Otherwise it returns "".
func protocolHint(b []byte) string {
	if len(b) < 4 {
		return ""
	}
	switch string(b[:4]) {
	case "GET ", "POST", "HEAD", "PUT ", "DELE", "OPTI", "PATC", "CONN", "PRI ":
		return "received an HTTP request on a Kafka listener: " +
			"point health checks, scrapers and browsers at the address in moldau.http.listener"
	case "SSH-":
		return "an SSH client connected to a Kafka listener: check the port"
	case "PROX", "\r\n\r\n":
		return "received a PROXY protocol header on a Kafka listener: disable the PROXY protocol in the load balancer"
	}
	if b[0] == 0x16 && b[1] == 3 {
		return "received a TLS handshake on a plaintext listener: " +
			"set security.protocol=PLAINTEXT in the client, or SASL_PLAINTEXT if it authenticates"
	}
	if !bytes.ContainsFunc(b[:4], func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Sprintf("received text starting with %q on a Kafka listener: the sender is not a Kafka client",
			b[:4])
	}
	return ""
}
