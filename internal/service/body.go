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
	// smallBody is the size in bytes up to which a request body does not count toward the Host's total memory limit for
	// bodies.
	smallBody = 64 << 10
	// largeBodies is the number of request bodies of the maximum size that may be in memory at once.
	largeBodies = 4
	// maxLoginBody limits, in bytes, the body of a client that has not logged in. It is less than smallBody.
	maxLoginBody = 16 << 10
)

// Body reads an HTTP request body in parts that the caller buffers one at a time, such as the records of a streaming
// produce request. Read returns an *http.MaxBytesError if a part exceeds moldau.http.max.request.bytes. For a part
// larger than 64 KiB, Read blocks until it has reserved memory.
type Body struct {
	host       *Host
	r          *http.Request
	source     io.Reader
	pushedBack []byte
	read       int64
	// memory is the memory reservation for the part of the request body that is being read, such as one record of a
	// stream. It is nil while that part is no larger than smallBody.
	memory *fair.Lease
}

// NewBody returns a Body for reading a request in pieces, such as the records of a stream. The caller must call Release
// after each piece.
func (h *Host) NewBody(r *http.Request) *Body { return &Body{host: h, r: r, source: r.Body} }

func (b *Body) Read(p []byte) (int, error) {
	if n := copy(p, b.pushedBack); n > 0 {
		b.pushedBack = b.pushedBack[n:]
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
	n, err := b.source.Read(p[:min(int64(len(p)), smallBody, limit+1-b.read)])
	b.read += int64(n)
	return n, err
}

// Unread pushes p back, so that the next Read returns it. A buffering decoder uses it for bytes that it has read beyond
// the end of the current record.
func (b *Body) Unread(p []byte) { b.pushedBack = append(p, b.pushedBack...) }

// Release frees the memory reserved for the piece of the request body that was just read, and starts a new piece.
func (b *Body) Release() {
	b.memory.Release()
	b.read, b.memory = 0, nil
}

// bufferBody reads the whole body into memory, so that its length is known and Forward can read it again. The caller
// must call release when the request is finished.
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

// ReadJSON decodes the request's body into v, and leaves v unchanged if the body is empty. The error has the status 400
// for invalid JSON, and 422 for JSON that does not fit v. Scalars are converted as by jackson.Unmarshal.
func ReadJSON(r *http.Request, v any) error {
	body, err := io.ReadAll(r.Body)
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return err
	}
	return JSONError(jackson.Unmarshal(body, v))
}

// JSONError converts an error from decoding a request into the *Error that ReadJSON would return.
func JSONError(err error) error {
	if typeErr, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return Errorf(http.StatusUnprocessableEntity, "In the request, the field %q cannot be of type %s",
			typeErr.Field, typeErr.Value)
	}
	if err != nil && AsError(err).Code == http.StatusInternalServerError {
		return Errorf(http.StatusBadRequest, "The request is not valid JSON: %v", err)
	}
	return err
}

// WriteJSON writes v as the response. It uses application/json unless a Content-Type is already set.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	if w.Header().Get("Content-Type") == "" {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // Ignore a write error, which means that the client has disconnected.
}

// streamStallTimeout is the write timeout of a streaming response, per chunk of smallBody bytes. minStreamRate is the
// minimum rate, in bytes per second, at which a client must read a large write, because other requests may be waiting
// for its memory.
const streamStallTimeout, minStreamRate = 10 * time.Second, 256 << 10

// Stream is a streaming HTTP response. It has no time limit as long as the client keeps reading. It does no buffering
// of its own.
type Stream struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

// NewStream removes the time limits of a request and its response, and returns the response as a Stream.
func NewStream(w http.ResponseWriter) *Stream {
	if resp, ok := w.(*response); ok {
		resp.timeout.Stop()
	}
	s := &Stream{w: w, control: http.NewResponseController(w)}
	w.Header().Set("X-Accel-Buffering", "no") // This header disables response buffering in nginx.
	// Ignore the errors, because not every ResponseWriter supports deadlines.
	_ = s.control.SetReadDeadline(time.Time{})
	_ = s.control.SetWriteDeadline(time.Time{})
	return s
}

func (s *Stream) Write(p []byte) (written int, err error) {
	for began := time.Now(); written < len(p) && err == nil; {
		if time.Since(began) > streamStallTimeout+time.Duration(written/minStreamRate)*time.Second {
			// The client reads too slowly. Set a write deadline in the past and write once more, so that the connection
			// fails and no later data can follow the unsent bytes.
			_ = s.control.SetWriteDeadline(began)
			_, _ = s.w.Write(p[written:])
			return written, cmp.Or(s.control.Flush(), os.ErrDeadlineExceeded)
		}
		var n int
		s.extendDeadline()
		n, err = s.w.Write(p[written:min(written+smallBody, len(p))])
		written += n
	}
	return written, err
}

// Flush sends the buffered data to the client.
func (s *Stream) Flush() error {
	s.extendDeadline()
	return s.control.Flush()
}

// Ignore the error, because not every ResponseWriter supports deadlines.
func (s *Stream) extendDeadline() { _ = s.control.SetWriteDeadline(time.Now().Add(streamStallTimeout)) }
