package producerstate

import "moldau.dev/moldau/internal/kafka"

// LastRecord says what a compacted log must keep of a producer for its state to be found again.
type LastRecord struct {
	ProducerEpoch kafka.ProducerEpoch
	// LastDataOffset is the last offset of its last batch; UnknownOffset if it has none in this
	// epoch, which a marker tells then.
	LastDataOffset kafka.Offset
}

// LastRecords returns those of all known producers. Batches from the high watermark on do not
// count: they may be truncated.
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
