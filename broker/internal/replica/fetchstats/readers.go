// Package fetchstats remembers who fetches from a partition, so that a group's lag can be explained.
//
// A partition that nobody fetches from costs an empty Table; a fetch costs a lock and a few stores,
// and allocates nothing once its connection is known. Nothing is written to disk.
//
// Apache Kafka has nothing like it.
package fetchstats

import (
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const (
	// maxReaders bounds the connections that a partition remembers.
	maxReaders = 32
	// A reader gives its place to a new one when it has been silent for forgetAfter; for yieldAfter,
	// if there is no other place.
	forgetAfter = time.Hour
	yieldAfter  = time.Minute
	// The high watermark is noted every markEvery at most, and the last maxMarks are kept.
	markEvery = 15 * time.Second
	maxMarks  = 8
)

// Fetcher is a consumer's request, as far as it is the same for all its partitions.
type Fetcher struct {
	// Connection tells apart clients that have one name and one host.
	Connection     string
	ClientID, Host string
	ReadCommitted  bool
	// AtMs is when the request came, in Unix milliseconds.
	AtMs int64
}

// Table holds the readers of one partition. The zero value is empty; it is safe for concurrent use.
type Table struct {
	mu        sync.Mutex // Guards all; nothing is called under it.
	readers   []reader
	growth    []mark
	crowdedMs int64 // When a reader last found no place, or took that of another.
}

type mark struct {
	atMs   int64
	offset kafka.Offset
}

type reader struct {
	connection    string
	client        observed.Client
	last, start   mark
	throttledMs   int64
	throttle      time.Duration
	starts        int32
	readCommitted bool
}

// Fetched notes a fetch at an offset.
func (t *Table) Fetched(f *Fetcher, offset, highWatermark kafka.Offset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.growth); n == 0 || f.AtMs-t.growth[n-1].atMs >= markEvery.Milliseconds() {
		t.growth = append(slices.Delete(t.growth, 0, n/maxMarks), mark{f.AtMs, highWatermark})
	}
	r := t.findLocked(f)
	begins := r == nil || offset < r.last.offset
	if r == nil {
		if r = t.placeLocked(f.AtMs); r == nil {
			return
		}
		*r = reader{connection: f.Connection, client: observed.NewClient(f.ClientID, f.Host)}
	}
	r.last, r.readCommitted = mark{f.AtMs, offset}, f.ReadCommitted
	if !begins {
		return
	}
	if offset != r.start.offset {
		r.starts = 0
	}
	if r.start = r.last; offset < highWatermark {
		r.starts++
	}
}

// Throttled notes that a quota has a fetcher wait.
func (t *Table) Throttled(f *Fetcher, delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.findLocked(f); r != nil {
		r.throttledMs, r.throttle = f.AtMs, delay
	}
}

// Describe fills in Growth, Readers and Crowded.
func (t *Table) Describe(now time.Time, p *observed.Partition) {
	ago := func(ms int64) time.Duration { return max(0, now.Sub(time.UnixMilli(ms))) }
	told := func(m mark) observed.Mark { return observed.Mark{Ago: ago(m.atMs), Offset: int64(m.offset)} }
	t.mu.Lock()
	defer t.mu.Unlock()
	p.Crowded = ago(t.crowdedMs) < forgetAfter
	for _, m := range t.growth {
		p.Growth = append(p.Growth, told(m))
	}
	for _, r := range t.readers {
		o := observed.Reader{Client: r.client, Last: told(r.last), Start: told(r.start), Starts: int(r.starts), ReadCommitted: r.readCommitted}
		if r.throttle > 0 {
			o.Throttle, o.ThrottledAgo = r.throttle, ago(r.throttledMs)
		}
		p.Readers = append(p.Readers, o)
	}
}

func (t *Table) findLocked(f *Fetcher) *reader {
	for i := range t.readers {
		if t.readers[i].connection == f.Connection {
			return &t.readers[i]
		}
	}
	return nil
}

// placeLocked finds room for a new reader; nil if all are in use.
func (t *Table) placeLocked(nowMs int64) *reader {
	var oldest *reader
	var silentMs int64
	for i := range t.readers {
		if ms := nowMs - t.readers[i].last.atMs; ms > silentMs {
			oldest, silentMs = &t.readers[i], ms
		}
	}
	switch {
	case silentMs >= forgetAfter.Milliseconds():
		return oldest
	case len(t.readers) < maxReaders:
		t.readers = append(t.readers, reader{})
		return &t.readers[len(t.readers)-1]
	}
	if t.crowdedMs = nowMs; silentMs < yieldAfter.Milliseconds() {
		return nil
	}
	return oldest
}
