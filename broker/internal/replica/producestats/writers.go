// Package producestats records which clients write to a topic and how fast, for the map of the data flow.
//
// A topic without producers costs only an empty Table. A Produce request costs one lookup in its CPU's Buffer for each
// of its topics, and does not allocate once its client is known. Nothing is written to disk.
//
// Apache Kafka has no equivalent.
package producestats

import (
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

const (
	// maxWriters limits the clients that are tracked per topic. maxNameSize limits their names, in bytes.
	maxWriters, maxNameSize = 32, 256
	// window is the period of one counter. A rate covers the current window and the one before it.
	window = 30 * time.Second
	// minPeriod is the shortest period of a rate, so that a client's first batch does not look like a flood.
	minPeriod = 5 * time.Second
)

// Table tracks the clients that write to one topic. It is safe for concurrent use. The zero value is an empty table.
//
// If the table is full, a new client replaces the one that has been idle for the longest time, provided that the rate
// of that one has reached zero. Otherwise the new client is counted in others. A flood of client IDs therefore cannot
// displace an active producer, and the sum of the rates stays correct.
type Table struct {
	mu      sync.Mutex // mu guards all fields. No other lock is acquired while it is held.
	writers []writer
	// others stands for the clients that did not fit, and for those that were replaced.
	others meter
}

type writer struct {
	principal, clientID string
	meter
}

// Record counts n records that a client has appended at the time now.
func (t *Table) Record(principal, clientID string, n int64, now time.Time) {
	principal = principal[:min(len(principal), maxNameSize)]
	clientID = clientID[:min(len(clientID), maxNameSize)]
	t.mu.Lock()
	defer t.mu.Unlock()
	t.meterLocked(principal, clientID, now).add(n, now)
}

func (t *Table) meterLocked(principal, clientID string, now time.Time) *meter {
	for i := range t.writers {
		if w := &t.writers[i]; w.clientID == clientID && w.principal == principal {
			return &w.meter
		}
	}
	w := t.makeRoomLocked(now)
	if w == nil {
		return &t.others
	}
	// The names may be the start of much longer strings, which must not be retained.
	*w = writer{principal: strings.Clone(principal), clientID: strings.Clone(clientID)}
	return &w.meter
}

// makeRoomLocked returns the entry for a new client, or nil if all entries belong to active clients.
func (t *Table) makeRoomLocked(now time.Time) *writer {
	if len(t.writers) < maxWriters {
		t.writers = append(t.writers, writer{})
		return &t.writers[len(t.writers)-1]
	}
	oldest := &t.writers[0]
	for i := range t.writers {
		if t.writers[i].last.Before(oldest.last) {
			oldest = &t.writers[i]
		}
	}
	if now.Sub(oldest.last) < 2*window {
		return nil
	}
	if oldest.last.After(t.others.last) {
		t.others.last = oldest.last
	}
	return oldest
}

// Writers returns the clients that have written during the last historytag.WriterPeriod.
func (t *Table) Writers(now time.Time) (writers []historytag.Writer) {
	report := func(w historytag.Writer, m meter) {
		if ago := now.Sub(m.last); ago < historytag.WriterPeriod {
			w.Ago = max(0, ago)
			w.Rate = m.rate(now)
			writers = append(writers, w)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.writers {
		report(historytag.Writer{Principal: w.principal, ClientID: w.clientID}, w.meter)
	}
	report(historytag.Writer{IsOthers: true}, t.others)
	return writers
}

// meter measures a rate with two consecutive windows.
type meter struct {
	// start is the start of the current window, and last is the time of the last write.
	start, last       time.Time
	current, previous int64
	// hasPrevious is false in the first window, and in the first window after a pause.
	hasPrevious bool
}

// add counts n records that were written at the given time. A Buffer can deliver counts out of order.
func (m *meter) add(n int64, at time.Time) {
	m.advance(at)
	switch early := m.start.Sub(at); {
	case early <= flushInterval:
		m.current += n
	case early <= window && m.hasPrevious:
		m.previous += n
	}
	if at.After(m.last) {
		m.last = at
	}
}

func (m *meter) advance(now time.Time) {
	switch age := now.Sub(m.start); {
	case age >= 2*window:
		*m = meter{start: now, last: m.last}
	case age >= window:
		*m = meter{start: m.start.Add(window), last: m.last, previous: m.current, hasPrevious: true}
	}
}

// rate returns the records per second. It advances only its own copy of the meter.
func (m meter) rate(now time.Time) float64 {
	m.advance(now)
	period := now.Sub(m.start)
	if m.hasPrevious {
		period += window
	}
	return float64(m.previous+m.current) / max(period, minPeriod).Seconds()
}
