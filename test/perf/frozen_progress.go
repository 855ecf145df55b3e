package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

// clientKind is a library in one role, such as the Java consumer.
type clientKind struct{ library, role string }

// metric returns the name of the measurements of this kind's outages.
func (k clientKind) metric() string { return "frozen-" + k.library + "-" + k.role }

func clientKinds(libraries []string) []clientKind {
	var kinds []clientKind
	for _, library := range libraries {
		kinds = append(kinds, clientKind{library, producerRole}, clientKind{library, consumerRole})
	}
	return kinds
}

// stream identifies the records of one client in one partition.
type stream struct {
	clientKind
	index, partition int
}

// fleetProgress records when each stream of a fleet reaches a marked tick. It is safe for concurrent use.
type fleetProgress struct {
	streams []stream

	mu sync.Mutex // mu guards the fields below.
	// tick is the latest tick, and marked is the tick that the streams are expected to reach.
	tick, marked int
	reachedAt    map[stream]time.Time
	// err is the first failure of a client.
	err error
}

func newFleetProgress(libraries []string, clients int) *fleetProgress {
	p := &fleetProgress{reachedAt: map[stream]time.Time{}}
	for _, kind := range clientKinds(libraries) {
		for i := range clients * clusterSize {
			p.streams = append(p.streams, stream{kind, i / clusterSize, i % clusterSize})
		}
	}
	return p
}

func (p *fleetProgress) nextTick() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tick++
	return p.tick
}

// mark marks the next tick and returns it.
func (p *fleetProgress) mark() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.marked = p.tick + 1
	clear(p.reachedAt)
	return p.marked
}

// observe records that a tick of a stream was acknowledged or consumed. A producer must get the marked tick itself
// acknowledged, because later records could overtake one that is stuck. A consumer may start after the marked tick.
func (p *fleetProgress) observe(s stream, tick int, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	reached := tick == p.marked || tick > p.marked && s.role == consumerRole
	if _, seen := p.reachedAt[s]; reached && !seen {
		p.reachedAt[s] = now
	}
}

func (p *fleetProgress) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
}

// await waits until all streams have reached the marked tick, and returns the times at which they did.
func (p *fleetProgress) await(ctx context.Context) (map[stream]time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*clusterTimeout) // librdkafka can wait for 90 s or more.
	defer cancel()
	for {
		p.mu.Lock()
		reachedAt, err := maps.Clone(p.reachedAt), p.err
		p.mu.Unlock()
		behind := slices.IndexFunc(p.streams, func(s stream) bool { return reachedAt[s].IsZero() })
		if err != nil || behind < 0 {
			return reachedAt, err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			s := p.streams[behind]
			return nil, fmt.Errorf("wait for %s %s %d in partition %d: %w",
				s.library, s.role, s.index, s.partition, err)
		}
	}
}

// modeGap is the smallest distance between two outages, in milliseconds, that formatModes reports separately.
const modeGap = 3000

// formatModes describes how outages in milliseconds are distributed, as in "8 × 2.1–2.6 s, 4 × 31.9 s". They cluster
// around sums of a client's timeouts, which a median hides.
func formatModes(outages []float64) string {
	var modes []string
	for rest := slices.Sorted(slices.Values(outages)); len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n]-rest[n-1] < modeGap {
			n++
		}
		bounds := slices.Compact([]string{fmt.Sprintf("%.1f", rest[0]/1e3), fmt.Sprintf("%.1f", rest[n-1]/1e3)})
		modes = append(modes, fmt.Sprintf("%d × %s s", n, strings.Join(bounds, "–")))
		rest = rest[n:]
	}
	return strings.Join(modes, ", ")
}
