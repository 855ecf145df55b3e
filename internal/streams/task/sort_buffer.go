package task

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// sortBuffer holds the waiting records of one input of a sorter. They are stored as they were fetched, so that they
// need no codec, and so that a failure can name its record. A record that is too large for one entry has several parts:
//
//	't' | sortKey | offset int64 | part int32 -> time | 1 if another part follows, or 0 | part of a kmsg.Record
//
// The time in the value is below that of the sortKey if the record is out of order. Later clocks must not pass it while
// the record waits, so such a record also has an entry in a second index:
//
//	'o' | time | sortKey | offset int64 -> time
type sortBuffer struct {
	input  *Input
	sorter *sorter
	bytes  Bytes
	// cursor reads the records, and outOfOrder reads the second index.
	cursor, outOfOrder *indexCursor
	// highest is the highest time of a record since the buffer was empty, or noTime.
	highest *int64
	// from is a lower bound for the offsets of the waiting records. noted holds an earlier position of the input, and
	// the value of highest at that moment. When all records up to that time are released, from takes that position.
	from  *int64
	noted struct{ offset, highest int64 }
	// key, value and record are buffers for encoding.
	key, value, record []byte
}

const (
	outOfOrderPrefix = 'o'
	// sortedIDSize is the size of the key of a part without its number.
	sortedIDSize = 1 + sortKeySize + 8
)

func newSortBuffer(in *Input, s *sorter) *sortBuffer {
	t, store := in.step.task, in.step.node.sortStore
	b := &sortBuffer{
		input: in, sorter: s, bytes: t.host.Store(store),
		highest: t.factOf(store.Name, newestFact), from: t.factOf(store.Name, fromFact),
	}
	b.cursor = newIndexCursor(b.bytes, 0)
	b.outOfOrder = newCursorWithPrefix(b.bytes, outOfOrderPrefix)
	if *b.highest == noTime { // The facts may have been lost.
		for key := range b.bytes.Scan([]byte{indexPrefix}, []byte(indexEnd)) {
			*b.highest = readInt64(key[1:])
		}
	}
	b.noted.offset = in.Position()
	b.noted.highest = *b.highest
	return b
}

// oldestHeld implements holder. A record that was late when it arrived counts with the time sorter.releasedUpTo.
// A steady flow of such records would otherwise stop all later clocks.
func (b *sortBuffer) oldestHeld() (int64, bool) {
	first, ok := b.cursor.due(maxTimestamp)
	first = max(first, b.sorter.releasedUpTo)
	if older, isDue := b.outOfOrder.due(first); isDue {
		return older, ok
	}
	return first, ok
}

// hold stores the first record of the input's queue if that must wait, and reports whether it has done so.
func (b *sortBuffer) hold(raw *kgo.Record, at sortKey) bool {
	in := b.input
	isMixedKeyless := in.mixing == mixedWithoutKey && raw.Key == nil
	isMixed := in.mixing == mixed || isMixedKeyless
	mayHold := isMixed || b.sorter.holdsAll()
	if !mayHold || in.step.node.source.IsConfidential {
		return false
	}
	switch {
	case in.step.node.Topic.Repartition:
	case isMixed:
		at.time = in.head.Timestamp
	default:
		at.time = in.time
	}
	if b.cursor.isEmpty() {
		*b.from = raw.Offset
		*b.highest = noTime
		b.noted.offset = raw.Offset
		b.noted.highest = noTime
	}
	*b.highest = max(*b.highest, at.time)
	b.sorter.arrivals++
	b.store(raw, at, min(at.time, max(in.head.Timestamp, b.sorter.releasedUpTo)))
	return true
}

// outOfOrderKey returns the key in the second index for the key of a part. It is nil if the record is in order.
func outOfOrderKey(key []byte, held int64) []byte {
	if held >= readInt64(key[1:]) {
		return nil
	}
	return append(appendInt64([]byte{outOfOrderPrefix}, held), key[1:sortedIDSize]...)
}

