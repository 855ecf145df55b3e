package loglimit

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// Source is a log attribute value that identifies the cause of a log line, such as a client's address. Each combination
// of Source and message has its own rate limit: a few lines at first, and then one line per minute. A client that keeps
// causing an error therefore neither fills the log nor suppresses the lines of other clients. If a line has several
// Source attributes, the rate limit applies to their combination.
type Source string

// limit configures a token bucket for log lines. burst is the bucket's capacity, and one token is added every perLine.
// After quietPeriod without a new line, the number of suppressed lines is reported.
type limit struct {
	burst                int
	perLine, quietPeriod time.Duration
}

var (
	perMessage = limit{burst: 20, perLine: time.Second, quietPeriod: 10 * time.Second}
	perSource  = limit{burst: 3, perLine: time.Minute, quietPeriod: 2 * time.Minute}
)

const (
	// maxBuckets is the maximum number of token buckets, which bounds the memory use. It is far above the number of
	// distinct log messages, because those are string constants.
	maxBuckets = 1000
	// scanInterval is the minimum time between two scans for log messages that have stopped repeating. A scan logs how
	// many lines of each such message were suppressed.
	scanInterval = 10 * time.Second
)

// Handler is a slog.Handler that rate-limits log lines. It is safe for concurrent use.
type Handler struct {
	next  slog.Handler
	state *state
}

// state holds the rate limits that a Handler shares with the handlers that WithAttrs and WithGroup derive from it.
type state struct {
	enabled atomic.Bool
	now     func() time.Time

	mu       sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	buckets  map[key]*bucket
	lastScan time.Time // lastScan is when the counts of suppressed lines were last checked for reporting.
	// omitted is true if some log lines may have been suppressed and their count has not been logged yet.
	omitted bool
}

// key identifies a group of log lines that share a rate limit: all lines with the same message, or all lines with the
// same message and Source, such as a client address.
type key struct {
	message string
	source  Source
}

func (k key) limit() limit {
	if k.source != "" {
		return perSource
	}
	return perMessage
}

// bucket is the token bucket for the lines of one key.
type bucket struct {
	tokens  int
	filled  time.Time // filled is the time at which the last token was added to this token bucket.
	last    time.Time // last is the time of the latest log line, including suppressed lines.
	omitted int
}

// New returns a handler that forwards all lines to next until Start is called.
func New(next slog.Handler) *Handler {
	return &Handler{next: next, state: &state{now: time.Now, buckets: make(map[key]*bucket)}}
}

// Start enables rate limiting.
func (h *Handler) Start() { h.state.enabled.Store(true) }

// Enabled reports whether the wrapped handler is enabled for the level.
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// WithAttrs returns a handler that shares its rate limits with h.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{next: h.next.WithAttrs(attrs), state: h.state}
}

// WithGroup returns a handler that shares its rate limits with h.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{next: h.next.WithGroup(name), state: h.state}
}

// Handle forwards the record to the wrapped handler, or counts it as omitted.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelInfo || !h.state.enabled.Load() {
		return h.next.Handle(ctx, r)
	}
	pass, omitted, ended := h.state.admit(key{r.Message, sourceOf(r)})
	for k, n := range ended {
		summary := slog.NewRecord(r.Time, slog.LevelInfo, "Similar log lines were omitted", r.PC)
		summary.AddAttrs(slog.String("message", k.message), slog.Int("omitted", n))
		if k.source != "" {
			summary.AddAttrs(slog.String("source", string(k.source)))
		}
		if err := h.next.Handle(ctx, summary); err != nil {
			return err
		}
	}
	if !pass {
		return nil
	}
	if omitted > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("omitted", omitted))
	}
	return h.next.Handle(ctx, r)
}

func sourceOf(r slog.Record) (source Source) {
	r.Attrs(func(a slog.Attr) bool {
		if a.Value.Kind() == slog.KindAny {
			if part, _ := a.Value.Any().(Source); source == "" {
				source = part
			} else if part != "" {
				source += " " + part
			}
		}
		return true
	})
	return source
}

// admit reports whether the rate limits allow a line with key k to be logged. omitted is the number of lines with that
// key that were suppressed since the last logged line. ended lists the messages that have stopped repeating, each with
// its number of suppressed lines that has not been logged yet.
func (s *state) admit(k key) (pass bool, omitted int, ended map[key]int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	pass = true
	if k.source != "" {
		pass, omitted = s.take(k, now)
	}
	if pass {
		// Apply the rate limit per message in addition to the limit per client, because many clients together can flood
		// the log.
		var more int
		pass, more = s.take(key{message: k.message}, now)
		omitted += more
	}
	return pass, omitted, s.endedFloods(now)
}

// take consumes a token from the key's token bucket and reports whether one was available. If so, omitted is the number
// of log lines that were suppressed since the last logged line.
func (s *state) take(which key, now time.Time) (pass bool, omitted int) {
	k, a := s.bucketFor(which, now), which.limit()
	for k.tokens < a.burst && now.Sub(k.filled) >= a.perLine {
		k.filled = k.filled.Add(a.perLine)
		k.tokens++
	}
	if k.tokens == a.burst {
		k.filled = now
	}
	k.last = now
	if k.tokens == 0 {
		k.omitted++
		s.omitted = true
		return false, 0
	}
	k.tokens--
	omitted, k.omitted = k.omitted, 0
	return true, omitted
}

func (s *state) bucketFor(which key, now time.Time) *bucket {
	k := s.buckets[which]
	if k != nil {
		return k
	}
	if len(s.buckets) >= maxBuckets {
		// To bound memory, drop the token buckets that limit the log lines per client. Keep those that limit the lines
		// per message, because there are few of them.
		maps.DeleteFunc(s.buckets, func(k key, _ *bucket) bool { return k.source != "" })
	}
	if len(s.buckets) >= maxBuckets {
		// Drop all token buckets if there are too many distinct log messages. This cannot happen if all messages are
		// constants.
		clear(s.buckets)
	}
	k = &bucket{tokens: which.limit().burst, filled: now}
	s.buckets[which] = k
	return k
}

// endedFloods finds the log messages that are no longer being repeated. It returns the number of suppressed lines for
// each, and resets those counters.
func (s *state) endedFloods(now time.Time) map[key]int {
	if !s.omitted || now.Sub(s.lastScan) < scanInterval {
		return nil
	}
	s.lastScan = now
	s.omitted = false
	var ended map[key]int
	for which, k := range s.buckets {
		switch {
		case k.omitted == 0:
		case now.Sub(k.last) < which.limit().quietPeriod:
			s.omitted = true
		default:
			if ended == nil {
				ended = make(map[key]int)
			}
			ended[which] = k.omitted
			k.omitted = 0
		}
	}
	return ended
}
