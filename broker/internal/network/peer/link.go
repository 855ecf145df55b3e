package peer

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// reconnectBackoff has the defaults of reconnect.backoff.ms and reconnect.backoff.max.ms. The delay grows with each
// connection attempt that yields no response, so callers may resend an undelivered request immediately.
var reconnectBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}

// link manages the connection to one node. Its goroutine runs while there is a connection or a queued request. The
// goroutine sends one request at a time and reads the response itself.
type link struct {
	client *Client
	node   kafka.NodeID
	ctx    context.Context // The context that Client.Disconnect cancels. Later requests use a new connection.
	cancel context.CancelFunc

	// Client.mu guards the following fields.
	waiting []*call // Queued requests, ordered by deadline.
	running bool    // Whether the goroutine that sends requests to the node is running.
	idle    bool    // Whether the goroutine is blocked reading from the idle connection.
	conn    net.Conn
	// polling is set while the goroutine waits for the first byte of the response to a long poll. endPoll is set if
	// Client.EndLongPoll was called since that request was queued.
	polling, endPoll bool
	// cannotEndPolls is set if the last handshake has shown that the node lacks extension.EndLongPollTag.
	cannotEndPolls bool
	// reauthAt is the time of the next SASL re-authentication, or zero if the session never expires. Only the goroutine
	// writes it and cannotEndPolls, so it reads them without the lock.
	reauthAt time.Time

	// Only the goroutine that sends the requests to this node uses the following fields.
	address     string
	versions    supportedVersions
	correlation int32
	attempts    int // The number of connection attempts since the node last responded.
	attemptedAt time.Time
	in          *bufio.Reader // Reads from conn. A small response needs only one read.
}

// readBufferBytes is the size of link.in.
const readBufferBytes = 512

// pastDeadline is a deadline that immediately interrupts blocked reads and writes.
var pastDeadline = time.Unix(1, 0)

func (l *link) wakeLocked() {
	switch {
	case !l.running:
		l.running = true
		l.client.links.Go(l.run)
	case l.idle:
		// The sending goroutine is blocked reading from the idle connection, so wake it with an expired read deadline.
		// Ignore the error, because if setting the deadline fails, the read fails too.
		_ = l.conn.SetReadDeadline(pastDeadline)
	}
}

// disconnectLocked aborts the connection to the node, which fails its in-flight and queued requests. The next request
// opens a new connection.
func (l *link) disconnectLocked() {
	delete(l.client.byNode, l.node)
	l.cancel()
	if l.conn != nil {
		_ = l.conn.SetDeadline(pastDeadline)
	}
}

func (l *link) run() {
	for l.keepRunning() {
		if err := l.connect(); err != nil {
			l.failQueued(err)
		} else {
			l.serve()
		}
		l.closeConn()
	}
}

// keepRunning reports whether the goroutine that sends requests to this node has another request queued. If not, it
// records that the goroutine has stopped.
func (l *link) keepRunning() bool {
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(l.waiting) > 0 {
		return true
	}
	l.running = false
	if l.attempts == 0 && c.byNode[l.node] == l {
		// Delete the node's connection state only if the last connection attempt succeeded. After a failure, the state
		// is needed for the reconnect back-off.
		delete(c.byNode, l.node)
	}
	return false
}

func (l *link) closeConn() {
	l.client.mu.Lock()
	conn := l.conn
	l.conn = nil
	l.client.mu.Unlock()
	if conn != nil {
		_ = conn.Close()
	}
}

// failQueued fails all queued requests after an unsuccessful connection attempt.
func (l *link) failQueued(err error) {
	l.client.mu.Lock()
	failed := l.waiting
	l.waiting = nil
	l.client.mu.Unlock()
	for _, r := range failed {
		r.done(nil, notDeliveredError(l.node, r.req, l.failureCause(err)))
	}
}

// connect dials the node's current address and performs the handshake.
func (l *link) connect() error {
	o := &l.client.o
	address, ok := o.Address(l.node)
	if address != l.address {
		l.address = address
		l.attempts = 0
	}
	ctx, cancel := context.WithDeadline(l.ctx, l.firstDeadline())
	defer cancel()
	if err := pause.For(ctx, time.Until(l.attemptedAt.Add(reconnectDelay(l.attempts)))); err != nil {
		return err
	}
	ctx, cancelSetup := context.WithTimeout(ctx,
		backoff.Policy{Min: o.SetupTimeout, Max: o.SetupTimeoutMax}.Delay(min(l.attempts, 10)))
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
	l.in = bufio.NewReaderSize(conn, readBufferBytes)
	setupUntil, _ := ctx.Deadline()
	if err := l.setConn(conn, setupUntil); err != nil {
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
		// The request that triggered the connection attempt has been canceled, so return an expired deadline to abort
		// the attempt.
		return pastDeadline
	}
	return l.waiting[0].deadline
}

