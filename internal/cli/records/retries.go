package records

import (
	"errors"
	"io"
	"net"
	"regexp"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// retryLogger is a kgo.Logger that extracts the cause of produce retries from the client's log, because franz-go
// exposes it nowhere else. It captures only while the sender is stalled, because debug logging for every batch is
// expensive. It is safe for concurrent use.
type retryLogger struct {
	next      kgo.Logger // next is the logger to which messages are forwarded. It is nil without the flag -v.
	capturing atomic.Bool

	mu     sync.Mutex // mu guards latest.
	latest error
}

// setCapturing turns the recording of produce retry errors on or off. Turning it off also discards the recorded error.
func (r *retryLogger) setCapturing(on bool) {
	if r.capturing.Swap(on) && !on {
		r.mu.Lock()
		r.latest = nil
		r.mu.Unlock()
	}
}

// cause returns the latest captured cause of a retry, or nil.
func (r *retryLogger) cause() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest
}

// Level implements kgo.Logger.
func (r *retryLogger) Level() kgo.LogLevel {
	if r.capturing.Load() {
		return kgo.LogLevelDebug
	}
	return r.nextLevel()
}

func (r *retryLogger) nextLevel() kgo.LogLevel {
	if r.next == nil {
		return kgo.LogLevelNone
	}
	return r.next.Level()
}

// Log implements kgo.Logger.
func (r *retryLogger) Log(level kgo.LogLevel, message string, pairs ...any) {
	if r.nextLevel() >= level {
		r.next.Log(level, message, pairs...)
	}
	if !r.capturing.Load() {
		return
	}
	if err := causeIn(pairs); err != nil {
		r.mu.Lock()
		r.latest = err
		r.mu.Unlock()
	}
}

// retryPattern matches the client's log text for a partition whose batch is retried, such as
// orders[0{retrying@-1,1(KAFKA_STORAGE_ERROR: ...)}].
var retryPattern = regexp.MustCompile(`\{retrying@[^(]*\(([A-Z0-9_]+)`)

// causeIn extracts the error that caused a produce retry from the key-value pairs of a franz-go log message. It returns
// nil if there is none.
func causeIn(pairs []any) error {
	for i := 1; i < len(pairs); i += 2 {
		switch value := pairs[i].(type) {
		case error:
			if pairs[i-1] == "err" && isRemoteError(value) {
				return value
			}
		case string:
			if m := retryPattern.FindStringSubmatch(value); m != nil && pairs[i-1] == "to" {
				return errorNamed(m[1])
			}
		}
	}
	return nil
}

// isRemoteError reports whether err is a broker error or a connection error, as opposed to an internal error of the
// client.
func isRemoteError(err error) bool {
	var brokerErr *kerr.Error
	var connection net.Error
	var closed *kgo.ErrFirstReadEOF
	return errors.As(err, &brokerErr) || errors.As(err, &connection) || errors.As(err, &closed) ||
		errors.Is(err, io.EOF)
}

// errorNamed returns the Kafka error with the given name, or nil.
func errorNamed(name string) error {
	const maxCode = 200 // maxCode is an upper bound for Kafka's error codes.
	for code := range int16(maxCode) {
		if err := (*kerr.Error)(nil); errors.As(kerr.ErrorForCode(code), &err) && err.Message == name {
			return err
		}
	}
	return nil
}
