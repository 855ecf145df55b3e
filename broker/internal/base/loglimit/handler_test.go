package loglimit

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
)

// fixture is a rate-limited logger with a fake clock.
type fixture struct {
	*slog.Logger
	*Handler
	text bytes.Buffer
	now  time.Time
}

func newFixture() *fixture {
	f := &fixture{now: time.Unix(1e9, 0)}
	f.Handler = New(slog.NewTextHandler(&f.text, nil))
	f.state.now = func() time.Time { return f.now }
	f.Logger = slog.New(f.Handler)
	return f
}

// lines returns and clears the logged lines. Each returned line starts at its message.
func (f *fixture) lines() []string {
	defer f.text.Reset()
	var lines []string
	for line := range strings.Lines(f.text.String()) {
		_, line, _ = strings.Cut(line, "msg=")
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

func TestLogLinesAreNotRateLimitedBeforeStart(t *testing.T) {
	f := newFixture()
	for range 1000 {
		f.Warn("torn")
	}
	if n := len(f.lines()); n != 1000 {
		t.Errorf("got %d lines, want 1000", n)
	}
}

func TestRepeatedMessageIsRateLimited(t *testing.T) {
	f := newFixture()
	f.Start()
	other := f.With("part", "x").WithGroup("g")
	for i := range 10000 { // The loop simulates ten seconds of logging.
		f.now = f.now.Add(time.Millisecond)
		f.Warn("closing connection", "connection", i)
		if i%2000 == 0 {
			other.Info("something else")
		}
	}
	flood, others := 0, 0
	for _, line := range f.lines() {
		if strings.Contains(line, "else") {
			others++
		} else {
			flood++
		}
	}
	if flood != perMessage.burst+9 && flood != perMessage.burst+10 {
		t.Errorf("%d of 10,000 lines in 10 s", flood)
	}
	if others != 5 {
		t.Errorf("%d of 5 other lines", others)
	}
}

func TestNextLogLineIncludesNumberOfSuppressedLines(t *testing.T) {
	f := newFixture()
	f.Start()
	for range perMessage.burst + 7 {
		f.Error("produce failed")
	}
	f.lines()
	f.now = f.now.Add(perMessage.perLine)
	f.Error("produce failed", "partition", "t-0")
	if got := f.lines(); len(got) != 1 || got[0] != `"produce failed" partition=t-0 omitted=7` {
		t.Errorf("%q", got)
	}
	f.now = f.now.Add(time.Hour)
	f.Error("produce failed")
	if got := f.lines(); len(got) != 1 || got[0] != `"produce failed"` {
		t.Errorf("%q", got)
	}
}

func TestNumberOfSuppressedLinesIsLoggedAfterFlood(t *testing.T) {
	f := newFixture()
	f.Start()
	for range perMessage.burst + 5 {
		f.Warn("flood")
	}
	f.lines()
	f.now = f.now.Add(perMessage.quietPeriod)
	f.Info("other")
	f.Info("other")
	want := []string{`"Similar log lines were omitted" message=flood omitted=5`, "other", "other"}
	if got := f.lines(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%q", got)
	}
}

// An error that one client causes repeatedly is logged once a minute. The log lines for other clients are not
// suppressed.
func TestEachClientHasItsOwnLogRateLimit(t *testing.T) {
	f := newFixture()
	f.Start()
	for range 4 * 60 { // The loop simulates four minutes of logging.
		f.Warn("garbage", "address", Source("10.0.0.1"))
		f.now = f.now.Add(time.Second)
	}
	f.Warn("garbage", "address", Source("10.0.0.2"))
	want := []string{
		"garbage address=10.0.0.1", "garbage address=10.0.0.1", "garbage address=10.0.0.1",
		"garbage address=10.0.0.1 omitted=57", "garbage address=10.0.0.1 omitted=59",
		"garbage address=10.0.0.1 omitted=59",
		"garbage address=10.0.0.2",
	}
	if got := f.lines(); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	f.now = f.now.Add(perSource.quietPeriod)
	f.Info("other")
	got := f.lines()
	if len(got) != 2 || got[0] != `"Similar log lines were omitted" message=garbage omitted=59 source=10.0.0.1` {
		t.Errorf("%q", got)
	}
}

func TestPerMessageRateLimitAppliesAcrossClients(t *testing.T) {
	f := newFixture()
	f.Start()
	for i := range 10 * maxBuckets {
		f.Warn("garbage", "address", Source(fmt.Sprint(i)))
	}
	if n := len(f.lines()); n > perMessage.burst {
		t.Errorf("%d lines of %d sources", n, 10*maxBuckets)
	}
	if n := len(f.state.buckets); n > maxBuckets {
		t.Errorf("got %d buckets, want at most maxBuckets", n)
	}
}

func TestNumberOfTokenBucketsIsBounded(t *testing.T) {
	f := newFixture()
	f.Start()
	for i := range 10 * maxBuckets {
		f.Info(fmt.Sprint(i)) //nolint:sloglint // Variable messages are the worst case for memory use.
	}
	if n := len(f.state.buckets); n > maxBuckets {
		t.Errorf("got %d buckets, want at most maxBuckets", n)
	}
}

func TestDebugLinesAreNotLimited(t *testing.T) {
	var text bytes.Buffer
	h := New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug}))
	h.Start()
	for range 1000 {
		slog.New(h).Debug("detail")
	}
	if n := strings.Count(text.String(), "\n"); n != 1000 {
		t.Errorf("got %d lines, want 1000", n)
	}
}

func BenchmarkFlood(b *testing.B) {
	h := New(slog.DiscardHandler)
	h.Start()
	logger := slog.New(h)
	for b.Loop() {
		logger.Warn("flood", "connection", "x")
	}
}

func TestUsersAtSameAddressHaveSeparateLimits(t *testing.T) {
	var out strings.Builder
	h := New(slog.NewTextHandler(&out, nil))
	h.Start()
	for _, user := range []Source{"a", "a", "a", "a", "b"} {
		slog.New(h).Warn("Refused", "address", Source("x"), "user", user)
	}
	if !strings.Contains(out.String(), "user=b") {
		t.Error(out.String())
	}
}
