//go:build synctests

package nodes

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/test/harness/history"
)

// mirrorHistory holds what the applications and the operator of two clusters have been told.
type mirrorHistory struct {
	// table only generates the records of compactedTopic.
	table        *history.Table
	transactions *history.Transactions
	// consumed has the recordID of each record that mirroredGroup has read. saved maps those that a failback has saved
	// to their admin.DiscardKind.
	consumed, saved sync.Map
	// Only the test's goroutine uses terms and partial. partial has the transactions that have arrived in part.
	terms   []*term
	partial map[string]bool
}

// term is one run of the applications in one cluster. After a failover, it overlaps with the next term.
type term struct {
	*mirrorHistory
	// cuts holds the end offsets that the failover at the end of the term has reported. It is nil without a failover.
	cuts map[kafka.TopicPartition]int64
	// suspects holds the producers whose transactions may have arrived in part, according to that failover.
	suspects []int64

	mu      sync.Mutex // mu guards the fields below while the applications run.
	records []*kgo.Record
	// ackedAt holds the time at which each of the records was acknowledged.
	ackedAt []time.Time
	// ends holds the acknowledged end offsets, and deleted the highest offsets of DeleteRecords requests.
	ends, deleted map[kafka.TopicPartition]int64
}

// recordKey is the unit of compaction.
type recordKey struct {
	partition kafka.TopicPartition
	key       string
}

// recordID is equal for the copies of a record.
type recordID struct {
	recordKey
	offset, timestampMs int64
	value               string
}

func identify(r *kgo.Record) recordID {
	tp := kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}
	return recordID{recordKey{tp, string(r.Key)}, r.Offset, r.Timestamp.UnixMilli(), string(r.Value)}
}

func (id recordID) String() string {
	return fmt.Sprintf("offset %d of %v (%q=%q)", id.offset, id.partition, id.key, id.value)
}

func isCompacted(topic string) bool { return topic == compactedTopic || topic == balancesTopic }

func isTransactional(topic string) bool { return topic == paymentsTopic || topic == balancesTopic }

func (h *mirrorHistory) beginTerm() *term {
	t := &term{mirrorHistory: h, ends: map[kafka.TopicPartition]int64{}, deleted: map[kafka.TopicPartition]int64{}}
	h.terms = append(h.terms, t)
	return t
}

func (t *term) acked(r *kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records, t.ackedAt = append(t.records, r), append(t.ackedAt, time.Now())
	t.ends[identify(r).partition] = r.Offset + 1
	totals.records.Add(1)
}

// endAt returns the end of the records of a partition that were acknowledged before a time.
func (t *term) endAt(tp kafka.TopicPartition, at time.Time) (end int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, r := range t.records {
		if r.Topic == tp.Topic && r.Partition == tp.Partition && t.ackedAt[i].Before(at) {
			end = max(end, r.Offset+1)
		}
	}
	return end
}

// checkReport checks that each partition has the records from before the time at which it was last complete.
func (t *term) checkReport(outcomes []mirrortag.Outcome) error {
	for _, o := range outcomes {
		for _, p := range o.Partitions {
			tp := kafka.TopicPartition{Topic: o.Topic, Partition: p.Partition}
			if acked := t.endAt(tp, time.UnixMilli(p.CompleteAtMs)); acked > p.End {
				return fmt.Errorf("false statement: %v has the report %+v, but lacks offset %d", tp, p, acked-1)
			}
		}
	}
	return nil
}

// allowDeletion returns the offset for a DeleteRecords request that keeps the given number of records.
func (t *term) allowDeletion(tp kafka.TopicPartition, keep int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deleted[tp] = max(t.deleted[tp], t.ends[tp]-keep)
	return t.deleted[tp]
}

// failedOver records the report of the failover that ends the term.
func (t *term) failedOver(outcomes []mirrortag.Outcome) {
	t.cuts = map[kafka.TopicPartition]int64{}
	for _, o := range outcomes {
		for _, p := range o.Partitions {
			t.cuts[kafka.TopicPartition{Topic: o.Topic, Partition: p.Partition}] = p.End
		}
		t.suspects = append(t.suspects, o.UncertainProducers...)
		for _, aborted := range o.Aborted {
			if len(aborted.CommittedIn) > 0 {
				t.suspects = append(t.suspects, aborted.ProducerID)
			}
		}
	}
}

