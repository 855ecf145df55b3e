package history

import (
	"bytes"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Table is the model of a compacted topic without transactions. It keeps every record that was acknowledged. It is safe
// for concurrent use. Call CheckReads and CheckReplica only after all records have been acknowledged.
type Table struct {
	topic  string
	minLag time.Duration

	mu    sync.Mutex
	made  int
	acked map[int32]map[int64]*kgo.Record
	read  []consumedRecord
	next  map[int32]int64
}

// consumedRecord is a record that the consumer received, with the consumer's position before the record and the time of
// receipt.
type consumedRecord struct {
	*kgo.Record
	from int64
	at   time.Time
}

// NewTable returns the model of an empty topic whose min.compaction.lag.ms is minLag.
func NewTable(topic string, minLag time.Duration) *Table {
	return &Table{topic: topic, minLag: minLag, acked: map[int32]map[int64]*kgo.Record{}, next: map[int32]int64{}}
}

// Configs returns the configuration to create the topic with. It makes compaction frequent and tombstones short-lived.
func (t *Table) Configs() map[string]*string {
	return map[string]*string{
		"cleanup.policy":            new("compact"),
		"min.cleanable.dirty.ratio": new("0.1"),
		"delete.retention.ms":       new("1000"),
		"min.compaction.lag.ms":     new(fmt.Sprint(t.minLag.Milliseconds())),
		"max.compaction.lag.ms":     new(fmt.Sprint(2 * t.minLag.Milliseconds())),
	}
}

// Record returns a new record to produce to the partition. choose must return a random number in [0, n). Each key is
// used only for a short time, so that later writes cannot hide that compaction lost a value or brought back a deleted
// one.
func (t *Table) Record(partition int32, choose func(n int) int) *kgo.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.made++
	r := &kgo.Record{
		Topic:     t.topic,
		Partition: partition,
		Key:       fmt.Append(nil, t.made/16+choose(8)),
		Timestamp: time.Now(),
	}
	if choose(3) > 0 {
		r.Value = fmt.Append(nil, "value ", t.made)
	}
	return r
}

// Acked adds an acknowledged record to the expected contents of the compacted topic, at the record's offset.
func (t *Table) Acked(r *kgo.Record) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.acked[r.Partition] == nil {
		t.acked[r.Partition] = map[int64]*kgo.Record{}
	}
	if t.acked[r.Partition][r.Offset] != nil {
		return fmt.Errorf("records are lost: offset %d of %s-%d is acknowledged twice", r.Offset, t.topic, r.Partition)
	}
	t.acked[r.Partition][r.Offset] = r
	return nil
}

// AckedEndOffsets is like Ledger.AckedEndOffsets.
func (t *Table) AckedEndOffsets() map[Partition]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	ends := map[Partition]int64{}
	for partition, acked := range t.acked {
		for offset := range acked {
			p := Partition{t.topic, partition}
			ends[p] = max(ends[p], offset+1)
		}
	}
	return ends
}

// Prefix is like Ledger.Prefix. The new Table has no reads.
func (t *Table) Prefix(ends map[Partition]int64) *Table {
	t.mu.Lock()
	defer t.mu.Unlock()
	prefix := NewTable(t.topic, t.minLag)
	prefix.made = t.made
	for partition, acked := range t.acked {
		end := ends[Partition{t.topic, partition}]
		prefix.acked[partition] = maps.Clone(acked)
		maps.DeleteFunc(prefix.acked[partition], func(offset int64, _ *kgo.Record) bool { return offset >= end })
	}
	return prefix
}

// Read adds r to the history of records that the topic's only consumer has received.
func (t *Table) Read(r *kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.read = append(t.read, consumedRecord{r, t.next[r.Partition], time.Now()})
	t.next[r.Partition] = r.Offset + 1
}

// CheckReads checks that the consumer received the records unchanged, and that it missed no record younger than
// min.compaction.lag.ms.
func (t *Table) CheckReads() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.read {
		acked := t.acked[r.Partition]
		if sent := acked[r.Offset]; sent == nil || r.Offset < r.from || rowOf(sent) != rowOf(r.Record) {
			return fmt.Errorf("compaction has changed a record: the consumer of %s-%d got %v for offset %d",
				t.topic, r.Partition, rowOf(r.Record), r.from)
		}
		for offset := r.from; offset < r.Offset; offset++ {
			if !t.isCleanable(acked[offset], r.at) {
				return fmt.Errorf("compaction ran too early: the consumer of %s-%d has missed offset %d",
					t.topic, r.Partition, offset)
			}
		}
	}
	return nil
}

func (t *Table) isCleanable(r *kgo.Record, at time.Time) bool {
	return r != nil && at.UnixMilli()-r.Timestamp.UnixMilli() >= t.minLag.Milliseconds()
}

