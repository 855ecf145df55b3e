package network

import (
	"errors"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// Whether a connection is served.
const (
	asleep int32 = iota // There is nothing to do.
	awake               // Somebody serves it.
	woken               // Somebody does, or is about to, and something has changed since he looked.
)

// The phases of a connection, which only go forward.
const (
	open      int32 = iota
	draining        // Nothing is read any more. What was is answered.
	lingering       // All is answered. The client reads it, and hangs up.
	closing         // Whoever serves it ends it.
	ended
)

const (
	// maxInFlight bounds the unanswered requests of one connection that the server
	// has read. Java producers send up to 5, librdkafka as many as it likes.
	maxInFlight = 64
	// turnSteps is how much is done on a connection before it is the others' turn. That
	// many answers to Produce at most are written together, if the client has sent more
	// without waiting for them: on loopback, and with a network card, an answer costs as much as
	// appending its batch.
	turnSteps = 8
)

// prompt reports whether the handler of an API does not wait, so that requests may be
// handled while earlier ones are unanswered. All others come one by one, as in Kafka.
func (c *Conn) prompt(key int16) bool {
	return key == int16(kmsg.Produce) || key == int16(kmsg.Fetch) && !c.server.options.FetchBlocks
}

// wake has the connection served after something has changed that it may wait for. It
// does not block, and may be called with locks held.
func (c *Conn) wake() {
	if c.service.Swap(woken) == asleep {
		c.link.serve()
	}
}

// run serves the connection for a turn. If it returns false there is nothing left to do, and
// the connection may be in somebody else's hands already.
func (c *Conn) run() (again bool) {
	for range turnSteps {
		c.service.Store(awake) // What changes from here on is seen, or has it served again.
		if !c.step() {
			return c.phase.Load() != ended && !c.service.CompareAndSwap(awake, asleep)
		}
	}
	c.flush()
	return true
}

// runAlone serves the connection on a goroutine that does nothing else.
func (c *Conn) runAlone() {
	for c.run() {
	}
}

// step does what is next. It returns false if there is nothing to do.
func (c *Conn) step() bool {
	switch c.phase.Load() {
	case closing:
		c.end()
		return false
	case lingering:
		return c.discard()
	}
	r, err := c.next()
	switch {
	case err == errWait: //nolint:errorlint // Links return it bare.
		return c.flush() || c.linger()
	case err != nil:
		c.flush()
		c.readFailed(err)
	default:
		key := r.Header.Key
		if c.handle(r); key != int16(kmsg.Produce) {
			c.flush()
		}
	}
	return true
}

// mayBegin returns errWait if a request of that API has to wait. What it waits for wakes
// the connection.
func (c *Conn) mayBegin(key int16) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch last := c.tail; {
	case last != nil && !last.answered && !last.parked:
		if c.gone.Load() {
			return io.EOF // Who has gone waits for no answer.
		}
		return errWait
	case c.out != nil, c.inFlight >= maxInFlight, c.inFlight > 0 && !c.prompt(key):
		return errWait
	case c.mutedUntil.IsZero():
		return nil
	}
	if wait := time.Until(c.mutedUntil); wait > 0 {
		c.after(wait, c.wake)
		return errWait
	}
	c.mutedUntil = time.Time{}
	return nil
}

// after sets the connection's only timer.
func (c *Conn) after(d time.Duration, f func()) {
	if c.alarm != nil {
		c.alarm.Stop()
	}
	c.alarm = time.AfterFunc(d, f)
}

func (c *Conn) handle(r *Request) {
	c.mu.Lock()
	if c.tail == nil {
		c.head = r
	} else {
		c.tail.next = r
	}
	c.tail = r
	c.inFlight++
	c.mu.Unlock()
	if !c.prompt(r.Header.Key) {
		_ = c.fill(1) // So that the link notices if the client goes meanwhile. An error comes again.
		c.link.standAside()
	}
	c.handler.Handle(c.ctx, r)
	if c.server.options.Observer != nil {
		r.handledAt = time.Now()
	}
}

// flush writes the answers that are there, up to the first that is missing. It returns
// false if there are none, or the client has to read before the rest can be written.
func (c *Conn) flush() bool {
	if c.out == nil {
		run := c.takeAnswered()
		if run == nil {
			return false
		}
		c.out = c.server.senders.get(run)
	}
	err := c.out.send(c)
	if err == errWait { //nolint:errorlint // Links return it bare.
		return false
	}
	if err != nil {
		c.sendFailed(err)
	}
	c.finishRun()
	return true
}

// takeAnswered takes the answered requests off the head of the list.
func (c *Conn) takeAnswered() (run *Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var last *Request
	for r := c.head; r != nil && r.answered; r = r.next {
		last = r
	}
	if last == nil {
		return nil
	}
	run, c.head = c.head, last.next
	last.next = nil
	if c.head == nil {
		c.tail = nil
	}
	c.moved(time.Now()) // From now on it is the client's turn, see idleSince.
	c.writing = true
	return run
}

