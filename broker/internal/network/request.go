package network

import (
	"context"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handler responds to requests.
type Handler interface {
	// Handle is called for each request of a connection, sequentially. The handler must call exactly one of Respond,
	// RespondNothing and Close, exactly once, from any goroutine. If Handle returns before that call, the connection's
	// next request is delayed until that call or until Park, without blocking a goroutine. ctx is canceled when the
	// connection closes, and shortly after Shutdown is called. A handler that blocks must then respond and return.
	Handle(ctx context.Context, r *Request)
}

// Request is a client request. The handler owns it until the handler has both responded and returned. After that, its
// memory is reused.
type Request struct {
	Conn   *Conn
	Header protocol.Header
	// Body is the part of the frame that follows the header. It is valid until the handler responds or calls Release.
	Body []byte
	// Size is the size of the frame in bytes, without its size field.
	Size int
	// ReceivedAt is the time at which the last byte of the frame was read.
	ReceivedAt time.Time
	// FromFollower and Waited are for request metrics, and the handler must set them before it responds. FromFollower
	// is true for a Fetch request from a follower. The next request of the connection then ends the long poll (see
	// Suspend). Waited is the time for which the handler blocked while waiting for other components.
	FromFollower bool
	Waited       time.Duration

	frame *buffer
	// dropped is true if the server must close the connection instead of sending the response. See Drop.
	dropped bool
	raw     bool     // raw is true if the frame has no Kafka request header (see Framing.Raw).
	next    *Request // next is the next in-flight request of the connection.

	// handledAt is the time at which Handle returned. It is set only if there is an Observer.
	handledAt time.Time

	// The fields below are guarded by Conn.mu until the request is completed.
	response    Response
	hasResponse bool // hasResponse is false if the request was completed without a response.
	completed   bool
	parked      bool
	// forceComplete makes the handler of a long-running request respond soon. It is called if the client disconnects or
	// the server shuts down.
	forceComplete func()
	// respondedAt is the completion time. It is set only if there is an Observer.
	respondedAt   time.Time
	responseBytes int64
	throttle      time.Duration
}

// Respond completes the request with a response. It never blocks. The response's message and parts, and any memory that
// they reference, must not be modified until the response's Done function is called.
func (r *Request) Respond(resp Response) { r.complete(resp, true) }

// RespondNothing ends a request to which the client expects no response
// (Produce with acks=0).
func (r *Request) RespondNothing() { r.complete(Response{}, false) }

// Close logs the reason and closes the connection instead of responding. Responses to earlier requests that have not
// been written yet are dropped.
func (r *Request) Close(reason error) {
	r.Conn.LogClientError("Closing connection after a request that cannot be handled", r.Header.ClientID, reason)
	r.Conn.close(ClosedByHandler)
	r.complete(Response{}, false)
}

// Drop makes the server close the connection instead of sending the response. It is meant for fault injection in client
// tests, and must be called before the request is handled.
func (r *Request) Drop() { r.dropped = true }

// Park marks the request as waiting for an asynchronous response. The connection may then start its next request once
// Handle has returned. Responses are still written in order.
//
// The handler may call Park from any goroutine at any time before it responds. For example, a Produce request may have
// to wait before it appends. Its handler then calls Park only after the append, so that the client's next batch cannot
// be appended first.
func (r *Request) Park() {
	c := r.Conn
	c.mu.Lock()
	r.parked = true
	c.mu.Unlock()
	c.wake()
}

// Mute stops reading from the connection for the duration d to enforce a quota, like Response.Throttle. It is meant for
// requests whose response comes later (see Park) or that have none. It must be called before the request is completed.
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

// Suspend indicates that the request may wait for a long time. It must be called before the request becomes visible to
// another goroutine.
//
// The server calls forceComplete if the client disconnects or the server shuts down, and the handler must then respond
// soon. If FromFollower is set, it also does so when the next request of the connection arrives. The callback is called
// at most once and never after the response. It must not call Respond directly, because the server holds a lock that
// Respond acquires.
func (r *Request) Suspend(forceComplete func()) {
	c := r.Conn
	c.mu.Lock()
	r.forceComplete = forceComplete
	// End the long poll immediately if the connection is already closing. Checking c.ctx is not enough. That context is
	// canceled later in the close sequence, and is not canceled at all if the client's credential was revoked.
	if c.ctx.Err() != nil || c.phase.Load() >= phaseClosing || c.reason == ClosedAuthentication {
		c.forceCompleteLocked()
	}
	c.mu.Unlock()
}

// Release frees the frame's memory before the response is sent, which is useful for requests that wait for a long time.
// Body must not be used afterwards. The call must happen before the call that completes the request.
func (r *Request) Release() {
	if r.frame == nil {
		return
	}
	s := r.Conn.server
	s.buffers.put(r.frame)
	s.memory.release(r.Conn, int64(r.Size))
	r.frame = nil
	r.Body = nil
}

// complete records the response and wakes the connection, which writes the response in request order. The caller may be
// any goroutine, such as a follower's fetch that advanced the high watermark, the flusher after a sync, or a timer.
// Such a caller may complete hundreds of requests in a row while it holds a lock, so complete must never block on a
// client.
func (r *Request) complete(resp Response, hasResponse bool) {
	c := r.Conn
	if r.dropped {
		c.close(ClosedByHandler)
	}
	c.mu.Lock()
	if r.completed { // The if statement avoids allocating the arguments of Assert for every request.
		invariant.Assert(false, "%s request completed twice", protocol.KeyName(r.Header.Key))
	}
	r.response = resp
	r.hasResponse = hasResponse
	r.completed = true
	r.forceComplete = nil
	r.muteLocked(resp.Throttle)
	if c.server.options.Observer != nil {
		r.respondedAt = c.server.now()
	}
	closed := c.phase.Load() == phaseClosed
	c.mu.Unlock()
	if closed {
		now := time.Now()
		c.finish(r, now, now)
		return
	}
	c.wake() // Do not use r here, because another goroutine may already have returned the request to the pool.
}

// times returns the timestamps of a finished request.
func (r *Request) times(started, sent time.Time) RequestTimes {
	handled := r.handledAt
	if handled.After(r.respondedAt) {
		handled = r.respondedAt // The handler responded before Handle returned.
	}
	return RequestTimes{
		Key:           r.Header.Key,
		Version:       r.Header.Version,
		FromFollower:  r.FromFollower,
		Waited:        r.Waited,
		Throttle:      r.throttle,
		RequestBytes:  int64(r.Size),
		ResponseBytes: r.responseBytes,
		Received:      r.ReceivedAt,
		Handled:       handled,
		Responded:     r.respondedAt,
		SendStarted:   started,
		Sent:          sent,
	}
}

// Response is either a message that this package encodes, or the parts of a body that the handler has encoded. This
// package writes the response header in both cases.
type Response struct {
	// Message is the response body. Its Version field must equal the request's API version.
	Message kmsg.Response
	// Parts is the encoded body, in the request's version. It is used if Message is nil.
	Parts []Part
	// Throttle mutes the connection for this long, starting now, to enforce a quota. The response is sent immediately,
	// but no further request is read until the time has passed. If throttles overlap, the latest end time applies.
	Throttle time.Duration
	// Done, if not nil, is called once when the response has been written or
	// dropped. It runs on the writing goroutine and must not block.
	Done func()
}

// Part is a piece of a response body, either Bytes or a range of a file.
type Part struct {
	Bytes []byte
	// File, Position and Size describe a byte range if File is not nil. The file must stay open until Release is
	// called. If the range extends past the end of the file, the connection is closed, because the response size has
	// already been sent.
	File     *os.File
	Position int64
	Size     int64
	// cached is true if the file range has been found in the page cache.
	cached bool
	// copied is true if the file range must be copied through memory because the connection cannot use sendfile.
	copied bool
	// Release, if not nil, is called once when the part has been written or dropped.
	Release func()
}

func (p *Part) size() int64 {
	if p.File != nil {
		return p.Size
	}
	return int64(len(p.Bytes))
}

// finish calls the response's Release and Done callbacks and clears the response.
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
