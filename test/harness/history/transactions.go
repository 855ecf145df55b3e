package history

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transactions tracks the writes of transactional producers and the results of their transactions. Its errors begin
// with the name of the anomaly:
//   - aborted read: a read_committed consumer sees data of a transaction for which no commit was requested.
//   - zombie: a producer commits after a newer producer with the same transactional ID was initialized.
//   - duplicated write: a record appears at two offsets.
//   - lost write: all data of a committed transaction is missing.
//   - torn transaction: only some of the records and offsets of a transaction are visible.
//
// In a compacted topic, a record may be missing if a later record has the same key. Transactions is safe for concurrent
// use.
type Transactions struct {
	compacted map[string]bool // compacted has an entry for every topic. The value is true if the topic is compacted.

	mu     sync.Mutex // mu guards the fields below and the values that they point to.
	all    []*transaction
	writes map[string]*write // writes holds the transactional writes, keyed by the value of their record.
}

// txnState is the result of a transaction, as far as the client knows it.
type txnState int

const (
	// uncommitted means that no commit was requested. The transaction is open, aborted or abandoned.
	uncommitted txnState = iota
	// fenced means that the producer was fenced, so the transaction must never commit.
	fenced
	inDoubt
	committed
)

type transaction struct {
	// name identifies the transaction. It is also the ID of the group for which the transaction may commit an offset.
	name      string
	state     txnState
	writes    []*write
	hasOffset bool
}

type write struct {
	txn *transaction
	slot
	offset int64 // offset is -1 until the record is acknowledged or read.
}

// slot is a record key together with its partition. Compaction keeps one record for each slot.
type slot struct {
	Partition
	key string
}

// NewTransactions returns an empty history for one non-compacted and one compacted topic. No other producer may write
// to these topics.
func NewTransactions(plain, compacted string) *Transactions {
	return &Transactions{compacted: map[string]bool{plain: false, compacted: true}, writes: map[string]*write{}}
}

// Topics returns the names of the compacted and the non-compacted test topic, sorted.
func (h *Transactions) Topics() []string { return slices.Sorted(maps.Keys(h.compacted)) }

// Count returns the number of transactions that are known to be committed, and the number of all other transactions.
func (h *Transactions) Count() (commits, others int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.all {
		if t.state == committed {
			commits++
		}
	}
	return commits, len(h.all) - commits
}

func (h *Transactions) begin(transactionalID string, hasOffset bool) *transaction {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := &transaction{name: fmt.Sprintf("%s/%d", transactionalID, len(h.all)), hasOffset: hasOffset}
	h.all = append(h.all, t)
	return t
}

// write creates the next record of a transaction.
func (h *Transactions) write(t *transaction, s slot) *kgo.Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := &write{txn: t, slot: s, offset: -1}
	value := fmt.Sprintf("record %d of %s", len(t.writes), t.name)
	t.writes, h.writes[value] = append(t.writes, w), w
	return &kgo.Record{Topic: s.Topic, Partition: s.Partition.Partition, Key: []byte(s.key), Value: []byte(value)}
}

func (h *Transactions) acked(r *kgo.Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[string(r.Value)].offset = r.Offset
}

func (h *Transactions) setState(t *transaction, f txnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t.state = f
}

// Read checks a record that a read_committed consumer received. It may be called while transactions are running.
func (h *Transactions) Read(r *kgo.Record) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, w := Partition{r.Topic, r.Partition}, h.writes[string(r.Value)]
	if w == nil || w.slot != (slot{p, string(r.Key)}) {
		return fmt.Errorf("%v: offset %d holds a record that was never sent: %.60q", p, r.Offset, r.Value)
	}
	if err := w.txn.markVisible(); err != nil {
		return fmt.Errorf("%w: offset %d of %v holds %s", err, r.Offset, p, r.Value)
	}
	if w.offset >= 0 && w.offset != r.Offset {
		return fmt.Errorf("duplicated write: %s is at the offsets %d and %d of %v", r.Value, w.offset, r.Offset, p)
	}
	w.offset = r.Offset
	return nil
}

// CommittedBy returns the name of the transaction that wrote r, or "" unless that is known to be committed.
func (h *Transactions) CommittedBy(r *kgo.Record) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w := h.writes[string(r.Value)]; w != nil && w.txn.state == committed {
		return w.txn.name
	}
	return ""
}

var errZombie = errors.New("zombie")

// markVisible marks the transaction as committed because a consumer has seen part of it. It returns an error if no
// commit was requested or the producer was fenced.
func (t *transaction) markVisible() error {
	switch t.state {
	case uncommitted:
		return errors.New("aborted read")
	case fenced:
		return errZombie
	}
	t.state = committed
	return nil
}

// Outcome holds the committed records and offsets of a cluster that has no open transaction.
type Outcome struct {
	records []*kgo.Record
	offsets map[string]bool // offsets is keyed by group ID. The value is true if the group has a committed offset.
}

