package service

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/fair"
)

// finalWriteTimeout is how long a client has to receive the remainder of a response after its request was stopped.
const finalWriteTimeout = time.Second

var errTimeout = Errorf(50003, "The request took longer than %v and was stopped. A change may have taken effect. "+
	"Try again, or request less data", Timeout)

// response is the http.ResponseWriter that a Host passes to its services. It ties the connection to the request's
// context. When the context ends, reads and writes that wait for the client fail, so that the handler returns and
// releases its resources.
type response struct {
	http.ResponseWriter
	ctx context.Context
	// timeout is the timer that cancels the request's context after Timeout. NewStream stops the timer.
	timeout *time.Timer
	// isHTTP2 is true if deadlines affect only this request, so that the connection stays usable after an interrupt.
	isHTTP2 bool
	// bodyUnread is true while the handler may still read the body from the connection.
	bodyUnread atomic.Bool
	// errorBody is the service's Definition.ErrorBody.
	errorBody func(*Error) any
	// id is nil before the login, and session is nil unless a session's cookie or token authenticated the request.
	id      *Identity
	session *session
	// replaced is true if WriteHeader has sent an error in place of the handler's response. The body that the handler
	// writes is then discarded.
	replaced bool

	// mu serializes changes to the write deadline, so that a handler cannot extend it after the request was
	// interrupted.
	mu sync.Mutex
}

// interrupt unblocks the reads and writes of the connection. It is called when the request's context has ended.
func (w *response) interrupt() {
	w.mu.Lock()
	defer w.mu.Unlock()
	// Ignore the errors, because not every ResponseWriter supports deadlines.
	control := http.NewResponseController(w.ResponseWriter)
	_ = control.SetWriteDeadline(time.Now().Add(finalWriteTimeout))
	// A blocked read is interrupted with an expired read deadline. Set one only if the handler may still be reading the
	// body, because it makes net/http cancel all later requests on the connection.
	if w.bodyUnread.Load() {
		_ = control.SetReadDeadline(time.Now())
	}
}

// WriteHeader replaces a 5xx status with 401 if the user's credentials or session became invalid during the request.
// The handler cannot detect that itself, because it sees only a canceled context or a closed Kafka connection.
func (w *response) WriteHeader(status int) {
	if w.ctx.Err() != nil {
		if !w.isHTTP2 {
			w.Header().Set("Connection", "close")
		}
		// Renew the write deadline of the canceled request, because the handler may have needed longer than
		// finalWriteTimeout to stop.
		w.interrupt()
	}
	if err := w.loginError(); err != nil && status >= http.StatusInternalServerError {
		w.replaced = true
		w.Header().Del("Content-Length")
		w.Header().Del("Retry-After")
		writeError(w.ResponseWriter, err, w.errorBody)
		return
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *response) Write(p []byte) (int, error) {
	if w.replaced {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// SetWriteDeadline supports http.ResponseController. It fails after the request's context has ended.
func (w *response) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.ctx.Err(); err != nil {
		return err
	}
	return http.NewResponseController(w.ResponseWriter).SetWriteDeadline(t)
}

// Unwrap returns the underlying writer for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Cause explains why a request was canceled. If the Host canceled ctx because of a timeout or a revoked resource, Cause
// returns an error that says so. Otherwise it returns err. Only streaming handlers need to call Cause, because
// WriteError calls it for the others.
func Cause(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if _, revoked := errors.AsType[*fair.Error](cause); revoked || errors.Is(cause, errTimeout) {
		return cause
	}
	return err
}
