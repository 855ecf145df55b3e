package producerstate

import (
	"cmp"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// SnapshotEntry is one entry of a producer snapshot. It holds the state of a producer after one of its recent batches.
type SnapshotEntry struct {
	Entry
	// LastOffset is the last offset of the batch, or kafka.UnknownOffset if the producer has no batch in its current
	// epoch. OffsetDelta is the batch's last offset minus its first.
	LastOffset  kafka.Offset
	OffsetDelta int32
}

func snapshotEntryOf(id kafka.ProducerID, p *producer) SnapshotEntry {
	e := SnapshotEntry{LastOffset: kafka.UnknownOffset, Entry: Entry{
		ProducerID:            id,
		ProducerEpoch:         p.epoch,
		LastSequence:          p.lastSequence(),
		LastTimestamp:         p.lastTimestamp,
		CoordinatorEpoch:      p.coordinatorEpoch,
		CurrentTxnFirstOffset: p.txnFirstOffset,
	}}
	if last := p.last(); last != nil {
		e.LastOffset = last.LastOffset
		e.OffsetDelta = last.OffsetDelta
	}
	return e
}

// ParseSnapshot parses a snapshot file for inspection tools. It returns one entry for each recent batch of each
// producer. A producer's last entry is its current state. All errors are of type *CorruptSnapshotError.
func ParseSnapshot(b []byte) ([]SnapshotEntry, error) {
	decoded, err := decodeSnapshot(b)
	if err != nil {
		return nil, err
	}
	var entries []SnapshotEntry
	for i := range decoded {
		p := &decoded[i].state
		for k := range int(p.n) - 1 {
			older := producer{epoch: p.epoch, coordinatorEpoch: p.coordinatorEpoch, txnFirstOffset: kafka.UnknownOffset}
			older.addBatch(p.epoch, *p.batch(k))
			entries = append(entries, snapshotEntryOf(decoded[i].id, &older))
		}
		entries = append(entries, snapshotEntryOf(decoded[i].id, p))
	}
	return entries, nil
}

// SnapshotEntries returns the current state of every producer, sorted by producer ID.
func (m *Manager) SnapshotEntries() []SnapshotEntry {
	entries := make([]SnapshotEntry, 0, len(m.producers))
	for id, p := range m.producers {
		entries = append(entries, snapshotEntryOf(id, p))
	}
	sorts.SortFunc(entries, func(a, b SnapshotEntry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return entries
}