func reconnectDelay(attempts int) time.Duration {
	if attempts == 0 {
		return 0
	}
	return reconnectBackoff.Delay(attempts - 1)
}

func (l *link) setConn(conn net.Conn, setupUntil time.Time) error {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.conn = conn // Store the new connection even if an error is returned below, so that closeConn closes it.
	if l.ctx.Err() != nil {
		return ErrDisconnected
	}
	return conn.SetDeadline(setupUntil)
}

// serve sends queued requests one at a time until the connection must be closed.
func (l *link) serve() {
	for {
		next, ok := l.nextCall()
		if !ok {
			return
		}
		if err := l.versions.negotiate(next.req); err != nil {
			next.done(nil, notDeliveredError(l.node, next.req, err))
			continue
		}
		if l.mustReauthenticate() {
			if err := l.login(next.deadline); err != nil {
				next.done(nil, notDeliveredError(l.node, next.req, err))
				return
			}
		}
		l.addIdleWait(next)
		if !l.complete(next) {
			return
		}
	}
}

func (l *link) mustReauthenticate() bool { return !l.reauthAt.IsZero() && time.Now().After(l.reauthAt) }

// addIdleWait lets the node hold a long poll for longer, as far as the connection allows, and extends the deadline. The
// wait ends before the SASL session does, because the node would reject the request with which EndLongPoll ends it.
func (l *link) addIdleWait(poll *call) {
	wait := poll.idleWait
	if wait > 0 && !l.reauthAt.IsZero() {
		wait = min(wait, time.Until(l.reauthAt))
	}
	if wait <= 0 || l.cannotEndPolls {
		return
	}
	extension.PutJSON(&poll.req.(*kmsg.FetchRequest).UnknownTags, extension.IdleWaitTag, wait.Milliseconds())
	poll.deadline = poll.deadline.Add(wait)
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if l.ctx.Err() == nil { // Keep the past deadline with which Disconnect aborts the connection.
		_ = l.conn.SetDeadline(poll.deadline)
	}
}

// nextCall waits for the next request. ok is false if the connection must be closed.
func (l *link) nextCall() (next *call, ok bool) {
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
			// Ignore the error. If setting the deadline fails, writing the request fails too.
			_ = l.conn.SetDeadline(next.deadline)
			c.mu.Unlock()
			if next.deadline.After(now) {
				return next, true
			}
			next.done(nil, notDeliveredError(l.node, next.req, os.ErrDeadlineExceeded))
			continue
		}
		l.idle = true
		var until time.Time
		if c.o.MaxIdle > 0 {
			until = now.Add(c.o.MaxIdle)
		}
		_ = l.conn.SetDeadline(until)
		c.mu.Unlock()
		if !l.waitIdle() {
			return nil, false
		}
	}
}

// waitIdle blocks in a read on the idle connection, so that it notices immediately if the remote node closes the
// connection. It reports whether the read was interrupted because a new request was queued.
func (l *link) waitIdle() bool {
	_, err := l.in.Peek(1)
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	l.idle = false
	return errors.Is(err, os.ErrDeadlineExceeded) && len(l.waiting) > 0
}

// complete sends a request, reads the response, and passes the result to the request's callback. It reports whether the
// connection is still usable.
func (l *link) complete(next *call) bool {
	buffer := new([]byte)
	if !next.retainsResponse {
		buffer = l.client.buffers.Get().(*[]byte)
		defer l.client.buffers.Put(buffer)
	}
	if err := l.write(next.req); err != nil {
		next.done(nil, notDeliveredError(l.node, next.req, l.failureCause(err)))
		return false
	}
	resp, correlation := next.req.ResponseKind(), l.correlation
	var interruption kmsg.Request
	var err error
	if next.isLongPoll {
		interruption, err = l.awaitLongPoll(next)
	}
	if err == nil {
		err = l.receive(resp, correlation, buffer)
	}
	if err != nil {
		next.done(nil, l.responseError(next.req, err))
		return false
	}
	l.attempts = 0
	// Read the second response before the callback, which may run until after the deadline of the connection.
	usable := interruption == nil || l.receive(interruption.ResponseKind(), l.correlation, new([]byte)) == nil
	next.done(resp, nil)
	return usable
}