// promise is an acknowledged record, and what has happened to it since.
type promise struct {
	recordID
	// transaction is the name of the record's committed transaction, if it has one.
	transaction string
	// isCut is true if a failover has reported an end before the record, and isSuspect if one has named its producer.
	isCut, isSuspect bool
	isDeleted        bool
}

// promises returns the acknowledged records, except those of transactions that are not known to have committed. The
// records of a key are in the order of their terms and offsets. The applications must have stopped.
func (h *mirrorHistory) promises() (all []promise) {
	for i, t := range h.terms {
		for _, r := range t.records {
			p := promise{recordID: identify(r), transaction: h.transactions.CommittedBy(r)}
			for _, later := range h.terms[i:] {
				p.isDeleted = p.isDeleted || !p.isCut && p.offset < later.deleted[p.partition]
				p.isCut = p.isCut || later.cuts != nil && p.offset >= later.cuts[p.partition]
				p.isSuspect = p.isSuspect || slices.Contains(later.suspects, r.ProducerID)
			}
			if p.transaction != "" || !isTransactional(r.Topic) {
				all = append(all, p)
			}
		}
	}
	return all
}

// contents holds the committed records of a cluster.
type contents struct {
	has    map[recordID]bool
	latest map[recordKey]recordID
	// transactions has the names of the transactions of which a record is visible.
	transactions map[string]bool
}

// index fails if a record appears twice, or belongs to an aborted transaction.
func (h *mirrorHistory) index(records []*kgo.Record) (contents, error) {
	c := contents{map[recordID]bool{}, map[recordKey]recordID{}, map[string]bool{}}
	values := map[string]bool{}
	for _, r := range records {
		id := identify(r)
		if r.Value != nil && values[id.value] {
			return c, fmt.Errorf("duplicated write: %v", id)
		}
		values[id.value], c.has[id], c.latest[id.recordKey] = true, true, id
		if isTransactional(r.Topic) {
			if err := h.transactions.Read(r); err != nil {
				return c, err
			}
			c.transactions[h.transactions.CommittedBy(r)] = true
		}
	}
	return c, nil
}

// check compares the committed records of a cluster with the history. Each failover must have had its failback.
func (h *mirrorHistory) check(records []*kgo.Record) error {
	c, err := h.index(records)
	if err != nil {
		return err
	}
	promises := h.promises()
	last := map[recordKey]recordID{}
	for _, p := range promises {
		last[p.recordKey] = p.recordID
	}
	for _, p := range promises {
		// The transactors share the keys of one digit. A transaction with an unknown result may have replaced them.
		isShared := p.partition.Topic == balancesTopic && len(p.key) == 1
		isReplaced := isCompacted(p.partition.Topic) && last[p.recordKey] != p.recordID ||
			isShared && (p.isCut || c.latest[p.recordKey].offset > p.offset)
		if kind, _ := h.saved.Load(p.recordID); c.has[p.recordID] && kind == admin.DiscardCommitted {
			return fmt.Errorf("false statement: a failback has offered %v as lost", p.recordID)
		}
		if c.has[p.recordID] && p.isCut {
			return fmt.Errorf("wrong report: %v is after the end that a failover has reported", p.recordID)
		}
		if !c.has[p.recordID] && !p.isDeleted && !isReplaced {
			if err := h.checkMissing(p, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkMissing checks a record that the cluster does not have, although it was neither deleted nor replaced.
func (h *mirrorHistory) checkMissing(p promise, c contents) error {
	if p.value == "" {
		if stale := c.latest[p.recordKey]; !p.isCut && stale.value != "" && stale.offset < p.offset {
			return fmt.Errorf("a deleted key is back: %v has a tombstone at offset %d", stale, p.offset)
		}
		return nil
	}
	// A failover aborts the records before its cut if their commit marker is after the cut.
	if _, isSaved := h.saved.Load(p.recordID); !isSaved || !p.isCut && p.transaction == "" {
		return fmt.Errorf("records are lost: %v (after the end of a failover: %v, saved: %v)",
			p.recordID, p.isCut, isSaved)
	}
	if c.transactions[p.transaction] {
		h.partial[p.transaction] = true
		if !p.isSuspect {
			return fmt.Errorf("torn transaction: no failover has reported that %v is missing", p.recordID)
		}
	}
	return nil
}
