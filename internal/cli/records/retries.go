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

// retries hears why the client sends records again, which it tells nobody but its log. It
// listens only while a sender waits: what the client would say of every batch costs time.
// Its methods are safe for concurrent use.
type retries struct {
	next      kgo.Logger // What the person asked for, nil for nothing.
	listening atomic.Bool

	mu     sync.Mutex // Guards latest.
	latest error
}

// listen begins to listen, or ends it and forgets what was heard.
func (r *retries) listen(on bool) {
	if r.listening.Swap(on) && !on {
		r.mu.Lock()
		r.latest = nil
		r.mu.Unlock()
	}
}

// cause is the latest reason for a retry, nil if none was heard.
func (r *retries) cause() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest
}

// Level is the client's question what to log.
func (r *retries) Level() kgo.LogLevel {
	if r.listening.Load() {
		return kgo.LogLevelDebug
	}
	return r.asked()
}

func (r *retries) asked() kgo.LogLevel {
	if r.next == nil {
		return kgo.LogLevelNone
	}
	return r.next.Level()
}

// Log takes a line of the client's.
func (r *retries) Log(level kgo.LogLevel, message string, pairs ...any) {
	if r.asked() >= level {
		r.next.Log(level, message, pairs...)
	}
	if !r.listening.Load() {
		return
	}
	if err := causeIn(pairs); err != nil {
		r.mu.Lock()
		r.latest = err
		r.mu.Unlock()
	}
}

// retried is how the client writes, for each partition of an answer, that its batch is sent
// again: orders[0{retrying@-1,1(KAFKA_STORAGE_ERROR: ...)}].
var retried = regexp.MustCompile(`\{retrying@[^(]*\(([A-Z0-9_]+)`)

// causeIn finds the reason for a retry in a line of the client's log.
func causeIn(pairs []any) error {
	for i := 1; i < len(pairs); i += 2 {
		switch value := pairs[i].(type) {
		case error:
			if pairs[i-1] == "err" && fromOutside(value) {
				return value
			}
		case string:
			if m := retried.FindStringSubmatch(value); m != nil && pairs[i-1] == "to" {
				return errorNamed(m[1])
			}
		}
	}
	return nil
}

// fromOutside tells answers of brokers and troubles of connections from what the client says
// about itself, such as that it gives records up.
func fromOutside(err error) bool {
	var answer *kerr.Error
	var connection net.Error
	var closed *kgo.ErrFirstReadEOF
	return errors.As(err, &answer) || errors.As(err, &connection) || errors.As(err, &closed) || errors.Is(err, io.EOF)
}

// errorNamed returns an error of Kafka's by its name, nil if there is none.
func errorNamed(name string) error {
	const newest = 200 // Codes are dense, and there are fewer.
	for code := range int16(newest) {
		if err := (*kerr.Error)(nil); errors.As(kerr.ErrorForCode(code), &err) && err.Message == name {
			return err
		}
	}
	return nil
}