// awaitLongPoll waits until the response to a long poll begins to arrive, or until Client.EndLongPoll is called. In the
// second case it sends and returns an ApiVersions request, whose only purpose is to make the node end the long poll.
// The caller must read both responses.
func (l *link) awaitLongPoll(poll *call) (interruption kmsg.Request, err error) {
	if !l.setPolling(true, poll) {
		_, err := l.in.Peek(1)
		if ending := l.setPolling(false, poll); !ending || !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, err
		}
	}
	interruption = kmsg.NewPtrApiVersionsRequest()
	return interruption, l.write(interruption)
}

// setPolling sets link.polling, and reports whether the long poll is to be ended. In that case the goroutine does not
// count as polling, and the connection gets the deadline of an ordinary request.
func (l *link) setPolling(polling bool, poll *call) (ending bool) {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	ending = l.endPoll && !l.cannotEndPolls && l.ctx.Err() == nil
	l.polling = polling && !ending
	if ending {
		_ = l.conn.SetDeadline(time.Now().Add(min(time.Until(poll.deadline), l.client.o.RequestTimeout)))
	}
	return ending
}

// roundTrip sends a request and reads its response, which aliases the buffer.
func (l *link) roundTrip(req kmsg.Request, resp kmsg.Response, buffer *[]byte) error {
	if err := l.write(req); err != nil {
		return notDeliveredError(l.node, req, l.failureCause(err))
	}
	if err := l.receive(resp, l.correlation, buffer); err != nil {
		return l.responseError(req, err)
	}
	return nil
}

// receive reads the next response, which must have the given correlation ID. The response aliases the buffer.
func (l *link) receive(resp kmsg.Response, correlation int32, buffer *[]byte) error {
	frame, err := l.read(buffer)
	if err != nil {
		return err
	}
	if correlation == l.correlation && l.in.Buffered() > 0 {
		return fmt.Errorf("%w: the response claims to have %d bytes, but more follow", ErrInvalidFrame, len(frame))
	}
	if resp.Key() == protocol.APIVersionsKey && isUnsupportedVersion(frame) {
		resp.SetVersion(0)
	}
	id, err := protocol.DecodeResponse(resp, frame)
	if err == nil && id != correlation {
		err = fmt.Errorf("the response has correlation ID %d instead of %d", id, correlation)
	}
	return err
}

// responseError describes the failure of a request that the node may have received.
func (l *link) responseError(req kmsg.Request, err error) error {
	return fmt.Errorf("%s to node %d: %w", protocol.KeyName(req.Key()), l.node, l.failureCause(err))
}

// failureCause returns ErrDisconnected if the client has aborted this connection, and err otherwise.
func (l *link) failureCause(err error) error {
	if l.ctx.Err() != nil {
		return ErrDisconnected
	}
	return err
}

// write writes a request to the connection. It returns an error only if the write was incomplete. An error therefore
// guarantees that the remote node has not processed the request.
func (l *link) write(req kmsg.Request) error {
	buffer := l.client.buffers.Get().(*[]byte)
	defer l.client.buffers.Put(buffer)
	l.correlation++
	*buffer = l.client.formatter.AppendRequest((*buffer)[:0], req, l.correlation)
	if *buffer == nil {
		return protocol.ErrStringTooLong
	}
	if n, err := l.conn.Write(*buffer); n < len(*buffer) {
		return err
	}
	return nil
}

// minGrowBytes is the minimum number of bytes by which the read buffer grows while a response is being received.
const minGrowBytes = 64 << 10

// read returns the next response without its size prefix. It allocates no memory until bytes arrive.
func (l *link) read(buffer *[]byte) ([]byte, error) {
	prefix, err := l.in.Peek(4)
	if err != nil {
		return nil, err
	}
	size := int(int32(binary.BigEndian.Uint32(prefix)))
	if size < 0 || size > l.client.o.MaxResponseBytes {
		return nil, fmt.Errorf("%w: the response claims to have %d bytes", ErrInvalidFrame, size)
	}
	_, _ = l.in.Discard(len(prefix)) // The bytes are buffered, so this cannot fail.
	frame := slices.Grow((*buffer)[:0], min(size, readBufferBytes))
	for err == nil && len(frame) < size {
		if len(frame) == cap(frame) {
			frame = slices.Grow(frame, min(size-len(frame), max(len(frame), minGrowBytes)))
		}
		var n int
		n, err = l.in.Read(frame[len(frame):min(cap(frame), size)])
		frame = frame[:len(frame)+n]
	}
	*buffer = frame
	if len(frame) < size {
		return nil, fmt.Errorf("the response ends after %d of %d bytes: %w", len(frame), size, err)
	}
	return frame, nil
}
