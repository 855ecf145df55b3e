package loglimit

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// Source is the value of an attribute that says whom or what a line is about, such as a client's
// address. Of each source a few lines with the same message pass, and then one a minute: one
// that does the same wrong for ever neither fills the log nor hides the others. Several in a line
// are one source together.
type Source string

// allowance is how many lines of a kind may pass at once, how long it takes until one more
// may, and how long after its last line a flood is over.
type allowance struct {
	burst            int
	perLine, settled time.Duration
}

var (
	perMessage = allowance{burst: 20, perLine: time.Second, settled: 10 * time.Second}
	perSource  = allowance{burst: 3, perLine: time.Minute, settled: 2 * time.Minute}
)

const (
	// maxKinds bounds the memory. Messages are constants, there are far fewer.
	maxKinds = 1000
	// lookInterval is how often floods that are over are looked for.
	lookInterval = 10 * time.Second
)

// Handler is a slog.Handler that leaves lines out. It is safe for concurrent use.
type Handler struct {
	next  slog.Handler
	state *state
}

// state is shared by all handlers that came from one New.
type state struct {
	on  atomic.Bool
	now func() time.Time

	mu      sync.Mutex // Guards the fields below; leaf lock.
	kinds   map[key]*kind
	looked  time.Time // When floods that are over were looked for.
	omitted bool      // Some kind has omitted lines.
}

// key names the lines with one message, or those of them that are about one source.
type key struct {
	message string
	source  Source
}

func (k key) allowance() allowance {
	if k.source != "" {
		return perSource
	}
	return perMessage
}

// kind is a bucket of tokens for the lines of one key.
type kind struct {
	tokens  int
	filled  time.Time // When the last token was added.
	last    time.Time // When the last line came, passed or not.
	omitted int
}

// New returns a handler that passes everything to next until Start.
func New(next slog.Handler) *Handler {
	return &Handler{next: next, state: &state{now: time.Now, kinds: make(map[key]*kind)}}
}

// Start begins to leave lines out.
func (h *Handler) Start() { h.state.on.Store(true) }

// Enabled asks the handler behind.
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// WithAttrs returns a handler that counts its lines together with h's.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{next: h.next.WithAttrs(attrs), state: h.state}
}

// WithGroup returns a handler that counts its lines together with h's.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{next: h.next.WithGroup(name), state: h.state}
}

// Handle passes the line on, or counts it as left out.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelInfo || !h.state.on.Load() {
		return h.next.Handle(ctx, r)
	}
	pass, omitted, over := h.state.line(key{r.Message, sourceOf(r)})
	for k, n := range over {
		told := slog.NewRecord(r.Time, slog.LevelInfo, "similar log lines were left out", r.PC)
		told.AddAttrs(slog.String("message", k.message), slog.Int("omitted", n))
		if k.source != "" {
			told.AddAttrs(slog.String("source", string(k.source)))
		}
		if err := h.next.Handle(ctx, told); err != nil {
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

// line decides on one line. omitted counts those of its kind that were left out
// since the last that passed, over those of floods that have ended.
func (s *state) line(k key) (pass bool, omitted int, over map[key]int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	pass = true
	if k.source != "" {
		pass, omitted = s.take(k, now)
	}
	if pass { // Many sources are a flood, too.
		var more int
		pass, more = s.take(key{message: k.message}, now)
		omitted += more
	}
	return pass, omitted, s.over(now)
}

// take takes a token if there is one, and then the count of lines that were left out.
func (s *state) take(which key, now time.Time) (pass bool, omitted int) {
	k, a := s.kindOf(which, now), which.allowance()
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

func (s *state) kindOf(which key, now time.Time) *kind {
	k := s.kinds[which]
	if k != nil {
		return k
	}
	if len(s.kinds) >= maxKinds { // Each begins anew; messages are few.
		maps.DeleteFunc(s.kinds, func(k key, _ *kind) bool { return k.source != "" })
	}
	if len(s.kinds) >= maxKinds {
		clear(s.kinds) // It never happens with constants.
	}
	k = &kind{tokens: which.allowance().burst, filled: now}
	s.kinds[which] = k
	return k
}

// over takes the counts of floods that have ended.
func (s *state) over(now time.Time) map[key]int {
	if !s.omitted || now.Sub(s.looked) < lookInterval {
		return nil
	}
	s.looked, s.omitted = now, false
	var over map[key]int
	for which, k := range s.kinds {
		switch {
		case k.omitted == 0:
		case now.Sub(k.last) < which.allowance().settled:
			s.omitted = true
		default:
			if over == nil {
				over = make(map[key]int)
			}
			over[which], k.omitted = k.omitted, 0
		}
	}
	return over
}