// CheckReplica validates all batches of a replica. The records must be unchanged, no record younger than
// min.compaction.lag.ms may be missing, and each key must have its latest value. CheckReplica returns the number of
// records that compaction removed.
func (t *Table) CheckReplica(partition int32, batches []byte) (removed int, err error) {
	got, err := readCompacted(batches)
	if err != nil {
		return 0, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	acked, want := t.acked[partition], newCompacted()
	for offset := range int64(len(acked)) {
		_, present := got.rows[offset]
		if acked[offset] == nil || !present && !t.isCleanable(acked[offset], time.Now()) {
			return 0, fmt.Errorf("compaction ran too early, or offset %d was never acknowledged", offset)
		}
		want.rows[offset] = rowOf(acked[offset])
		want.commit(want.rows[offset])
	}
	return len(want.rows) - len(got.rows), want.compare(got)
}

// CheckRecord checks that a consumed record equals the one that was acknowledged with its offset, if there is one yet.
func (t *Table) CheckRecord(r *kgo.Record) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if sent := t.acked[r.Partition][r.Offset]; sent != nil && rowOf(sent) != rowOf(r) {
		return fmt.Errorf("compaction has changed a record: %+v became %+v", rowOf(sent), rowOf(r))
	}
	return nil
}

// CheckNoStaleValue checks that the batches of a replica end with no value that an acknowledged record within their
// offset range has replaced or deleted.
func (t *Table) CheckNoStaleValue(partition int32, batches []byte) error {
	got, err := readCompacted(batches)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for offset, r := range t.acked[partition] {
		latest, found := got.latest[string(r.Key)]
		// A replica may end with records that were never committed, and that hide the acknowledged one.
		_, hidden := got.rows[offset]
		if found && !hidden && !latest.tombstone && latest.offset < offset && offset < int64(got.end) {
			return fmt.Errorf("compaction has changed the latest value of key %q: %+v became %+v",
				r.Key, rowOf(r), latest)
		}
	}
	return nil
}

// CompareCompacted compares the batches of two replicas that were compacted independently. The replicas must agree on
// the end offset, on the records that both still have, on the latest committed value of each key, and on the open
// transactions.
func CompareCompacted(leader, follower []byte) error {
	if bytes.Equal(leader, follower) {
		return nil
	}
	want, err := readCompacted(leader)
	if err != nil {
		return err
	}
	got, err := readCompacted(follower)
	if err != nil {
		return err
	}
	if want.end != got.end {
		return fmt.Errorf("the replicas end at offsets %d and %d", want.end, got.end)
	}
	return want.compare(got)
}

// row holds the fields of a record in a struct that can be compared with ==.
type row struct {
	offset, timestampMs int64
	key, value          string
	tombstone           bool
}

func rowOf(r *kgo.Record) row {
	return row{r.Offset, r.Timestamp.UnixMilli(), string(r.Key), string(r.Value), r.Value == nil}
}

// compacted holds the records of a compacted log, the latest value of each key, and the open transactions.
type compacted struct {
	rows   map[int64]row
	latest map[string]row
	open   map[kafka.ProducerID][]row
	end    kafka.Offset
}

func newCompacted() *compacted {
	return &compacted{rows: map[int64]row{}, latest: map[string]row{}, open: map[kafka.ProducerID][]row{}}
}

func readCompacted(batches []byte) (*compacted, error) {
	c := newCompacted()
	for b, err := range record.Batches(batches) {
		if err == nil {
			err = b.Check()
		}
		if err == nil {
			err = c.apply(b)
		}
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *compacted) apply(b record.Batch) error {
	if b.BaseOffset() < c.end {
		return fmt.Errorf("offset %d follows %d", b.BaseOffset(), c.end-1)
	}
	c.end = b.NextOffset()
	var rows []row
	for r, err := range b.Records(record.DefaultMaxDecompressed) {
		if err != nil {
			return err
		}
		found := row{int64(b.Offset(&r)), b.Timestamp(&r), string(r.Key), string(r.Value), r.Value == nil}
		c.rows[found.offset], rows = found, append(rows, found)
	}
	switch id := b.ProducerID(); {
	case !b.IsTransactional():
		c.commit(rows...)
	case !b.IsControl():
		c.open[id] = append(c.open[id], rows...)
	case len(rows) > 0:
		if rows[0].key == string(record.ControlCommit.Key()) {
			c.commit(c.open[id]...)
		}
		delete(c.open, id)
	}
	return nil
}

func (c *compacted) commit(rows ...row) {
	for _, r := range rows {
		if r.offset >= c.latest[r.key].offset {
			c.latest[r.key] = r
		}
	}
}

func (c *compacted) compare(got *compacted) error {
	for offset, r := range got.rows {
		if want, both := c.rows[offset]; both && r != want {
			return fmt.Errorf("compaction has changed a record: %+v became %+v", want, r)
		}
	}
	for _, side := range []*compacted{c, got} {
		for key, r := range side.latest {
			if !r.tombstone && c.latest[key] != got.latest[key] {
				return fmt.Errorf("compaction has changed the latest value of key %q: %+v became %+v",
					key, c.latest[key], got.latest[key])
			}
		}
	}
	if !maps.EqualFunc(c.open, got.open, func(a, b []row) bool { return len(a) == len(b) }) {
		return fmt.Errorf("compaction has changed which transactions are open: %v became %v", c.open, got.open)
	}
	return nil
}
