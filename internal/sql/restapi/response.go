package restapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"sync"
	"time"
)

const (
	// flushBytes is the size at which a response is sent although it is incomplete.
	flushBytes = 32 << 10
	// keepAliveInterval is shorter than the idle timeouts of common proxies.
	keepAliveInterval = 15 * time.Second
	// flushDelay is how long the rows of a query that ends may wait for further rows.
	flushDelay = 50 * time.Millisecond
	// writeTimeout is the time that a client has to receive the end of a response, or a WebSocket message.
	writeTimeout = 10 * time.Second
)

// response buffers the body of a response. A short result therefore needs one write, and can still be replaced by an
// error. Only the keep-alive timer uses it concurrently with the handler.
type response struct {
	w      http.ResponseWriter
	stream Stream
	// isUnbuffered makes each call of write send its data.
	isUnbuffered bool

	mu     sync.Mutex // mu guards the fields below. It is held during writes, which time out.
	status int
	buffer []byte
	// isCommitted is true if the status has been sent.
	isCommitted bool
	// isClosed is true if w must no longer be used.
	isClosed bool
	timer    *time.Timer
	// isFlushDue is true if flushSoon has advanced the timer.
	isFlushDue bool
}

func (r *response) setContentType(name string) { r.w.Header().Set("Content-Type", name) }

// reply replaces the buffered response with a JSON value. The response must not be committed.
func (r *response) reply(status int, v any) error {
	r.setContentType(typeJSON)
	r.status, r.buffer = status, marshal(v)
	return nil
}

// write adds to the body. If the response has a keep-alive message, the parts must end where that message may follow.
func (r *response) write(parts ...[]byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, part := range parts {
		r.buffer = append(r.buffer, part...)
	}
	if len(r.buffer) < flushBytes && !r.isUnbuffered {
		return nil
	}
	return r.flushLocked()
}

func (r *response) flush() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flushLocked()
}

func (r *response) flushLocked() error {
	if err := r.sendLocked(); err != nil {
		return err
	}
	err := r.stream.Flush()
	// With HTTP/2, the deadline that the Stream has set would also end a response that only waits for rows.
	r.setDeadline(time.Time{})
	return err
}

func (r *response) sendLocked() error {
	if !r.isCommitted {
		r.isCommitted = true
		r.w.WriteHeader(r.status)
	}
	_, err := r.stream.Write(r.buffer)
	r.buffer = r.buffer[:0]
	if cap(r.buffer) > 2*flushBytes {
		r.buffer = nil
	}
	return err
}

func (r *response) setDeadline(t time.Time) {
	_ = http.NewResponseController(r.w).SetWriteDeadline(t) // Not every ResponseWriter supports deadlines.
}

// keepAlive sends a message periodically, until settle or close is called.
func (r *response) keepAlive(message string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.timer = time.AfterFunc(keepAliveInterval, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.timer == nil {
			return
		}
		if !r.isFlushDue {
			r.buffer = append(r.buffer, message...)
		}
		r.isFlushDue = false
		if r.flushLocked() == nil {
			r.timer.Reset(keepAliveInterval)
		}
	})
}

// flushSoon sends the buffer after flushDelay, so that a short response still needs only one write. It requires an
// earlier call of keepAlive.
func (r *response) flushSoon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil && !r.isFlushDue {
		r.isFlushDue = true
		r.timer.Reset(flushDelay)
	}
}

// settle stops the keep-alive messages, and reports whether the status has been sent.
func (r *response) settle() (isCommitted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil {
		r.timer.Stop()
		r.timer = nil
	}
	return r.isCommitted
}

func (r *response) close() {
	r.settle()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isClosed {
		r.setDeadline(time.Now().Add(writeTimeout))
		_ = r.sendLocked() // An error means that the client has disconnected.
	}
}

// marshal encodes a value of this package. It keeps < and >, which are part of the names of types.
func marshal(v any) []byte {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		panic(err) // This is a bug. net/http logs it, and ends only this response.
	}
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n"))
}

// nonNil returns a slice whose JSON is [] instead of null.
func nonNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// convert applies fn to each element. The result is not nil.
func convert[T, U any](list []T, fn func(T) U) []U {
	result := make([]U, len(list))
	for i, element := range list {
		result[i] = fn(element)
	}
	return result
}

// orNull returns a value whose JSON is null instead of "".
func orNull(text string) any {
	if text == "" {
		return nil
	}
	return text
}
