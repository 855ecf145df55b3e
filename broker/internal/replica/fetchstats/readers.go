// Package fetchstats records which consumers fetch from a partition, so that the lag of a consumer group can be
// explained.
//
// A partition without consumers costs only an empty Table. A fetch costs one lock and a few stores, and does not
// allocate once its connection is known. Nothing is written to disk.
//
// Apache Kafka has no equivalent.
package fetchstats

import (
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const (
	// maxReaders limits the number of connections that are tracked per partition.
	maxReaders = 32
	// forgetAfter is how long a consumer must be inactive before a new consumer may overwrite its statistics. The
	// shorter evictAfter applies instead if the partition already tracks maxReaders consumers.
	forgetAfter = time.Hour
	evictAfter  = time.Minute
	// The high watermark is sampled at most once per sampleInterval, and the last maxSamples samples are kept.
	sampleInterval = 15 * time.Second
	maxSamples     = 8
)

// Fetcher holds the fields of a consumer's Fetch request that are common to all its partitions.
type Fetcher struct {
	// Connection distinguishes clients that have the same client ID and host.
	Connection     string
	ClientID, Host string
	ReadCommitted  bool
	// LacksEpoch is true if the request has no leader epochs. Such a client cannot detect a truncation (KIP-320).
	LacksEpoch bool
	// AtMs is the arrival time of the request, in Unix milliseconds.
	AtMs int64
}

// Table tracks the consumers that fetch from one partition. It is safe for concurrent use. The zero value is an empty
// table.
type Table struct {
	mu      sync.Mutex // mu guards all fields. No other lock is acquired while it is held.
	readers []reader
	growth  []sample
	// lastFullMs is the last time, in Unix milliseconds, at which a new consumer could not be tracked because the
	// partition already had the maximum number of consumers.
	lastFullMs int64
}

type sample struct {
	atMs   int64
	offset kafka.Offset
}

type reader struct {
	connection    string
	client        observed.Client
	last, start   sample
	throttledMs   int64
	throttle      time.Duration
	starts        int32
	readCommitted bool
	lacksEpoch    bool
}

// RecordFetch records a fetch at the given offset.
func (t *Table) RecordFetch(f *Fetcher, offset, highWatermark kafka.Offset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.growth); n == 0 || f.AtMs-t.growth[n-1].atMs >= sampleInterval.Milliseconds() {
		t.growth = append(slices.Delete(t.growth, 0, n/maxSamples), sample{f.AtMs, highWatermark})
	}
	r := t.findLocked(f)
	begins := r == nil || offset < r.last.offset
	if r == nil {
		r = t.slotLocked(f.AtMs)
		if r == nil {
			return
		}
		*r = reader{connection: f.Connection, client: observed.NewClient(f.ClientID, f.Host)}
	}
	r.last = sample{f.AtMs, offset}
	r.readCommitted = f.ReadCommitted
	r.lacksEpoch = f.LacksEpoch
	if !begins {
		return
	}
	if offset != r.start.offset {
		r.starts = 0
	}
	r.start = r.last
	if offset < highWatermark {
		r.starts++
	}
}

// RecordThrottle records that a quota has delayed the consumer.
func (t *Table) RecordThrottle(f *Fetcher, delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.findLocked(f); r != nil {
		r.throttledMs = f.AtMs
		r.throttle = delay
	}
}

// Describe stores in p how the partition's high watermark has grown recently and which consumers have fetched from it.
func (t *Table) Describe(now time.Time, p *observed.Partition) {
	ago := func(ms int64) time.Duration { return max(0, now.Sub(time.UnixMilli(ms))) }
	convert := func(m sample) observed.Mark { return observed.Mark{Ago: ago(m.atMs), Offset: int64(m.offset)} }
	t.mu.Lock()
	defer t.mu.Unlock()
	p.HasUntrackedReaders = ago(t.lastFullMs) < forgetAfter
	for _, m := range t.growth {
		p.Growth = append(p.Growth, convert(m))
	}
	for _, r := range t.readers {
		o := observed.Reader{
			Client:        r.client,
			Last:          convert(r.last),
			Start:         convert(r.start),
			Starts:        int(r.starts),
			ReadCommitted: r.readCommitted,
		}
		if r.throttle > 0 {
			o.Throttle = r.throttle
			o.ThrottledAgo = ago(r.throttledMs)
		}
		p.Readers = append(p.Readers, o)
	}
}

// WithoutEpochs returns the tracked consumers that have fetched without a leader epoch since the given time.
func (t *Table) WithoutEpochs(since time.Time) (clients []observed.Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.readers {
		if r.lacksEpoch && r.last.atMs >= since.UnixMilli() {
			clients = append(clients, r.client)
		}
	}
	return clients
}

func (t *Table) findLocked(f *Fetcher) *reader {
	for i := range t.readers {
		if t.readers[i].connection == f.Connection {
			return &t.readers[i]
		}
	}
	return nil
}

// slotLocked returns an entry in the table of tracked consumers that a new consumer can use, or nil if all entries
// belong to consumers that have fetched recently.
func (t *Table) slotLocked(nowMs int64) *reader {
	var oldest *reader
	var silentMs int64
	for i := range t.readers {
		if ms := nowMs - t.readers[i].last.atMs; ms > silentMs {
			oldest = &t.readers[i]
			silentMs = ms
		}
	}
	switch {
	case silentMs >= forgetAfter.Milliseconds():
		return oldest
	case len(t.readers) < maxReaders:
		t.readers = append(t.readers, reader{})
		return &t.readers[len(t.readers)-1]
	}
	t.lastFullMs = nowMs
	if silentMs < evictAfter.Milliseconds() {
		return nil
	}
	return oldest
}
