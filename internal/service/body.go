package service

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/jackson"
)

const (
	// smallBody is the size in bytes up to which a body need not wait for memory.
	smallBody = 64 << 10
	// largeBodies is how many bodies of the largest size fit in memory at once.
	largeBodies = 4
	// maxLoginBody limits, in bytes, the body of a client that has not logged in. It is less than smallBody.
	maxLoginBody = 16 << 10
)

// Body reads a request's body in pieces that are held in memory, such as the records of a stream.
// A piece that is larger than moldau.http.max.request.bytes gives an *http.MaxBytesError, and a
// large one waits until there is memory for it.
type Body struct {
	host  *Host
	r     *http.Request
	from  io.Reader
	ahead []byte
	read  int64
	// memory is nil while the piece is small.
	memory *fair.Lease
}

// NewBody begins the first piece. The caller ends each one with Release.
func (h *Host) NewBody(r *http.Request) *Body { return &Body{host: h, r: r, from: r.Body} }

func (b *Body) Read(p []byte) (int, error) {
	if n := copy(p, b.ahead); n > 0 {
		b.ahead = b.ahead[n:]
		return n, nil
	}
	limit := b.host.Config.MaxRequestBytes
	if b.read >= smallBody && b.memory == nil {
		size := limit
		if b.r.ContentLength > 0 {
			size = min(size, b.r.ContentLength)
		}
		ctx, cancel := context.WithTimeout(b.r.Context(), Timeout/2)
		defer cancel()
		var err error
		if b.memory, err = b.host.bodies.Acquire(ctx, size); err != nil {
			return 0, err
		}
	}
	if b.read > limit {
		return 0, &http.MaxBytesError{Limit: limit}
	}
	n, err := b.from.Read(p[:min(int64(len(p)), smallBody, limit+1-b.read)])
	b.read += int64(n)
	return n, err
}

// Unread gives back what was read beyond the end of a piece.
func (b *Body) Unread(p []byte) { b.ahead = append(p, b.ahead...) }

// Release says that what was read so far is no longer held.
func (b *Body) Release() {
	b.memory.Release()
	b.read, b.memory = 0, nil
}

// bufferBody reads the body, so that it can be read again to be forwarded, and has a known length.
func (h *Host) bufferBody(r *http.Request) (release func(), err error) {
	if r.ContentLength == 0 {
		return func() {}, nil
	}
	if r.ContentLength > h.Config.MaxRequestBytes {
		return nil, &http.MaxBytesError{Limit: h.Config.MaxRequestBytes}
	}
	body := h.NewBody(r)
	all, err := io.ReadAll(body)
	if err != nil {
		body.Release()
		return nil, err
	}
	r.ContentLength = int64(len(all))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(all)), nil }
	r.Body, err = r.GetBody()
	return body.Release, err
}

// ReadJSON reads the body into v, which stays as it is if there is none. The error has the status
// 400 for what is not JSON, and 422 for JSON of another shape. Scalars are converted as by jackson.Unmarshal.
func ReadJSON(r *http.Request, v any) error {
	body, err := io.ReadAll(r.Body)
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return err
	}
	return JSONError(jackson.Unmarshal(body, v))
}

// JSONError returns an error of decoding a request as ReadJSON does.
func JSONError(err error) error {
	if shape, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return Errorf(http.StatusUnprocessableEntity, "In the request, %q cannot be this %s", shape.Field, shape.Value)
	}
	if err != nil && AsError(err).Code == http.StatusInternalServerError {
		return Errorf(http.StatusBadRequest, "The request is not valid JSON: %v", err)
	}
	return err
}

// WriteJSON answers with a value, as application/json unless a Content-Type is set.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	if w.Header().Get("Content-Type") == "" {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // Whoever asked is gone otherwise.
}

// stall is how long a stream waits for a client to take another smallBody bytes. What is large
// it has to take at slowest bytes a second: others wait for that memory.
const stall, slowest = 10 * time.Second, 256 << 10

// Stream is a response that may take any time, as long as its client reads. It buffers nothing
// beyond what the server does.
type Stream struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

// NewStream lifts the bounds on the time of a request and its response.
func NewStream(w http.ResponseWriter) *Stream {
	if resp, ok := w.(*response); ok {
		resp.timeout.Stop()
	}
	s := &Stream{w: w, control: http.NewResponseController(w)}
	w.Header().Set("X-Accel-Buffering", "no")                                              // For nginx.
	_, _ = s.control.SetReadDeadline(time.Time{}), s.control.SetWriteDeadline(time.Time{}) // Not every writer has them.
	return s
}

func (s *Stream) Write(p []byte) (written int, err error) {
	for began := time.Now(); written < len(p) && err == nil; {
		if time.Since(began) > stall+time.Duration(written/slowest)*time.Second {
			_ = s.control.SetWriteDeadline(began) // So that nothing is sent after the gap.
			_, _ = s.w.Write(p[written:])
			return written, cmp.Or(s.control.Flush(), os.ErrDeadlineExceeded)
		}
		var n int
		s.allow()
		n, err = s.w.Write(p[written:min(written+smallBody, len(p))])
		written += n
	}
	return written, err
}

// Flush sends what has been written.
func (s *Stream) Flush() error {
	s.allow()
	return s.control.Flush()
}

func (s *Stream) allow() { _ = s.control.SetWriteDeadline(time.Now().Add(stall)) } // As above.
