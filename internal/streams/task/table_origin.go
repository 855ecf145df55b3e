package task

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/plan"
)

// The topic of a table has one key in several partitions if it has got more partitions, if its producers use different
// partitioners, or if the schema of its keys has changed. The records of such a key reach their task in any order. The
// origin of each record then decides: within a partition the later offset wins, and between two partitions the later
// timestamp does.

const (
	// originHeader holds the origin of a record between MarkOrigin and ToTableByOrigin.
	originHeader = "__origin"
	originSize   = 4 + timestampSize
	// deletionMemory is the wall time for which a task remembers the origin of a tombstone. It bounds how far the task
	// of one partition may lag behind that of another one.
	deletionMemory = 7 * 24 * time.Hour

	originPrefix   = 'o'
	deletionPrefix = 'd'
)

// rowOrigin is the partition and the timestamp of a record in the topic of a table.
type rowOrigin struct {
	partition int32
	timestamp int64
}

func (o rowOrigin) append(dst []byte) []byte {
	return appendInt64(binary.BigEndian.AppendUint32(dst, uint32(o.partition)), o.timestamp)
}

func readOrigin(data []byte) rowOrigin {
	return rowOrigin{int32(binary.BigEndian.Uint32(data)), readInt64(data[4:])}
}

// MarkOrigin adds a node that notes the origin of each record in a header. It must be in the subtopology of the source.
func (b *Builder) MarkOrigin(in *Node) *Node {
	return b.addStateless("MarkOrigin", func(s *step, r Record) error {
		origin := rowOrigin{s.task.partition, s.task.origin.record.Timestamp.UnixMilli()}
		header := kgo.RecordHeader{Key: originHeader, Value: origin.append(make([]byte, 0, originSize))}
		r.Headers = append(slices.Clip(r.Headers), header)
		s.forward(r)
		return nil
	}, in)
}

// ToTableByOrigin is like ToTable for the records of MarkOrigin, after Relocate or RepartitionTable. It ignores a
// record if the latest record of its key is from another partition and has a later timestamp.
func (b *Builder) ToTableByOrigin(in *Node, name string, codecs Codecs) *Node {
	origins := b.newStore(name+"-origins", plan.InternalStore, keyValueLayout{}, codecs)
	origins.Formats.Value = "origin"
	n := b.addStoredTable(tableKind, name, codecs, func(t storedTable) processor {
		o := &originTable{storedTable: t, origins: t.step.loggedBytes(origins)}
		o.deletions = newCursorWithPrefix(o.origins.Bytes, deletionPrefix)
		return o
	}, in)
	n.addStore(origins)
	return n
}

// originTable is the processor of ToTableByOrigin. Its second store has these entries:
//
//	'o' | key               the origin of the key's latest record, and the wall time if that is a tombstone
//	'd' | wall time | key   empty; an index of the tombstones
//
// The usual row needs no entry, because it is from the task's own partition and has the timestamp of its record.
type originTable struct {
	storedTable
	origins   *loggedBytes
	deletions *indexCursor
	// key and value are buffers for an entry.
	key, value []byte
}

func (t *originTable) process(_ int, r Record) (err error) {
	last := len(r.Headers) - 1
	switch {
	case r.Key == nil:
		return t.step.drop(NullKey)
	case last < 0 || r.Headers[last].Key != originHeader || len(r.Headers[last].Value) != originSize:
		return errors.New("the record has no origin; only this application may write to its internal topics")
	}
	origin := readOrigin(r.Headers[last].Value)
	r.Headers = r.Headers[:last:last]
	if t.key, err = t.store.EncodeKey(append(t.key[:0], originPrefix), r.Key); err != nil {
		return err
	}
	latest, hasEntry := t.latestOrigin(origin)
	if latest.partition != origin.partition && latest.timestamp > origin.timestamp {
		return nil
	}
	if err := t.update(r, noTime); err != nil {
		return err
	}
	switch isUsual := origin == (rowOrigin{t.step.task.partition, r.Timestamp}); {
	case r.Value == nil:
		t.rememberDeletion(origin)
	case !isUsual:
		t.value = origin.append(t.value[:0])
		t.origins.set(t.key, t.value)
	case hasEntry:
		t.origins.Delete(t.key)
	}
	return nil
}

// latestOrigin returns the origin of the latest record of t.key. It returns next if no record can take precedence.
func (t *originTable) latestOrigin(next rowOrigin) (_ rowOrigin, hasEntry bool) {
	if data := t.origins.get(t.key); data != nil {
		return readOrigin(data), true
	}
	if own := t.step.task.partition; next.partition != own {
		if row := t.store.bytes.Get(t.key[1:]); row != nil {
			return rowOrigin{own, readInt64(row)}, false
		}
	}
	return next, false
}

// rememberDeletion stores the origin of a tombstone. It also forgets up to two old ones, which keeps the store bounded.
func (t *originTable) rememberDeletion(origin rowOrigin) {
	now := t.step.task.wallTime()
	t.value = appendInt64(origin.append(t.value[:0]), now)
	t.origins.set(t.key, t.value)
	t.value = append(appendInt64(append(t.value[:0], deletionPrefix), now), t.key[1:]...)
	t.origins.set(t.value, nil)
	t.deletions.added(t.value)
	for range 2 {
		index := t.deletions.next(now - deletionMemory.Milliseconds())
		if index == nil {
			return
		}
		t.origins.Delete(index)
		t.key = append(t.key[:1], index[indexHeaderSize:]...)
		data := t.origins.get(t.key)
		if len(data) > originSize && readInt64(data[originSize:]) == readInt64(index[1:]) {
			t.origins.Delete(t.key)
		}
	}
}
