package producerstate

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// A snapshot file has Kafka's ProducerSnapshot format, version 1, in big-endian byte order:
//
//	version int16 | crc uint32 | count int32 | count entries
//
//	entry: producer id int64 | epoch int16 | last sequence int32 | last offset int64 |
//	       offset delta int32 | timestamp int64 | coordinator epoch int32 |
//	       first offset of the open transaction int64, -1 if none
//
// The CRC-32C covers all bytes that follow it.
//
// A producer has one entry for each of its recent batches, oldest first. A client retries all requests that were
// written but not acknowledged before a crash, and each of them must be detected as a duplicate. Only a producer's last
// entry has the open transaction. Apache Kafka uses that entry, which equals the one in its own snapshots.
//
// Differs from Kafka: an idempotent producer's last five batches are still recognized as duplicates after a restart.
// Kafka stores only the last batch. It rejects retries of earlier batches with OUT_OF_ORDER_SEQUENCE_NUMBER, and
// clients may then write them again with a new epoch.
const (
	snapshotVersion    = 1
	snapshotHeaderSize = 2 + 4 + 4
	snapshotCRCEnd     = 2 + 4
	snapshotEntrySize  = 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CorruptSnapshotError indicates that a snapshot file is malformed.
type CorruptSnapshotError struct{ Reason string }

func (e *CorruptSnapshotError) Error() string { return "corrupt producer snapshot: " + e.Reason }

func corruptSnapshotf(format string, args ...any) error {
	return &CorruptSnapshotError{Reason: fmt.Sprintf(format, args...)}
}

// encodeSnapshot returns a snapshot of the producers, sorted by ID.
func encodeSnapshot(producers map[kafka.ProducerID]*producer) []byte {
	b := make([]byte, 0, snapshotHeaderSize+len(producers)*snapshotEntrySize)
	b = binary.BigEndian.AppendUint16(b, snapshotVersion)
	// Reserve space for the CRC and the entry count, which are filled in after the entries are encoded.
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint32(b, 0)
	for _, id := range slices.SortedFunc(maps.Keys(producers), cmp.Compare[kafka.ProducerID]) {
		b = appendSnapshotEntries(b, id, producers[id])
	}
	binary.BigEndian.PutUint32(b[snapshotCRCEnd:], uint32((len(b)-snapshotHeaderSize)/snapshotEntrySize))
	binary.BigEndian.PutUint32(b[2:], crc32.Checksum(b[snapshotCRCEnd:], castagnoli))
	return b
}

func appendSnapshotEntries(b []byte, id kafka.ProducerID, p *producer) []byte {
	for i := range int(p.n) - 1 {
		m := p.batch(i)
		b = appendSnapshotEntry(b, id, p, *m, m.Timestamp, kafka.UnknownOffset)
	}
	last := BatchMeta{LastSequence: kafka.NoSequence, LastOffset: kafka.UnknownOffset}
	if l := p.last(); l != nil {
		last = *l
	}
	return appendSnapshotEntry(b, id, p, last, p.lastTimestamp, p.txnFirstOffset)
}

func appendSnapshotEntry(
	b []byte, id kafka.ProducerID, p *producer, m BatchMeta, timestamp int64, txnFirstOffset kafka.Offset,
) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(id))
	b = binary.BigEndian.AppendUint16(b, uint16(p.epoch))
	b = binary.BigEndian.AppendUint32(b, uint32(m.LastSequence))
	b = binary.BigEndian.AppendUint64(b, uint64(m.LastOffset))
	b = binary.BigEndian.AppendUint32(b, uint32(m.OffsetDelta))
	b = binary.BigEndian.AppendUint64(b, uint64(timestamp))
	b = binary.BigEndian.AppendUint32(b, uint32(p.coordinatorEpoch))
	return binary.BigEndian.AppendUint64(b, uint64(txnFirstOffset))
}

// snapshotEntry is one producer of a snapshot.
type snapshotEntry struct {
	id    kafka.ProducerID
	state producer
}

