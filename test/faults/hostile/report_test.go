//go:build e2e

package hostile

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"
)

const (
	// extraGoroutines is the number of additional goroutines allowed after an attack, for the well-behaved client and
	// for background work.
	extraGoroutines = 20
	// The node may log at most loggedAtOnce bytes during an attack, plus loggedPerMinute bytes for each minute that the
	// attack lasts.
	loggedPerMinute, loggedAtOnce = 100 << 10, 100 << 10
	// maxP99 bounds the well-behaved client's 99th percentile latency during an attack that lasts at least
	// minLatencyCheckDuration. The bound is generous because the attacker, the client and the node share a machine that
	// may be small and busy. The report shows the actual latency.
	maxP99                  = time.Second
	minLatencyCheckDuration = time.Minute
)

// verify fails the test if the node has exited, or if a measurement such as its memory use, goroutine count or log
// volume exceeds its limit.
func (s *harness) verify() {
	s.t.Log(s.renderReport())
	select {
	case <-s.process.Exited():
		s.t.Fatalf("the node exited unexpectedly:\n%s", s.process.Output())
	default:
	}
	if s.peakRSS > memoryBound {
		s.t.Errorf("the node used %d MiB, but its configuration allows only %d MiB", s.peakRSS/mib, memoryBound/mib)
	}
	if s.goroutinesAfter > s.goroutinesBefore+extraGoroutines {
		s.t.Errorf("%d goroutines remain after the attack, compared with %d before it",
			s.goroutinesAfter, s.goroutinesBefore)
	}
	if limit := int64(loggedAtOnce + loggedPerMinute*duration.Minutes()); s.logged > limit {
		s.t.Errorf("the attack wrote %d bytes to the log, more than %d:\n%s", s.logged, limit, s.process.Output())
	}
	if p99 := s.during.percentile(99); p99 > maxP99 && *duration >= minLatencyCheckDuration {
		s.t.Errorf("the well-behaved client's 99th percentile latency is %v, which exceeds the bound", p99)
	}
	for _, a := range selectedAttacks() {
		if s.attacks[a.name] == 0 {
			s.t.Errorf("the attack %q never ran", a.name)
		}
	}
}

// renderReport returns the report as Markdown.
func (s *harness) renderReport() string {
	var b strings.Builder
	fmt.Fprintf(&b,
		"# Hostile clients\n\nWritten by `make hostile DURATION=%v` on %s, %s/%s, %d CPUs, %s, seed %d.\n\n",
		*duration, time.Now().UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(),
		runtime.Version(), *seed)
	b.WriteString("Another process on the same machine runs all of these attacks against `bin/moldau`, concurrently " +
		"and at full\nspeed:\n\n| attack | connections | attempts |\n|---|---|---|\n")
	for _, a := range selectedAttacks() {
		fmt.Fprintf(&b, "| %s | %d | %d |\n", a.name, a.connections, s.attacks[a.name])
	}
	b.WriteString("\nA well-behaved client produces one record at a time with acks=all and reads it back:\n\n" +
		"| round-trip time | before the attack | during the attack |\n|---|---|---|\n")
	for _, p := range []float64{50, 99, 99.9} {
		fmt.Fprintf(&b, "| p%g | %v | %v |\n", p, s.before.percentile(p), s.during.percentile(p))
	}
	fmt.Fprintf(&b, "| round trips | %d | %d |\n", s.before.h.TotalCount(), s.during.h.TotalCount())
	b.WriteString("\n| broker process | before | peak | after | limit |\n|---|---|---|---|---|\n")
	fmt.Fprintf(&b, "| memory (RSS), MiB | %d | %d | %d | %d |\n",
		s.rssBefore/mib, s.peakRSS/mib, s.rssAfter/mib, memoryBound/mib)
	fmt.Fprintf(&b, "| goroutines | %d | | %d | %d |\n",
		s.goroutinesBefore, s.goroutinesAfter, s.goroutinesBefore+extraGoroutines)
	fmt.Fprintf(&b, "| open files (mostly connections) | | %d | | |\n", s.connections)
	fmt.Fprintf(&b, "| bytes logged during the attack | | %d | | %d |\n",
		s.logged, int64(loggedAtOnce+loggedPerMinute*duration.Minutes()))
	b.WriteString("\nThe memory limit follows from the configuration below. It is 64 MiB for an idle node, plus " +
		"twice the sum of\n" + "the following, because the garbage collector lets the heap double:\n\n" +
		"- `queued.max.request.bytes`, plus one request of `socket.request.max.bytes`\n" +
		"- two batches that decompress to at most 128 MiB each\n" + "- 40 KiB for each of `max.connections`\n\n" +
		"The attacker and the client run on the same machine as the node.\n\n```properties\n")
	for _, setting := range slices.Sorted(slices.Values(settings)) {
		b.WriteString(setting + "\n")
	}
	b.WriteString("```\n")
	return b.String()
}
