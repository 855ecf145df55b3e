//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// ledger is the test's own list of what the clients have done. It is safe for concurrent use.
type ledger struct {
	t  *testing.T
	mu sync.Mutex
	// entries has every record that was sent, by its ID.
	entries map[string]*entry
	// term counts the failovers and promotions.
	term int
	// commits has the acknowledged offset commits of the moving group in this term.
	commits []commit
	// delivered has the IDs of the records that each group has received.
	delivered map[string]map[string]bool
	// expiredBefore has the timestamp below which the retention of an active cluster could delete a topic's records.
	expiredBefore map[string]time.Time
}

// entry is a record that was sent.
type entry struct {
	id, topic string
	sentAt    time.Time
	// outcome is shared by the records of a transaction.
	outcome *outcome
	// The record has had this position in the active cluster of a term since the time at. That time is zero if the
	// record was not acknowledged.
	term       int
	tp         kafka.TopicPartition
	offset     int64
	producerID int64
	at         time.Time
	// successor is the later record with the same key, or nil.
	successor   *entry
	isTombstone bool
	// hasExpired is true if the only cluster with the record had a retention that allowed its deletion.
	hasExpired bool
	// files lists the saved files with the record that the operator has not produced again.
	files []string
}

type outcome int

const (
	inDoubt outcome = iota
	committed
	aborted
)

type commit struct {
	tp     kafka.TopicPartition
	offset int64
	at     time.Time
}

func newLedger(t *testing.T) *ledger {
	return &ledger{
		t: t, entries: map[string]*entry{}, delivered: map[string]map[string]bool{},
		expiredBefore: map[string]time.Time{},
	}
}

func (e *entry) String() string {
	return fmt.Sprintf("%s (%v, offset %d in term %d, producer %d, since %s)",
		e.id, e.tp, e.offset, e.term, e.producerID, e.at.Format("15:04:05.000"))
}

// recordID identifies a record. A key has at most two records, whose values start differently.
func recordID(key, value []byte) string { return fmt.Sprintf("%s=%.1s", key, value) }

func partitionOf(r *kgo.Record) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}
}

// locked runs f with the ledger's lock.
func (l *ledger) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *ledger) size() (n int) {
	l.locked(func() { n = len(l.entries) })
	return n
}

// newRecord adds a record. If replaces is not nil, the record gets the same key, and may be a tombstone.
func (l *ledger) newRecord(topic string, o *outcome, replaces *entry, isTombstone bool) (*kgo.Record, *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, "k", len(l.entries)), Value: []byte("added")}
	e := &entry{topic: topic, sentAt: time.Now(), outcome: o, isTombstone: isTombstone}
	if replaces != nil {
		key, _, _ := strings.Cut(replaces.id, "=")
		r.Key, r.Value, replaces.successor = []byte(key), []byte("changed"), e
	}
	if isTombstone {
		r.Value = nil
	}
	r.Timestamp, e.id = e.sentAt, recordID(r.Key, r.Value)
	l.entries[e.id] = e
	return r, e
}

func (e *entry) place(term int, r *kgo.Record) {
	e.term, e.tp, e.offset, e.producerID, e.at = term, partitionOf(r), r.Offset, r.ProducerID, time.Now()
}

// deliver notes that a group has received a record.
func (l *ledger) deliver(group string, r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := recordID(r.Key, r.Value)
	if e := l.entries[id]; (e == nil || *e.outcome == aborted) && !l.t.Failed() {
		l.t.Errorf("the group %s has received the aborted record %s at offset %d", group, id, r.Offset)
	}
	l.delivered[group][id] = true
}

// mayBeDeleted reports whether compaction or retention was allowed to delete a record.
func (l *ledger) mayBeDeleted(e *entry) bool {
	return e.successor != nil || e.isTombstone || e.hasExpired || e.sentAt.Before(l.expiredBefore[e.topic])
}

// snapshot holds the committed records of a cluster by their IDs.
type snapshot map[string][]*kgo.Record

