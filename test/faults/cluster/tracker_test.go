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

// counts maps a partition to a number of records.
type counts map[history.Partition]int64

// tracker stores the produce acknowledgements and the consumed records of one client. It is safe for concurrent use.
type tracker struct {
	t      *testing.T
	name   string
	ledger *history.Ledger
	client client
	window int64 // window is the client library's limit on unacknowledged records per partition.

	mu          sync.Mutex // mu guards the fields below.
	sent, acked counts
	// waiting holds the unacknowledged records, keyed by a unique number that is assigned when a record is sent.
	waiting map[int64]history.Attempt
	tickets int64
	// unverified holds consumed records until all sent records are acknowledged. The test needs the acknowledgements to
	// know which record to expect at each offset.
	unverified []*kgo.Record
	readers    map[history.Partition]*history.Reader
	deliveries int64
}

func newTracker(t *testing.T, name string, ledger *history.Ledger) *tracker {
	return &tracker{
		t: t, name: name, ledger: ledger, sent: counts{}, acked: counts{},
		waiting: map[int64]history.Attempt{}, readers: map[history.Partition]*history.Reader{},
	}
}

func partitionOf(r *kgo.Record) history.Partition {
	return history.Partition{Topic: r.Topic, Partition: r.Partition}
}

// send produces a record to p, unless p already has the maximum number of unacknowledged records. It must not be called
// concurrently.
func (w *tracker) send(p history.Partition) {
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

// acknowledged records the offset at which a record was acknowledged.
func (w *tracker) acknowledged(ticket, offset int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.waiting[ticket]
	delete(w.waiting, ticket)
	w.acked[partitionOf(a.Record)]++
	w.check(w.ledger.Acked(a, offset))
}

func (w *tracker) delivered(r *kgo.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unverified = append(w.unverified, r)
}

// check fails the test if err is not nil. It reports only the test's first error, because later errors are usually its
// consequences.
func (w *tracker) check(err error) {
	if err != nil && !w.t.Failed() {
		w.t.Errorf("%s: %v", w.name, err)
	}
}

func (w *tracker) sentSoFar() counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.sent)
}

// nextRecords returns the counts that include the next record of each partition.
func (w *tracker) nextRecords() counts {
	next := w.sentSoFar()
	for p := range next {
		next[p]++
	}
	return next
}

func (w *tracker) ackedUpTo(want counts) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p, n := range want {
		if w.acked[p] < n {
			return fmt.Errorf("%v: %d of %d records are acknowledged", p, w.acked[p], n)
		}
	}
	return nil
}

// verify compares the consumed records with the records that producers sent. It returns an error if the consumer has
// not reached the given end offsets yet.
func (w *tracker) verify(ends counts) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.unverified {
		p := partitionOf(r)
		if w.readers[p] == nil {
			w.readers[p] = w.ledger.Reader()
		}
		if r.Offset < w.readers[p].Next(p) {
			// The consumer went back to an earlier offset, as it does after losing its assignment. Restart the
			// verification from that offset.
			w.readers[p] = w.ledger.Reader()
			w.check(w.readers[p].SkipTo(p, r.Offset, r.Offset))
		}
		w.check(w.readers[p].Read(r))
		w.deliveries++
	}
	w.unverified = nil
	for p, end := range ends {
		if w.readers[p] == nil {
			return fmt.Errorf("%v: nothing was read", p)
		}
		if next := w.readers[p].Next(p); next != end {
			return fmt.Errorf("%v: %d of %d records were read", p, next, end)
		}
		w.check(w.readers[p].CheckEnd(p))
	}
	return nil
}
