package producestats

import (
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/base/percpu"
)

const (
	// maxBuffered limits the pairs of a topic and a client for which one CPU holds counts.
	maxBuffered = 512
	// flushInterval is how long a busy CPU holds its counts.
	flushInterval = time.Second
)

// Buffer collects the counts for the tables of a node on each CPU, so that the requests for different partitions of a
// topic do not all lock its Table. It is safe for concurrent use. The zero value is empty.
type Buffer struct{ cpus percpu.Values[cpuBuffer] }

type cpuBuffer struct {
	mu     sync.Mutex // mu guards all fields. It is acquired before Table.mu.
	counts []count
	index  map[source]int // index holds the position of each source in counts.
	since  time.Time      // since is the time of the first count.
}

type source struct {
	table               *Table
	principal, clientID string
}

type count struct {
	source
	n    int64
	last time.Time
}

// Record is like Table.Record, but t may not have the count until the next call of Flush.
func (b *Buffer) Record(t *Table, principal, clientID string, n int64, now time.Time) {
	if len(principal) > maxNameSize || len(clientID) > maxNameSize {
		t.Record(principal, clientID, n, now) // The buffer must not retain long strings.
		return
	}
	c, from := percpu.Local(&b.cpus), source{t, principal, clientID}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.counts) == maxBuffered || now.Sub(c.since) >= flushInterval {
		c.flushLocked()
		c.since = now
	}
	if i, ok := c.index[from]; ok {
		c.counts[i].n += n
		c.counts[i].last = now
		return
	}
	// Pass the first count on at once, because it may start the period of the client's rate.
	t.Record(principal, clientID, n, now)
	if c.index == nil {
		c.index = map[source]int{}
	}
	c.index[from] = len(c.counts)
	c.counts = append(c.counts, count{source: from})
}

// Flush passes all counts to their tables.
func (b *Buffer) Flush() {
	for c := range percpu.All(&b.cpus) {
		c.mu.Lock()
		c.flushLocked()
		c.mu.Unlock()
	}
}

func (c *cpuBuffer) flushLocked() {
	for i := range c.counts {
		if held := &c.counts[i]; held.n > 0 {
			held.table.Record(held.principal, held.clientID, held.n, held.last)
		}
	}
	clear(c.index)
	clear(c.counts)
	c.counts = c.counts[:0]
}
