package producerstate

import (
	"testing"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

var partition = kafka.TopicPartition{Topic: "t", Partition: 0}

// dataSpec describes a data batch. By default it is a non-transactional batch with one record.
type dataSpec struct {
	id            kafka.ProducerID
	epoch         kafka.ProducerEpoch
	sequence      int32
	count         int
	offset        kafka.Offset
	timestamp     int64
	transactional bool
}

func (w dataSpec) batch() record.Batch {
	o := record.NewOptions(w.offset)
	o.ProducerID = w.id
	o.ProducerEpoch = w.epoch
	o.BaseSequence = w.sequence
	o.Transactional = w.transactional
	b := record.NewBuilder(o)
	for range max(1, w.count) {
		b.Append(w.timestamp, []byte("k"), []byte("v"))
	}
	return b.Build()
}

// markerSpec describes a transaction marker.
type markerSpec struct {
	id          kafka.ProducerID
	epoch       kafka.ProducerEpoch
	offset      kafka.Offset
	timestamp   int64
	commit      bool
	coordinator int32
}

func (e markerSpec) batch() record.Batch {
	m := record.EndTxnMarker{Commit: e.commit, CoordinatorEpoch: e.coordinator}
	b := record.NewEndTxnBatch(m, e.timestamp, e.id, e.epoch)
	b.SetBaseOffset(e.offset)
	return b
}

func wantUnstable(t *testing.T, m *Manager, want kafka.Offset) {
	t.Helper()
	got, ok := m.Unstable().FirstOffset(0)
	if got != want || ok != (want >= 0) {
		t.Errorf("first unstable offset %d, %t, want %d", got, ok, want)
	}
}