// finishRun lets go of what was written, or will never be.
func (c *Conn) finishRun() {
	out, sent, n := c.out, time.Now(), 0
	c.out = nil
	c.moved(sent)
	for r := out.run; r != nil; n++ {
		next := r.next
		c.finish(r, out.started, sent)
		r = next
	}
	c.server.senders.put(out)
	c.mu.Lock()
	c.inFlight -= n
	c.writing = false
	c.mu.Unlock()
}

func (c *Conn) finish(r *Request, started, sent time.Time) {
	r.response.finish()
	if observer := c.server.options.Observer; observer != nil {
		observer.RequestDone(c, r.times(started, sent))
	}
	c.server.recycle(r)
}

func (c *Conn) sendFailed(err error) {
	var unreadable *rangeError
	var unsendable *encodeError
	switch {
	case errors.As(err, &unreadable):
		c.server.logUnreadable(c, err)
	case errors.As(err, &unsendable):
		c.Blame("Closing connection after a request that cannot be answered", c.header.ClientID, err)
	}
	c.close(ClosedIOError)
}

// readFailed decides what the end of reading means.
func (c *Conn) readFailed(err error) {
	var malformed *protocol.MalformedError
	var frame *frameError
	switch {
	case errors.As(err, &malformed), errors.As(err, &frame):
		c.Blame("Closing connection that sent no valid request", c.header.ClientID, err)
		c.close(ClosedMalformed)
	case errors.Is(err, io.EOF):
		// The client is gone, or sends no more: Kafka drops what it still
		// waited for, too.
		c.close(ClosedByClient)
	default:
		c.close(ClosedIOError)
	}
}

// drain makes the connection end as soon as nothing is in flight.
func (c *Conn) drain() {
	c.mu.Lock()
	if c.phase.Load() == open {
		c.phase.Store(draining)
	}
	c.mu.Unlock()
	c.wake()
}

const (
	// lingerProbe is how long a drained connection may be silent before it is closed.
	lingerProbe = 25 * time.Millisecond
	// lingerMax bounds the wait for a client that is still sending.
	lingerMax = 500 * time.Millisecond
)

// linger lets a client that is still sending read its last answers, when the
// connection has drained: it reads the end of the stream behind them and hangs up.
// Closing a socket with unread requests in it resets the connection instead, and
// the system drops the answers that it has not delivered yet.
func (c *Conn) linger() bool {
	c.mu.Lock()
	drained := c.phase.Load() == draining && c.inFlight == 0
	if drained {
		c.phase.Store(lingering)
	}
	c.mu.Unlock()
	if !drained {
		return false
	}
	if c.link.closeWrite() != nil {
		c.close(ClosedShutdown)
		return true
	}
	c.stillSends = c.incoming.frame != nil || len(c.in.buffered()) > 0
	wait := lingerProbe
	if c.stillSends {
		wait = lingerMax
	}
	c.after(wait, func() { c.close(ClosedShutdown) })
	return true
}

// discard reads what nobody will answer.
func (c *Conn) discard() bool {
	_, err := c.link.read(c.in.bytes[:])
	switch {
	case err == errWait: //nolint:errorlint // Links return it bare.
		return false
	case err != nil:
		c.close(ClosedShutdown)
	case !c.stillSends:
		c.stillSends = true
		c.after(lingerMax, func() { c.close(ClosedShutdown) })
	}
	return true
}

// close ends the connection. Only the first call counts.
func (c *Conn) close(reason CloseReason) {
	c.mu.Lock()
	if c.phase.Load() >= closing {
		c.mu.Unlock()
		return
	}
	c.phase.Store(closing)
	if c.reason != ClosedAuthentication { // See Dismiss.
		c.reason = reason
	}
	c.hurryLocked()
	c.mu.Unlock()
	c.cancel()
	c.link.interrupt()
	c.wake()
}

// hurryLocked has requests that wait for long answered soon.
func (c *Conn) hurryLocked() {
	for r := c.head; r != nil; r = r.next {
		if r.hurry != nil {
			r.hurry()
			r.hurry = nil
		}
	}
}

// end lets go of everything. Requests that are not answered yet are on their own.
func (c *Conn) end() {
	c.link.close()
	c.dropFrame()
	c.server.memory.forget(c)
	if c.alarm != nil {
		c.alarm.Stop()
	}
	if c.out != nil {
		c.finishRun()
	}
	var answered *Request
	c.mu.Lock()
	c.phase.Store(ended)
	for r := c.head; r != nil; {
		next := r.next
		r.next = nil
		if r.answered {
			r.next, answered = answered, r
		}
		r = next
	}
	c.head, c.tail, c.inFlight = nil, nil, 0
	c.mu.Unlock()
	for now := time.Now(); answered != nil; {
		next := answered.next
		c.finish(answered, now, now)
		answered = next
	}
	c.server.removeConn(c)
}

func (c *Conn) moved(now time.Time) { c.lastMoved.Store(int64(now.Sub(c.server.started))) }

// idleSince tells since when nothing has moved although it is the client's
// turn: to send, or to read what is being written.
func (c *Conn) idleSince() (time.Time, bool) {
	c.mu.Lock()
	clientsTurn := c.inFlight == 0 || c.writing
	c.mu.Unlock()
	return c.server.started.Add(time.Duration(c.lastMoved.Load())), clientsTurn
}
