package producerstate

import "moldau.dev/moldau/internal/kafka"

// LastRecord identifies a producer's last batch. Compaction must retain that batch, so that the producer's state can be
// rebuilt from the log.
type LastRecord struct {
	ProducerEpoch kafka.ProducerEpoch
	// LastDataOffset is the last offset of the producer's last data batch. It is kafka.UnknownOffset if the producer
	// has written no data in ProducerEpoch, which is then known only from a transaction marker.
	LastDataOffset kafka.Offset
}

// LastRecords returns the LastRecord of every known producer. It ignores batches at or above the high watermark,
// because they may still be truncated.
func (m *Manager) LastRecords(highWatermark kafka.Offset) map[kafka.ProducerID]LastRecord {
	all := make(map[kafka.ProducerID]LastRecord, len(m.producers))
	for id, p := range m.producers {
		last := LastRecord{ProducerEpoch: p.epoch, LastDataOffset: kafka.UnknownOffset}
		for i := 0; i < int(p.n) && p.batch(i).LastOffset < highWatermark; i++ {
			last.LastDataOffset = p.batch(i).LastOffset
		}
		all[id] = last
	}
	return all
}
