package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// The pause before a node is looked for again doubles with each attempt that brought no
// answer: the defaults of reconnect.backoff.ms and reconnect.backoff.max.ms. So it costs
// little to send at once again what was not delivered.
const (
	reconnectBackoff    = 50 * time.Millisecond
	reconnectBackoffMax = time.Second
)

// link is the way to one node. Its goroutine lives as long as there is a connection or
// a request; it sends one request at a time and reads the response itself.
type link struct {
	client *Client
	node   kafka.NodeID
	ctx    context.Context // Ends with disconnectLocked, and with it the link.
	cancel context.CancelFunc

	// The client's lock guards these.
	waiting []*call // In the order of their deadlines.
	running bool    // The goroutine exists.
	idle    bool    // It reads, without having asked, until the deadline of the connection interrupts it.
	conn    net.Conn

	// These are the goroutine's.
	address     string
	versions    versions
	correlation int32
	attempts    int // Connections since the last answer.
	attemptedAt time.Time
	loginAgain  time.Time // Zero if the session has no end.
	start       [512]byte // Of a response: small ones come with one read.
}

// past interrupts who reads or writes.
var past = time.Unix(1, 0)

func (l *link) wakeLocked() {
	switch {
	case !l.running:
		l.running = true
		l.client.links.Go(l.run)
	case l.idle:
		_ = l.conn.SetReadDeadline(past) // If it fails, so does reading.
	}
}

// disconnectLocked has the goroutine end all that waits. The next request gets another link.
func (l *link) disconnectLocked() {
	delete(l.client.byNode, l.node)
	l.cancel()
	if l.conn != nil {
		_ = l.conn.SetDeadline(past)
	}
}

func (l *link) run() {
	for l.wanted() {
		if err := l.connect(); err != nil {
			l.refuse(err)
		} else {
			l.serve()
		}
		l.hangUp()
	}
}

// wanted reports whether there is a request to connect for. If not, the goroutine is over.
func (l *link) wanted() bool {
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(l.waiting) > 0 {
		return true
	}
	l.running = false
	if l.attempts == 0 && c.byNode[l.node] == l { // Else the next request has to know when to dial.
		delete(c.byNode, l.node)
	}
	return false
}

func (l *link) hangUp() {
	l.client.mu.Lock()
	conn := l.conn
	l.conn = nil
	l.client.mu.Unlock()
	if conn != nil {
		_ = conn.Close()
	}
}

// refuse ends the requests that have waited for a connection in vain.
func (l *link) refuse(err error) {
	l.client.mu.Lock()
	refused := l.waiting
	l.waiting = nil
	l.client.mu.Unlock()
	for _, r := range refused {
		r.done(nil, notDelivered(l.node, r.req, l.cause(err)))
	}
}

// connect dials the node where it is now and makes the connection ready for requests.
func (l *link) connect() error {
	o := &l.client.o
	address, ok := o.Address(l.node)
	if address != l.address {
		l.address, l.attempts = address, 0
	}
	ctx, cancel := context.WithDeadline(l.ctx, l.firstDeadline())
	defer cancel()
	if err := pause.For(ctx, time.Until(l.attemptedAt.Add(backoff(l.attempts)))); err != nil {
		return err
	}
	ctx, cancelSetup := context.WithTimeout(ctx, min(o.SetupTimeout<<min(l.attempts, 10), o.SetupTimeoutMax))
	defer cancelSetup()
	l.attempts++
	l.attemptedAt = time.Now()
	if !ok {
		return errUnknownNode
	}
	conn, err := o.Dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	setupUntil, _ := ctx.Deadline()
	if err := l.adopt(conn, setupUntil); err != nil {
		return err
	}
	if err := l.handshake(setupUntil); err != nil {
		return fmt.Errorf("connect to %s: %w", address, err)
	}
	return nil
}

func (l *link) firstDeadline() time.Time {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if len(l.waiting) == 0 {
		return past // It was withdrawn.
	}
	return l.waiting[0].deadline
}

func backoff(attempts int) time.Duration {
	if attempts == 0 {
		return 0
	}
	return min(reconnectBackoff<<min(attempts-1, 10), reconnectBackoffMax)
}

func (l *link) adopt(conn net.Conn, setupUntil time.Time) error {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.conn = conn // For hangUp in any case.
	if l.ctx.Err() != nil {
		return ErrDisconnected
	}
	return conn.SetDeadline(setupUntil)
}

// serve sends one request after the other, until the connection is of no more use.
func (l *link) serve() {
	for {
		next, ok := l.next()
		if !ok {
			return
		}
		if err := l.versions.choose(next.req); err != nil {
			next.done(nil, notDelivered(l.node, next.req, err))
			continue
		}
		if !l.loginAgain.IsZero() && time.Now().After(l.loginAgain) {
			if err := l.login(next.deadline); err != nil {
				next.done(nil, notDelivered(l.node, next.req, err))
				return
			}
		}
		if !l.answer(next) {
			return
		}
	}
}