func (s *site) readSnapshot(ctx context.Context) (snapshot, error) {
	topics, err := kadm.NewClient(s.admin).ListTopics(ctx)
	records := snapshot{}
	for _, topic := range topics.Names() {
		if !strings.HasPrefix(topic, "_") {
			err = errors.Join(err, client.ScanTopic(ctx, s.admin, topic, func(r *kgo.Record) error {
				id := recordID(r.Key, r.Value)
				records[id] = append(records[id], r)
				return nil
			}))
		}
	}
	return records, err
}

// snapshotOf ends the current fault, and reads a cluster.
func (r *recovery) snapshotOf(s *site) (records snapshot) {
	r.endFault()
	r.await("the records of "+s.name, func(ctx context.Context) (err error) {
		records, err = s.readSnapshot(ctx)
		return err
	})
	return records
}

// violations calls check for each entry, and returns the first few errors.
func (l *ledger) violations(check func(*entry) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []string
	for _, e := range l.entries {
		if err := check(e); err != nil {
			all = append(all, fmt.Sprintf("%v %v", e, err))
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.Sort(all)
	return fmt.Errorf("%d records are wrong:\n%s", len(all), strings.Join(all[:min(len(all), 10)], "\n"))
}

// currentViolations is like violations, for the records that are known to be in the active cluster.
func (l *ledger) currentViolations(check func(*entry) error) error {
	return l.violations(func(e *entry) error {
		if e.term != l.term || e.at.IsZero() {
			return nil
		}
		return check(e)
	})
}

// checkLedger checks that each committed record is in the active cluster or in a saved file, once. It waits, because
// the markers of a transaction are written after its commit has been acknowledged.
func (r *recovery) checkLedger() {
	r.endFault()
	l, began := r.ledger, time.Now()
	r.counts["ledger"]++
	r.await("each committed record in "+r.active.name+" or in a file", func(ctx context.Context) error {
		records, err := r.active.readSnapshot(ctx)
		if err != nil {
			return err
		}
		r.check("no duplicate", l.violations(func(e *entry) error { return checkCopies(e, records) }))
		l.adopt(records)
		return l.violations(func(e *entry) error {
			switch isKept := len(records[e.id])+len(e.files) > 0; {
			case *e.outcome != committed || e.at.After(began):
			case !isKept && !l.mayBeDeleted(e):
				return errors.New("is lost")
			case hasOutlivedTombstone(e, records, began):
				return errors.New("has outlived its tombstone")
			}
			return nil
		})
	})
}

// hasOutlivedTombstone reports whether a cluster has a record without the tombstone that was committed before a time.
func hasOutlivedTombstone(e *entry, records snapshot, before time.Time) bool {
	next := e.successor
	return next != nil && next.isTombstone && *next.outcome == committed && next.at.Before(before) &&
		len(records[e.id]) > 0 && len(records[next.id])+len(next.files) == 0
}

// checkCopies allows a record to be both in the log and in a file only if that file is not offered for appending.
func checkCopies(e *entry, records snapshot) error {
	switch copies := records[e.id]; {
	case len(copies) > 1:
		return fmt.Errorf("is at the offsets %d and %d", copies[0].Offset, copies[1].Offset)
	case len(copies) > 0 && *e.outcome == aborted:
		return errors.New("is visible although it was aborted")
	}
	return nil
}

// adopt notes the positions of the records in the active cluster.
func (l *ledger) adopt(records snapshot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, copies := range records {
		if e := l.entries[id]; e.term != l.term || e.at.IsZero() {
			e.place(l.term, copies[0])
			*e.outcome = committed
		}
	}
}

// beginTerm notes that the cluster with these records has become the active one.
func (l *ledger) beginTerm(records snapshot) {
	l.locked(func() { l.term, l.commits = l.term+1, nil })
	l.adopt(records)
}

// checkDeliveries returns an error if a group has not received a record of the active cluster.
func (l *ledger) checkDeliveries(records snapshot) error {
	return l.violations(func(e *entry) error {
		for group, received := range l.delivered {
			if len(records[e.id]) > 0 && !received[e.id] && slices.Contains(consumedTopics, e.topic) &&
				!l.mayBeDeleted(e) {
				return fmt.Errorf("was not delivered to %s", group)
			}
		}
		return nil
	})
}