// decodeSnapshot parses a snapshot file. All errors are of type *CorruptSnapshotError.
func decodeSnapshot(b []byte) ([]snapshotEntry, error) {
	if len(b) < snapshotHeaderSize {
		return nil, corruptSnapshotf("only %d bytes", len(b))
	}
	if version := int16(binary.BigEndian.Uint16(b)); version != snapshotVersion {
		return nil, corruptSnapshotf("unknown file version %d", version)
	}
	stored := binary.BigEndian.Uint32(b[2:])
	computed := crc32.Checksum(b[snapshotCRCEnd:], castagnoli)
	if stored != computed {
		return nil, corruptSnapshotf("CRC is no longer valid, stored %d, computed %d", stored, computed)
	}
	count := int32(binary.BigEndian.Uint32(b[snapshotCRCEnd:]))
	rest := b[snapshotHeaderSize:]
	if count < 0 || int(count) > len(rest)/snapshotEntrySize {
		return nil, corruptSnapshotf("%d entries in %d bytes", count, len(rest))
	}
	var entries []snapshotEntry
	seen := map[kafka.ProducerID]bool{}
	for i := range int(count) {
		e := decodeSnapshotEntry(rest[i*snapshotEntrySize:])
		if err := checkSnapshotEntry(&e); err != nil {
			return nil, err
		}
		if n := len(entries); n > 0 && entries[n-1].id == e.id {
			if err := entries[n-1].merge(&e.state); err != nil {
				return nil, err
			}
			continue
		}
		if seen[e.id] {
			return nil, corruptSnapshotf("the entries of producer %d are not adjacent", e.id)
		}
		seen[e.id] = true
		entries = append(entries, e)
	}
	return entries, nil
}

// checkSnapshotEntry rejects values that no valid log can produce, so that the rest of the package need not check for
// them.
func checkSnapshotEntry(e *snapshotEntry) error {
	switch last := e.state.last(); {
	case e.id < 0:
		return corruptSnapshotf("producer id %d is negative", e.id)
	case last != nil && (last.OffsetDelta < 0 || last.FirstOffset() < 0):
		return corruptSnapshotf("the last batch of producer %d has invalid offsets", e.id)
	}
	return nil
}

// merge adds a later snapshot entry of the same producer to e. A snapshot has one entry for each recent batch of a
// producer.
func (e *snapshotEntry) merge(next *producer) error {
	older, newer := e.state.last(), next.last()
	if older == nil || newer == nil || next.epoch != e.state.epoch {
		return corruptSnapshotf("two entries of producer %d do not describe batches of the same epoch", e.id)
	}
	e.state.addBatch(next.epoch, *newer)
	e.state.coordinatorEpoch = next.coordinatorEpoch
	e.state.txnFirstOffset = next.txnFirstOffset
	return nil
}

func decodeSnapshotEntry(b []byte) snapshotEntry {
	p := newProducer()
	id := kafka.ProducerID(binary.BigEndian.Uint64(b))
	p.epoch = kafka.ProducerEpoch(binary.BigEndian.Uint16(b[8:]))
	last := BatchMeta{
		LastSequence: int32(binary.BigEndian.Uint32(b[10:])),
		LastOffset:   kafka.Offset(binary.BigEndian.Uint64(b[14:])),
		OffsetDelta:  int32(binary.BigEndian.Uint32(b[22:])),
		Timestamp:    int64(binary.BigEndian.Uint64(b[26:])),
	}
	p.lastTimestamp = last.Timestamp
	p.coordinatorEpoch = int32(binary.BigEndian.Uint32(b[34:]))
	if p.coordinatorEpoch != noCoordinatorEpoch {
		p.commitMs = p.lastTimestamp
		p.commitEpoch = p.epoch
	}
	if first := binary.BigEndian.Uint64(b[38:]); first <= math.MaxInt64 {
		p.txnFirstOffset = kafka.Offset(first)
	}
	if last.LastOffset >= 0 {
		p.addBatch(p.epoch, last)
	}
	return snapshotEntry{id: id, state: *p}
}