// next returns the next request when there is one; ok is false when the connection is
// to be closed.
func (l *link) next() (next *call, ok bool) {
	c := l.client
	for {
		address, _ := c.o.Address(l.node)
		now := time.Now()
		c.mu.Lock()
		switch {
		case l.ctx.Err() != nil, len(l.waiting) > 0 && address != l.address:
			c.mu.Unlock()
			return nil, false
		case len(l.waiting) > 0:
			next = l.waiting[0]
			l.waiting = slices.Delete(l.waiting, 0, 1)
			_ = l.conn.SetDeadline(next.deadline) // If it fails, so does what follows.
			c.mu.Unlock()
			if next.deadline.After(now) {
				return next, true
			}
			next.done(nil, notDelivered(l.node, next.req, os.ErrDeadlineExceeded))
			continue
		}
		l.idle = true
		var until time.Time
		if c.o.MaxIdle > 0 {
			until = now.Add(c.o.MaxIdle)
		}
		_ = l.conn.SetDeadline(until)
		c.mu.Unlock()
		if !l.rest() {
			return nil, false
		}
	}
}

// rest reads while nothing has been asked, and so learns at once when the node closes
// the connection. It returns true when there is a new request.
func (l *link) rest() bool {
	n, err := l.conn.Read(l.start[:1])
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.idle = false
	return n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && len(l.waiting) > 0
}

// answer gets a request its answer; it returns false if the connection was lost over it.
func (l *link) answer(next *call) bool {
	buffer := new([]byte)
	if !next.keeps {
		buffer = l.client.buffers.Get().(*[]byte)
		defer l.client.buffers.Put(buffer)
	}
	resp := next.req.ResponseKind()
	err := l.ask(next.req, resp, buffer)
	if err != nil {
		next.done(nil, err)
		return false
	}
	l.attempts = 0
	next.done(resp, nil)
	return true
}

// ask sends a request and reads its response, which aliases the buffer.
func (l *link) ask(req kmsg.Request, resp kmsg.Response, buffer *[]byte) error {
	if err := l.write(req); err != nil {
		return notDelivered(l.node, req, l.cause(err))
	}
	frame, err := l.read(buffer)
	if err == nil {
		if req.Key() == protocol.APIVersionsKey && unsupported(frame) {
			resp.SetVersion(0)
		}
		var id int32
		if id, err = protocol.DecodeResponse(resp, frame); err == nil && id != l.correlation {
			err = fmt.Errorf("the response has the correlation id %d instead of %d", id, l.correlation)
		}
	}
	if err != nil {
		return fmt.Errorf("%s to node %d: %w", protocol.KeyName(req.Key()), l.node, l.cause(err))
	}
	return nil
}

// cause returns the reason of an error that disconnectLocked has caused.
func (l *link) cause(err error) error {
	if l.ctx.Err() != nil {
		return ErrDisconnected
	}
	return err
}

// write sends a request. With an error a part of it is missing, so that the node
// cannot act on it.
func (l *link) write(req kmsg.Request) error {
	buffer := l.client.buffers.Get().(*[]byte)
	defer l.client.buffers.Put(buffer)
	l.correlation++
	*buffer = l.client.formatter.AppendRequest((*buffer)[:0], req, l.correlation)
	if n, err := l.conn.Write(*buffer); n < len(*buffer) {
		return err
	}
	return nil
}

// trustBytes is how much memory a response gets beyond what has come of it.
const trustBytes = 64 << 10

// read returns the next response, without its size. While nothing comes, it holds no memory.
func (l *link) read(buffer *[]byte) ([]byte, error) {
	n, err := io.ReadAtLeast(l.conn, l.start[:], 4)
	if err != nil {
		return nil, err
	}
	size := int(int32(binary.BigEndian.Uint32(l.start[:])))
	if size < n-4 || size > l.client.o.MaxResponseBytes {
		return nil, fmt.Errorf("%w: the response claims to have %d bytes", ErrInvalidFrame, size)
	}
	frame := append((*buffer)[:0], l.start[4:n]...)
	for err == nil && len(frame) < size {
		if len(frame) == cap(frame) {
			frame = slices.Grow(frame, min(size-len(frame), max(len(frame), trustBytes)))
		}
		n, err = l.conn.Read(frame[len(frame):min(cap(frame), size)])
		frame = frame[:len(frame)+n]
	}
	*buffer = frame
	if len(frame) < size {
		return nil, fmt.Errorf("the response ends after %d of %d bytes: %w", len(frame), size, err)
	}
	return frame, nil
}
