package scan

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/fetch"
)

// KeyMemory is the memory in bytes that Latest and Diff need for each key that they hold.
const KeyMemory = 100

// Latest calls visit for the latest record of each key, unless that record is a tombstone. If a key occurs in several
// partitions, the one with its highest timestamp has the latest record. task.Builder.ToTableByOrigin has the same rule.
//
// Latest reads the topic twice: first to find the offsets, and then to visit them. If the topic has more than maxKeys
// keys, it repeats both for one range of key hashes after another.
func (t *Topic) Latest(ctx context.Context, maxKeys int, visit func(*kgo.Record) error) error {
	for pass := newPass(maxKeys); pass != nil; pass = pass.next() {
		rows, err := pass.index(ctx, t, t.Partitions)
		if err != nil {
			return err
		}
		if err := pass.visit(ctx, t, rows, visit); err != nil {
			return err
		}
	}
	return nil
}

// Diff calls emit with the records that give the table in target the rows of the table in source. These are the rows
// that target lacks or has with another value, and tombstones for the keys that only target has. Rows keep their
// partition, so target must not have fewer partitions than source. Diff holds at most maxKeys keys of each topic.
func Diff(ctx context.Context, source, target *Topic, maxKeys int, emit func(*kgo.Record) error) error {
	for p := range target.Partitions {
		for pass := newPass(maxKeys); pass != nil; pass = pass.next() {
			if err := pass.diff(ctx, source, target, p, emit); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pass) diff(ctx context.Context, source, target *Topic, partition int, emit func(*kgo.Record) error) error {
	stale, err := p.index(ctx, target, target.Partitions[partition:partition+1])
	if err != nil {
		return err
	}
	var changed map[digest]row
	if partition < len(source.Partitions) {
		if changed, err = p.index(ctx, source, source.Partitions[partition:partition+1]); err != nil {
			return err
		}
	}
	for key, wanted := range changed {
		if stale[key].value == wanted.value {
			delete(changed, key)
		}
		delete(stale, key)
	}
	emitWith := func(r *kgo.Record, value []byte) error {
		return emit(&kgo.Record{
			Topic: target.Name, Partition: r.Partition, Timestamp: r.Timestamp, Headers: r.Headers,
			Key: r.Key, Value: value,
		})
	}
	if err := p.visit(ctx, source, changed, func(r *kgo.Record) error { return emitWith(r, r.Value) }); err != nil {
		return err
	}
	return p.visit(ctx, target, stale, func(r *kgo.Record) error { return emitWith(r, nil) })
}

// digest stands for a key or a value. Its seeds are random, so a producer cannot cause a collision.
type digest [2]uint64

// row locates the latest record of a key. timestamp is the highest one of the key in that partition.
type row struct {
	offset, timestamp int64
	value             digest
	partition         int32
	isDeleted         bool
}

// pass covers the keys whose hashes are between first and last, inclusive.
type pass struct {
	first, last uint64
	maxKeys     int
	seeds       [2]maphash.Seed
}

func newPass(maxKeys int) *pass {
	seeds := [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}
	return &pass{last: math.MaxUint64, maxKeys: max(maxKeys, 1), seeds: seeds}
}

// next returns the following pass, or nil.
func (p *pass) next() *pass {
	if p.last == math.MaxUint64 {
		return nil
	}
	return &pass{first: p.last + 1, last: math.MaxUint64, maxKeys: p.maxKeys, seeds: p.seeds}
}

func (p *pass) digest(data []byte) digest {
	return digest{maphash.Bytes(p.seeds[0], data), maphash.Bytes(p.seeds[1], data)}
}

// keyOf returns the bytes that identify the key of a record, or nil if it has none.
func (t *Topic) keyOf(r *kgo.Record) ([]byte, error) {
	if t.KeyOf == nil {
		return r.Key, nil
	}
	return t.KeyOf(r)
}

func (p *pass) covers(key digest) bool { return p.first <= key[0] && key[0] <= p.last }

// index returns the rows that the pass covers. It narrows the pass until their keys fit.
func (p *pass) index(ctx context.Context, t *Topic, ranges []fetch.Range) (map[digest]row, error) {
	rows := map[digest]row{}
	err := t.Read(ctx, ranges, func(r *kgo.Record) error {
		identity, err := t.keyOf(r)
		if err != nil {
			return err
		}
		key, timestamp := p.digest(identity), r.Timestamp.UnixMilli()
		if identity == nil && p.first == 0 && t.OnNullKey != nil { // Later passes read the same records.
			t.OnNullKey()
		}
		if identity == nil || !p.covers(key) {
			return nil
		}
		old, ok := rows[key]
		if ok && old.partition == r.Partition {
			timestamp = max(timestamp, old.timestamp)
		}
		if !ok || cmp.Or(cmp.Compare(timestamp, old.timestamp), cmp.Compare(r.Partition, old.partition)) >= 0 {
			rows[key] = row{r.Offset, timestamp, p.digest(r.Value), r.Partition, r.Value == nil}
		}
		if len(rows) > p.maxKeys {
			p.last = p.first + (p.last-p.first)/2
			maps.DeleteFunc(rows, func(key digest, _ row) bool { return !p.covers(key) })
		}
		return nil
	})
	maps.DeleteFunc(rows, func(_ digest, r row) bool { return r.isDeleted })
	return rows, err
}

// visit reads the records of those rows that the pass still covers.
func (p *pass) visit(ctx context.Context, t *Topic, rows map[digest]row, visit func(*kgo.Record) error) error {
	maps.DeleteFunc(rows, func(key digest, _ row) bool { return !p.covers(key) })
	ranges := make([]fetch.Range, len(t.Partitions))
	for i := range ranges {
		ranges[i] = fetch.Range{Partition: int32(i), Start: math.MaxInt64}
	}
	for _, r := range rows {
		needed := &ranges[r.partition]
		needed.Start, needed.End = min(needed.Start, r.offset), max(needed.End, r.offset+1)
	}
	missing := len(rows)
	err := t.Read(ctx, ranges, func(r *kgo.Record) error {
		identity, err := t.keyOf(r)
		found, ok := rows[p.digest(identity)]
		if err != nil || !ok || found.partition != r.Partition || found.offset != r.Offset {
			return err
		}
		missing--
		return visit(r)
	})
	if err == nil && missing > 0 {
		return fmt.Errorf("read topic %s: compaction or retention removed rows during the scan; try again", t.Name)
	}
	return err
}