func (b *sortBuffer) store(raw *kgo.Record, at sortKey, held int64) {
	record := kmsg.Record{Key: raw.Key, Value: raw.Value, TimestampDelta64: raw.Timestamp.UnixMilli()}
	for _, h := range raw.Headers {
		record.Headers = append(record.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
	}
	b.record = record.AppendTo(b.record[:0])
	partSize := b.input.step.task.config.MaxRecordSize / 2
	if partSize == 0 {
		partSize = len(b.record)
	}
	for part, rest := uint32(0), b.record; len(rest) > 0; part++ {
		size, continues := len(rest), byte(0)
		if size > partSize {
			size = partSize
			continues = 1
		}
		b.key = appendInt64(at.appendTo(append(b.key[:0], indexPrefix)), raw.Offset)
		b.key = binary.BigEndian.AppendUint32(b.key, part)
		b.value = append(append(appendInt64(b.value[:0], held), continues), rest[:size]...)
		b.bytes.Set(b.key, b.value)
		b.cursor.added(b.key)
		rest = rest[size:]
	}
	if key := outOfOrderKey(b.key, held); key != nil {
		b.bytes.Set(key, b.value[:timestampSize])
		b.outOfOrder.added(key)
	}
}

// take removes the first record and returns it, even if there is an error.
//
// Without transactions, a crash can leave only some entries of a record. The result is then nil, because that record
// has been processed, or will be fetched again.
func (b *sortBuffer) take() (*kgo.Record, error) {
	id, isComplete := b.cursor.head[0][:sortedIDSize], false
	var data []byte
	for part := uint32(0); !b.cursor.isEmpty() && strings.HasPrefix(b.cursor.head[0], id); part++ {
		key := b.cursor.next(maxTimestamp)
		if value := b.bytes.Get(key); len(value) > timestampSize && !isComplete {
			data = append(data, value[timestampSize+1:]...)
			isComplete = value[timestampSize] == 0 && binary.BigEndian.Uint32(key[sortedIDSize:]) == part
			if key := outOfOrderKey(key, readInt64(value)); key != nil {
				b.bytes.Delete(key)
				b.outOfOrder.removed(key)
			}
		}
		b.bytes.Delete(key)
	}
	for !b.outOfOrder.isEmpty() && b.outOfOrder.head[0][indexHeaderSize:] <= id[1:] {
		b.bytes.Delete(b.outOfOrder.next(maxTimestamp))
	}
	if !isComplete {
		return nil, nil
	}
	offset := readInt64([]byte(id[1+sortKeySize:]))
	raw := &kgo.Record{Topic: b.input.Topic, Partition: b.input.partition, Offset: offset}
	var record kmsg.Record
	if err := record.ReadFrom(data); err != nil {
		return raw, fmt.Errorf("read store %s: %w", b.input.step.node.sortStore.Name, err)
	}
	raw.Key = record.Key
	raw.Value = record.Value
	raw.Timestamp = time.UnixMilli(record.TimestampDelta64)
	for _, h := range record.Headers {
		raw.Headers = append(raw.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
	}
	return raw, nil
}

// release passes the first record to the operators.
func (b *sortBuffer) release() {
	in, t := b.input, b.input.step.task
	raw, err := b.take()
	b.sorter.endRelease()
	if b.cursor.isEmpty() {
		*b.from = noTime
		*b.highest = noTime
	} else if !b.cursor.isDue(b.noted.highest) {
		position := in.Position()
		*b.from = b.noted.offset
		b.noted.offset = position
		b.noted.highest = *b.highest
	}
	if raw == nil {
		return
	}
	t.origin = origin{record: raw}
	var r Record
	if err == nil {
		err = in.decode(raw, &r)
	}
	if err != nil {
		t.fail(in.step.node, err)
		return
	}
	in.step.forward(r)
}

// firstUnprocessed is like Position, but also counts the records that wait in the buffer. It is a lower bound.
func (in *Input) firstUnprocessed() int64 {
	if in.buffer == nil || in.buffer.cursor.isEmpty() {
		return in.Position()
	}
	return min(max(*in.buffer.from, 0), in.Position())
}

// describe adds the state of the buffer to the facts of its input.
func (b *sortBuffer) describe(facts map[string]int64) {
	if b.input.mixing != notMixed {
		facts[mixingFact] = int64(b.input.mixing)
	}
	if held, ok := b.oldestHeld(); ok {
		facts[unsortedFact], facts[bufferedFact] = b.input.firstUnprocessed(), held
		setFlag(facts, awaitsFact, b.sorter.awaitsAlignment())
	}
}

// sortKey orders the records of a mixed topic. Records with equal keys keep the order of their offsets.
//
// A task that writes to a sorted repartition topic chooses the key, and sends it in the last header. The time is the
// highest timestamp that the task has written so far, so its records keep their order even if their timestamps do not.
// Other topics have ordinary consumers, and get no header. Their readers know only the timestamp.
type sortKey struct {
	time int64
	// sender is the partition of the task that wrote the record.
	sender int32
}

const (
	sortKeySize = timestampSize + 4
	sortHeader  = "__streams.order"
)

func (k sortKey) appendTo(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(appendInt64(dst, k.time), uint32(k.sender))
}

// cutSortKey returns a record of a repartition topic without its key. A record from an earlier version has the zero
// key, so it stays before the later records of its sender.
func cutSortKey(raw *kgo.Record) (*kgo.Record, sortKey) {
	last := len(raw.Headers) - 1
	if last < 0 || raw.Headers[last].Key != sortHeader || len(raw.Headers[last].Value) != sortKeySize {
		return raw, sortKey{}
	}
	value, cut := raw.Headers[last].Value, *raw
	cut.Headers = raw.Headers[:last:last]
	sender := int32(binary.BigEndian.Uint32(value[timestampSize:]))
	return &cut, sortKey{min(max(readInt64(value), 0), maxTimestamp), sender}
}

// sortKeyWriter adds the keys to the records that one task writes to a repartition topic.
type sortKeyWriter struct {
	task *Task
	// highest is the highest time of a key, and raised is that of the last key whose time is not its timestamp.
	highest, raised *int64
}

func (t *Task) newSortKeyWriter(store *Store) sortKeyWriter {
	return sortKeyWriter{t, t.factOf(store.Name, writtenFact), t.factOf(store.Name, raisedFact)}
}

// addKey returns the record with its header.
//
// The result of a timer, a window or a join can follow newer records, because a clock waits for other tasks. It keeps
// its own time, which does not depend on that wait, unless it would overtake an out-of-order record.
func (w sortKeyWriter) addKey(r Record) Record {
	key := sortKey{max(r.Timestamp, *w.highest), w.task.partition}
	if w.task.origin.record == nil {
		key.time = max(r.Timestamp, *w.raised)
	}
	*w.highest = max(*w.highest, key.time)
	if key.time > r.Timestamp {
		*w.raised = key.time
	}
	header := kgo.RecordHeader{Key: sortHeader, Value: key.appendTo(make([]byte, 0, sortKeySize))}
	r.Headers = append(slices.Clip(r.Headers), header)
	return r
}