// ReadOutcome reads all committed records and offsets with a new client. No producer may be writing. Any error may be
// transient, so the caller should retry. The error "stuck last stable offset" means that a transaction is still open.
// If that error persists beyond the transaction timeout, the broker has a bug.
func (h *Transactions) ReadOutcome(ctx context.Context, connect func(...kgo.Opt) *kgo.Client) (o Outcome, err error) {
	cl := connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer cl.Close()
	ends, err := stableEnds(ctx, kadm.NewClient(cl), h.Topics())
	if err != nil {
		return o, err
	}
	if o.offsets, err = h.readOffsets(ctx, cl); err != nil {
		return o, err
	}
	cl.AddConsumeTopics(h.Topics()...)
	for len(ends) > 0 {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return o, fmt.Errorf("did not read the transactional topics up to the end offsets %v", ends)
		}
		for r := range fetches.RecordsAll() {
			if !r.Attrs.IsControl() {
				o.records = append(o.records, r)
			}
			if p := (Partition{r.Topic, r.Partition}); r.Offset+1 >= ends[p] {
				delete(ends, p)
			}
		}
	}
	return o, nil
}

// stableEnds returns the end offsets of the non-empty partitions. It fails if a last stable offset is behind the high
// watermark.
func stableEnds(ctx context.Context, admin *kadm.Client, topics []string) (map[Partition]int64, error) {
	stable, stableErr := admin.ListCommittedOffsets(ctx, topics...)
	all, allErr := admin.ListEndOffsets(ctx, topics...)
	if err := errors.Join(stableErr, allErr, stable.Error(), all.Error()); err != nil {
		return nil, err
	}
	ends := map[Partition]int64{}
	for _, end := range all.Offsets().Sorted() {
		p := Partition{end.Topic, end.Partition}
		if at := stable[p.Topic][p.Partition].Offset; at != end.At {
			return nil, fmt.Errorf("stuck last stable offset: %v has last stable offset %d and high watermark %d",
				p, at, end.At)
		}
		if end.At > 0 {
			ends[p] = end.At
		}
	}
	return ends, nil
}

// readOffsets reports, for the consumer group of each transaction, whether the group has a committed offset. The
// OffsetFetch request names the partition explicitly. A request for all offsets would hide pending offsets, because
// Kafka then returns only the partitions that already have a committed offset.
func (h *Transactions) readOffsets(ctx context.Context, cl *kgo.Client) (map[string]bool, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable = true
	h.mu.Lock()
	for _, t := range h.all {
		if t.hasOffset {
			g := kmsg.NewOffsetFetchRequestGroup()
			g.Group = t.name
			g.Topics = []kmsg.OffsetFetchRequestGroupTopic{{
				Topic:      h.Topics()[0],
				Partitions: []int32{0},
			}}
			req.Groups = append(req.Groups, g)
		}
	}
	h.mu.Unlock()
	found := map[string]bool{}
	if len(req.Groups) == 0 {
		return found, nil
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return nil, err
		}
		p := g.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return nil, fmt.Errorf("fetch the offset of group %s: %w", g.Group, err)
		}
		found[g.Group] = p.Offset >= 0
	}
	return found, nil
}

// Check verifies the records and offsets that were read at the end of a test. They must include all data of every
// committed transaction, and no data of any other transaction.
func (h *Transactions) Check(o Outcome) error {
	present := map[slot][]int64{}
	for _, r := range o.records {
		if err := h.Read(r); err != nil {
			return err
		}
		s := slot{Partition{r.Topic, r.Partition}, string(r.Key)}
		present[s] = append(present[s], r.Offset)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.all {
		var missing []string
		some := o.offsets[t.name]
		if some {
			if err := t.markVisible(); err != nil {
				return fmt.Errorf("%w: the offset of %s is committed", err, t.name)
			}
		} else if t.hasOffset {
			missing = append(missing, "its group's offset")
		}
		for _, w := range t.writes {
			at, found := slices.BinarySearch(present[w.slot], w.offset)
			some = some || found
			if superseded := h.compacted[w.Topic] && at < len(present[w.slot]); !found && !superseded {
				missing = append(missing, fmt.Sprintf("offset %d of %v", w.offset, w.Partition))
			}
		}
		switch {
		case t.state != committed || len(missing) == 0:
		case some:
			return fmt.Errorf("torn transaction: %s is missing %q", t.name, missing)
		default:
			return fmt.Errorf("lost write: %s was committed with %q", t.name, missing)
		}
	}
	return nil
}

// Committed is the set of transactions that were known to be committed at one time.
type Committed struct{ set map[*transaction]bool }

// Committed returns the transactions that are known to be committed.
func (h *Transactions) Committed() Committed {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := Committed{map[*transaction]bool{}}
	for _, t := range h.all {
		c.set[t] = t.state == committed
	}
	return c
}

// RollBack is like Check for a cluster that was restored from a backup. That cluster may lack whole transactions,
// except for those that were committed before the backup. From now on, the missing transactions count as aborted.
func (h *Transactions) RollBack(o Outcome, before Committed) error {
	h.mu.Lock()
	visible := map[*transaction]bool{}
	for _, r := range o.records {
		if w := h.writes[string(r.Value)]; w != nil {
			visible[w.txn] = true
		}
	}
	for _, t := range h.all {
		if !visible[t] && !o.offsets[t.name] && !before.set[t] {
			t.state = uncommitted
		}
	}
	h.mu.Unlock()
	return h.Check(o)
}
