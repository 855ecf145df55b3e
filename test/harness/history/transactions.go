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

// Transactions is what transactional producers have done and were told. Its errors begin with
// the name of the anomaly:
//
//	aborted read      a read_committed reader sees what nobody has asked to commit
//	zombie            a producer commits although its successor has been initialized
//	duplicated write  a record is at two offsets
//	lost write        nothing is there of a transaction that was committed
//	torn transaction  some of its records and offsets are there, and some are not
//
// In a compacted topic a record may be missing if a later one has its key. It is safe for
// concurrent use.
type Transactions struct {
	compacted map[string]bool // Has all topics.

	mu     sync.Mutex // Guards the fields below, and what they point to.
	all    []*transaction
	writes map[string]*write // By value.
}

// fate is what is known of the end of a transaction.
type fate int

const (
	// uncommitted is open, aborted or left behind: nobody has asked for a commit.
	uncommitted fate = iota
	// fenced is uncommitted for good, whatever its producer asks.
	fenced
	inDoubt
	committed
)

type transaction struct {
	// name is also that of the group for which it may commit an offset.
	name      string
	fate      fate
	writes    []*write
	hasOffset bool
}

type write struct {
	of *transaction
	slot
	offset int64 // -1 until it is acknowledged or read.
}

// slot is what compaction keeps one record of.
type slot struct {
	Partition
	key string
}

// NewTransactions returns the history of two topics to which nobody else writes.
func NewTransactions(plain, compacted string) *Transactions {
	return &Transactions{compacted: map[string]bool{plain: false, compacted: true}, writes: map[string]*write{}}
}

// Topics returns their names.
func (h *Transactions) Topics() []string { return slices.Sorted(maps.Keys(h.compacted)) }

// Count returns how many transactions are known as committed, and how many others there are.
func (h *Transactions) Count() (commits, others int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.all {
		if t.fate == committed {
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

// write makes the next record of a transaction.
func (h *Transactions) write(t *transaction, s slot) *kgo.Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	w, value := &write{of: t, slot: s, offset: -1}, fmt.Sprintf("record %d of %s", len(t.writes), t.name)
	t.writes, h.writes[value] = append(t.writes, w), w
	return &kgo.Record{Topic: s.Topic, Partition: s.Partition.Partition, Key: []byte(s.key), Value: []byte(value)}
}

func (h *Transactions) acked(r *kgo.Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[string(r.Value)].offset = r.Offset
}

func (h *Transactions) decide(t *transaction, f fate) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t.fate = f
}

// Read takes a record that a read_committed consumer was given, at any time.
func (h *Transactions) Read(r *kgo.Record) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, w := Partition{r.Topic, r.Partition}, h.writes[string(r.Value)]
	if w == nil || w.slot != (slot{p, string(r.Key)}) {
		return fmt.Errorf("%v: offset %d holds a record nobody sent: %.60q", p, r.Offset, r.Value)
	}
	if err := w.of.seen(); err != nil {
		return fmt.Errorf("%w: offset %d of %v holds %s", err, r.Offset, p, r.Value)
	}
	if w.offset >= 0 && w.offset != r.Offset {
		return fmt.Errorf("duplicated write: %s is at the offsets %d and %d of %v", r.Value, w.offset, r.Offset, p)
	}
	w.offset = r.Offset
	return nil
}

var errZombie = errors.New("zombie")

// seen notes that a part of it is visible, which ends all doubt.
func (t *transaction) seen() error {
	switch t.fate {
	case uncommitted:
		return errors.New("aborted read")
	case fenced:
		return errZombie
	}
	t.fate = committed
	return nil
}

// Outcome is what a cluster has of transactions when none is open.
type Outcome struct {
	records []*kgo.Record
	offsets map[string]bool // By group.
}

// ReadOutcome reads everything with a new client, while nobody writes. All errors may pass, and
// one has to within the time-out of transactions: "stuck last stable offset".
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
			return o, fmt.Errorf("transactions are not read up to %v", ends)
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

// stableEnds returns the ends of the partitions that are not empty.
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
			return nil, fmt.Errorf("stuck last stable offset: that of %v is %d, and its high watermark %d", p, at, end.At)
		}
		if end.At > 0 {
			ends[p] = end.At
		}
	}
	return ends, nil
}

// readOffsets names the partition: of all offsets of a group Kafka gives only those that it has
// committed before, and does not tell of others that are pending.
func (h *Transactions) readOffsets(ctx context.Context, cl *kgo.Client) (map[string]bool, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable = true
	h.mu.Lock()
	for _, t := range h.all {
		if t.hasOffset {
			g := kmsg.NewOffsetFetchRequestGroup()
			g.Group, g.Topics = t.name, []kmsg.OffsetFetchRequestGroupTopic{{Topic: h.Topics()[0], Partitions: []int32{0}}}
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
			return nil, fmt.Errorf("the offset of %s: %w", g.Group, err)
		}
		found[g.Group] = p.Offset >= 0
	}
	return found, nil
}

// Judge wants all of each transaction that was committed, and nothing of others.
func (h *Transactions) Judge(o Outcome) error {
	there := map[slot][]int64{}
	for _, r := range o.records {
		if err := h.Read(r); err != nil {
			return err
		}
		s := slot{Partition{r.Topic, r.Partition}, string(r.Key)}
		there[s] = append(there[s], r.Offset)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.all {
		var missing []string
		some := o.offsets[t.name]
		if some {
			if err := t.seen(); err != nil {
				return fmt.Errorf("%w: the offset of %s is committed", err, t.name)
			}
		} else if t.hasOffset {
			missing = append(missing, "its group's offset")
		}
		for _, w := range t.writes {
			at, found := slices.BinarySearch(there[w.slot], w.offset)
			some = some || found
			if superseded := h.compacted[w.Topic] && at < len(there[w.slot]); !found && !superseded {
				missing = append(missing, fmt.Sprintf("offset %d of %v", w.offset, w.Partition))
			}
		}
		switch {
		case t.fate != committed || len(missing) == 0:
		case some:
			return fmt.Errorf("torn transaction: %s lacks %q", t.name, missing)
		default:
			return fmt.Errorf("lost write: %s was committed with %q", t.name, missing)
		}
	}
	return nil
}
