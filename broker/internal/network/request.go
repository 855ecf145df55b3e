package network

import (
	"context"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handler answers requests.
type Handler interface {
	// Handle is called for each request of a connection, one after the other. For
	// each it must call exactly one of Respond, RespondNothing and Close, once, from any
	// goroutine. If it returns before that, the connection's next request is held until
	// that call, or until Park; no goroutine waits for it. ctx ends with the connection, and
	// soon after Shutdown has been called; a handler that blocks must answer and return then.
	Handle(ctx context.Context, r *Request)
}

// Request is one request of a client. It belongs to the handler until the
// handler has both responded and returned; then its memory is used again.
type Request struct {
	Conn   *Conn
	Header protocol.Header
	// Body is the request behind the header. It is frame memory: valid until
	// the response or Release.
	Body []byte
	// Size is the size of the frame in bytes, without its size field.
	Size int
	// ReceivedAt is when the frame was complete.
	ReceivedAt time.Time
	// FromFollower is set by the handler of a fetch that a follower sent, and
	// Waited to the time for which a handler waited for others on the connection's
	// goroutine. Both are for the Observer, and set before the answer.
	FromFollower bool
	Waited       time.Duration

	frame   *buffer
	dropped bool     // See Drop.
	raw     bool     // See Framing.
	next    *Request // The next request in flight on the connection.

	// handledAt is when Handle returned, with an Observer.
	handledAt time.Time

	// The fields below are guarded by Conn.mu until the request is answered.
	response Response
	expected bool // A response is expected, not RespondNothing.
	answered bool
	parked   bool
	hurry    func() // What Suspend was given.
	// respondedAt is zero without an Observer.
	respondedAt   time.Time
	responseBytes int64
	throttle      time.Duration
}

// Respond answers the request. The response's message and parts, and what they
// alias, must stay untouched until its Done is called. It never blocks.
func (r *Request) Respond(resp Response) { r.complete(resp, true) }

// RespondNothing ends a request to which the client expects no response
// (Produce with acks=0).
func (r *Request) RespondNothing() { r.complete(Response{}, false) }

// Close closes the connection instead of answering, and logs the reason.
// Responses to earlier requests that are not written yet are dropped.
func (r *Request) Close(reason error) {
	r.Conn.Blame("Closing connection after a request that cannot be answered", r.Header.ClientID, reason)
	r.Conn.close(ClosedByHandler)
	r.complete(Response{}, false)
}

// Drop has the connection closed at the moment of the answer, instead of sending
// it. It is for tests of clients, and must be called before the request is handled.
func (r *Request) Drop() { r.dropped = true }

// Park lets the connection go on with its next request, when Handle has returned, although
// this one is not answered yet. Responses stay in order. Whoever owns the request may
// call it at any time before the answer, on any goroutine: a Produce that has to wait before it
// appends returns from Handle, and parks when it has appended; the client's next batch
// cannot overtake it.
func (r *Request) Park() {
	c := r.Conn
	c.mu.Lock()
	r.parked = true
	c.mu.Unlock()
	c.wake()
}

// Mute is Response.Throttle from now on, for a request that parks or has no response. It must be
// called before the answer.
func (r *Request) Mute(d time.Duration) {
	r.Conn.mu.Lock()
	defer r.Conn.mu.Unlock()
	r.muteLocked(d)
}

func (r *Request) muteLocked(d time.Duration) {
	if d <= 0 {
		return
	}
	r.throttle = d
	if until := time.Now().Add(d); until.After(r.Conn.mutedUntil) {
		r.Conn.mutedUntil = until
	}
}

// Suspend says that the request may wait for long. hurry is called if the client has gone or
// the server is about to end: the answer must come soon then. It is called with locks
// held that Respond takes, at most once, and not after the answer. Suspend must be
// called before the request becomes visible to another goroutine.
func (r *Request) Suspend(hurry func()) {
	c := r.Conn
	c.mu.Lock()
	r.hurry = hurry
	// The context alone is not enough: close cancels it a little later, and Evict does not cancel it.
	if c.ctx.Err() != nil || c.phase.Load() >= closing || c.reason == ClosedAuthentication {
		c.hurryLocked()
	}
	c.mu.Unlock()
}

// Release returns the frame's memory back before the response, for requests that
// wait long. Body must not be used afterwards. The caller must be the one that
// will respond, or be ordered before it.
func (r *Request) Release() {
	if r.frame == nil {
		return
	}
	s := r.Conn.server
	s.buffers.put(r.frame)
	s.memory.release(r.Conn, int64(r.Size))
	r.frame, r.Body = nil, nil
}

// complete records the answer, and wakes the connection, which writes it when its turn has
// come. The caller may be a stranger: a follower's fetch that moved the high watermark, the
// flusher after a sync, a timer. It may complete hundreds of requests in a row, perhaps under
// a lock, and must not meet a client that does not read.
func (r *Request) complete(resp Response, expected bool) {
	c := r.Conn
	if r.dropped {
		c.close(ClosedByHandler)
	}
	c.mu.Lock()
	if r.answered { // Asserted only here: the arguments of Assert would be allocated.
		invariant.Assert(false, "%s request answered twice", protocol.KeyName(r.Header.Key))
	}
	r.response, r.expected, r.answered, r.hurry = resp, expected, true, nil
	r.muteLocked(resp.Throttle)
	if c.server.options.Observer != nil {
		r.respondedAt = time.Now()
	}
	over := c.phase.Load() == ended
	c.mu.Unlock()
	if over {
		now := time.Now()
		c.finish(r, now, now)
		return
	}
	c.wake() // The request may be somebody else's by now.
}

// times are the stages of a request that is done.
func (r *Request) times(started, sent time.Time) RequestTimes {
	handled := r.handledAt
	if handled.After(r.respondedAt) {
		handled = r.respondedAt // Answered before Handle returned.
	}
	return RequestTimes{
		Key: r.Header.Key, Version: r.Header.Version, FromFollower: r.FromFollower, Waited: r.Waited, Throttle: r.throttle,
		RequestBytes: int64(r.Size), ResponseBytes: r.responseBytes,
		Received: r.ReceivedAt, Handled: handled, Responded: r.respondedAt, SendStarted: started, Sent: sent,
	}
}

// Response is an answer: a message that network encodes, or the parts of a
// body that the handler encoded. The header is network's in both cases.
type Response struct {
	// Message is encoded in the version it carries, which must be the request's.
	Message kmsg.Response
	// Parts are the body if Message is nil, in the request's version.
	Parts []Part
	// Throttle mutes the connection for so long from now (quotas): the
	// response is sent, further requests are not read meanwhile. Of several the one that
	// ends last counts.
	Throttle time.Duration
	// Done, if not nil, is called once when the response has been written or
	// dropped. It runs on the writing goroutine and must not block.
	Done func()
}

// Part is a piece of a body: Bytes, or a range of a file.
type Part struct {
	Bytes []byte
	// File, Position and Size are the range, if File is not nil. The file must
	// stay open until Release. A range that turns out to reach beyond the
	// file's end closes the connection: the size is promised already.
	File     *os.File
	Position int64
	Size     int64
	copied   bool // The file cannot be sent from where it is.
	// Release, if not nil, is called once when the part has been written or dropped.
	Release func()
}

func (p *Part) size() int64 {
	if p.File != nil {
		return p.Size
	}
	return int64(len(p.Bytes))
}

// finish lets go of everything the response holds.
func (r *Response) finish() {
	for i := range r.Parts {
		if r.Parts[i].Release != nil {
			r.Parts[i].Release()
		}
	}
	if r.Done != nil {
		r.Done()
	}
	*r = Response{}
}
