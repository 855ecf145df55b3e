//go:build e2e

package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
)

// counts are of records.
type counts map[history.Partition]int64

// witness keeps what one client is told. It is safe for concurrent use.
type witness struct {
	t      *testing.T
	name   string
	ledger *history.Ledger
	client client
	window int64 // That of its library.

	mu          sync.Mutex // Guards the fields below.
	sent, acked counts
	waiting     map[int64]history.Attempt // By their tickets.
	tickets     int64
	// unjudged waits until all that was sent has its answer: only then does it show that a
	// record was read at an offset which went to another one in the end.
	unjudged   []*kgo.Record
	readers    map[history.Partition]*history.Reader
	deliveries int64
}

func newWitness(t *testing.T, name string, ledger *history.Ledger) *witness {
	return &witness{
		t: t, name: name, ledger: ledger, sent: counts{}, acked: counts{},
		waiting: map[int64]history.Attempt{}, readers: map[history.Partition]*history.Reader{},
	}
}

func partitionOf(r *kgo.Record) history.Partition {
	return history.Partition{Topic: r.Topic, Partition: r.Partition}
}

// send produces a record, unless too many wait. One goroutine calls it at a time.
func (w *witness) send(p history.Partition) {
	w.mu.Lock()
	if w.sent[p]-w.acked[p] >= w.window {
		w.mu.Unlock()
		return
	}
	a, ticket := w.ledger.Attempt(w.name, p, 50+rand.IntN(500)), w.tickets
	w.waiting[ticket] = a
	w.tickets++
	w.sent[p]++
	w.mu.Unlock()
	w.client.produce(ticket, a.Record)
}

// acknowledged notes an answer.
func (w *witness) acknowledged(ticket, offset int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.waiting[ticket]
	delete(w.waiting, ticket)
	w.acked[partitionOf(a.Record)]++
	w.check(w.ledger.Acked(a, offset))
}

func (w *witness) delivered(r *kgo.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unjudged = append(w.unjudged, r)
}

// check fails the test by its first error: the others follow from that.
func (w *witness) check(err error) {
	if err != nil && !w.t.Failed() {
		w.t.Errorf("%s: %v", w.name, err)
	}
}

func (w *witness) sentSoFar() counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.sent)
}

func (w *witness) ackedUpTo(want counts) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p, n := range want {
		if w.acked[p] < n {
			return fmt.Errorf("%v: %d of %d records are acknowledged", p, w.acked[p], n)
		}
	}
	return nil
}

// judge compares what was delivered with the ledger. Its error says that more has to come.
func (w *witness) judge(ends counts) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.unjudged {
		p := partitionOf(r)
		if w.readers[p] == nil {
			w.readers[p] = w.ledger.Reader()
		}
		if r.Offset < w.readers[p].Next(p) { // The member has lost its place, and goes on from its last commit.
			w.readers[p] = w.ledger.Reader()
			w.check(w.readers[p].Jump(p, r.Offset, r.Offset))
		}
		w.check(w.readers[p].Read(r))
		w.deliveries++
	}
	w.unjudged = nil
	for p, end := range ends {
		if w.readers[p] == nil {
			return fmt.Errorf("%v: nothing was read", p)
		}
		if next := w.readers[p].Next(p); next != end {
			return fmt.Errorf("%v: %d of %d records were read", p, next, end)
		}
		w.check(w.readers[p].AtEnd(p))
	}
	return nil
}
