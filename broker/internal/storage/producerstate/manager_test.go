package producerstate

import (
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestFirstUnstableOffsetFollowsOldestUnstableTransaction(t *testing.T) {
	m := New(partition, nil)
	wantUnstable(t, m, -1)
	m.Update(dataSpec{id: 1, offset: 10, transactional: true}.batch())
	m.Update(dataSpec{id: 2, offset: 11, transactional: true}.batch())
	wantUnstable(t, m, 10)

	completed := m.Update(markerSpec{id: 1, offset: 12}.batch())
	if completed == nil || *completed !=
		(CompletedTxn{ProducerID: 1, FirstOffset: 10, LastOffset: 12, LastStableOffset: 11, Aborted: true}) {
		t.Errorf("completed %+v", completed)
	}
	if got := completed.AbortedTxn(); got != (AbortedTxn{1, 10, 12, 11}) {
		t.Errorf("index entry %+v", got)
	}
	// The aborted transaction still holds back the last stable offset, because its marker is not yet below the high
	// watermark.
	wantUnstable(t, m, 10)
	m.OnHighWatermark(12)
	wantUnstable(t, m, 10)
	m.OnHighWatermark(13)
	wantUnstable(t, m, 11)

	completed = m.Update(markerSpec{id: 2, offset: 13, commit: true}.batch())
	if completed == nil || completed.Aborted || completed.LastStableOffset != 14 {
		t.Errorf("completed %+v", completed)
	}
	if o, ok := m.FirstUndecidedOffset(); ok {
		t.Errorf("undecided from %d", o)
	}
	m.OnHighWatermark(14)
	wantUnstable(t, m, -1)
	if completed := m.Update(markerSpec{id: 2, offset: 14, commit: true}.batch()); completed != nil {
		t.Errorf("a marker without transaction completed %+v", completed)
	}
	if m.MapEndOffset() != 15 {
		t.Errorf("map end %d", m.MapEndOffset())
	}
}

func TestEmptyControlBatchIsSkipped(t *testing.T) {
	// Compaction may remove a transaction marker but keep the header of its batch.
	m := managerWith(dataSpec{id: 1, transactional: true}.batch())
	o := record.NewOptions(1)
	o.ProducerID = 1
	o.ProducerEpoch = 0
	o.Control = true
	o.Transactional = true
	b := record.NewBuilder(o)
	b.Append(0, nil, nil)
	batch := b.Build()[:record.HeaderSize]
	batch[8] = 0
	batch[9] = 0
	batch[10] = 0
	batch[11] = record.HeaderSize - record.LogOverhead
	batch[57] = 0
	batch[58] = 0
	batch[59] = 0
	batch[60] = 0
	// An empty batch has no coordinator epoch that could be stale.
	must.Get(managerWith(markerSpec{id: 1, coordinator: 5}.batch()).Check(batch, record.Coordinator))(t)
	completed, err := m.Replay(batch)
	must.OK(t, err)
	if completed != nil || m.MapEndOffset() != 2 {
		t.Errorf("completed %+v, map end %d", completed, m.MapEndOffset())
	}
	wantUnstable(t, m, 0)
}

func TestIdleProducersExpire(t *testing.T) {
	config := new(Config)
	m := New(partition, config)
	m.Update(dataSpec{id: 1, timestamp: 1000}.batch())
	m.Update(dataSpec{id: 2, offset: 1, timestamp: 1000, transactional: true}.batch())
	m.Update(dataSpec{id: 3, offset: 2, timestamp: 1001}.batch())
	_, err := m.StartVerification(Verification{ProducerID: 4, NowMs: 1000})
	must.OK(t, err)
	day := (24 * time.Hour).Milliseconds()
	m.RemoveExpired(1000 + day - 1)
	if m.Len() != 3 || len(m.verifications) != 1 {
		t.Errorf("%d producers, %d verifications", m.Len(), len(m.verifications))
	}
	m.RemoveExpired(1000 + day)
	if m.producers[1] != nil || m.producers[2] == nil || m.producers[3] == nil || m.verifications != nil {
		t.Errorf("producers %+v, verifications %v", m.ActiveProducers(), m.verifications)
	}
	config.ExpirationMs.Store(10)
	m.Update(markerSpec{id: 2, offset: 3, timestamp: 2000}.batch())
	m.RemoveExpired(2010)
	if m.producers != nil {
		t.Errorf("producers %+v", m.ActiveProducers())
	}
}

func TestActiveProducersAreSortedByID(t *testing.T) {
	m := managerWith(
		dataSpec{id: 7, epoch: 2, sequence: 5, count: 2, timestamp: 9, transactional: true}.batch(),
		markerSpec{id: 3, epoch: 1, offset: 2, timestamp: 10, coordinator: 4}.batch(),
	)
	want := []Entry{
		{
			ProducerID:            3,
			ProducerEpoch:         1,
			LastSequence:          kafka.NoSequence,
			LastTimestamp:         10,
			CoordinatorEpoch:      4,
			CurrentTxnFirstOffset: kafka.UnknownOffset,
		},
		{
			ProducerID:            7,
			ProducerEpoch:         2,
			LastSequence:          6,
			LastTimestamp:         9,
			CoordinatorEpoch:      -1,
			CurrentTxnFirstOffset: 0,
		},
	}
	got := m.ActiveProducers()
	if len(got) != 2 || got[0] != want[0] || got[1] != want[1] {
		t.Errorf("active %+v", got)
	}
	if !m.HasOngoingTransaction(7, 2) || m.HasOngoingTransaction(7, 3) || m.HasOngoingTransaction(3, 1) {
		t.Error("ongoing transactions are wrong")
	}
}

// FirstUndecidedOffset returns the first offset of the oldest open transaction. It returns false if no transaction is
// open.
func (m *Manager) FirstUndecidedOffset() (kafka.Offset, bool) {
	if len(m.ongoing) == 0 {
		return kafka.UnknownOffset, false
	}
	return m.ongoing[0].firstOffset, true
}

func TestLastRecordsIgnoreBatchesAtTheHighWatermark(t *testing.T) {
	m := managerWith(dataSpec{id: 1, epoch: 2, offset: 5}.batch(),
		dataSpec{id: 1, epoch: 2, sequence: 1, count: 2, offset: 6}.batch())
	for highWatermark, want := range map[kafka.Offset]kafka.Offset{5: kafka.UnknownOffset, 6: 5, 7: 5, 8: 7} {
		if got := m.LastRecords(highWatermark)[1]; got != (LastRecord{2, want}) {
			t.Errorf("high watermark %d: got %+v, want offset %d", highWatermark, got, want)
		}
	}
}

func TestNextSequenceIsKnownOnlyAfterABatchOfTheEpoch(t *testing.T) {
	m := managerWith(dataSpec{id: 1, sequence: 4, count: 2}.batch(), markerSpec{id: 2, offset: 2}.batch())
	for _, test := range []struct {
		id    kafka.ProducerID
		epoch kafka.ProducerEpoch
		want  int32
	}{{1, 0, 6}, {1, 1, 0}, {2, 0, 0}, {3, 0, 0}} {
		if got, ok := m.NextSequence(test.id, test.epoch); got != test.want || ok != (test.want > 0) {
			t.Errorf("%+v: got %d, %t", test, got, ok)
		}
	}
}

func TestTrackedTransactionsAreUnstableUntilTheLastMarkerIsReplicated(t *testing.T) {
	m := New(partition, nil)
	m.TrackUnreplicated(nil)
	if got := m.Unstable(); got != nil {
		t.Errorf("got %v, want nil", got)
	}
	m.TrackUnreplicated([]AbortedTxn{{1, 5, 10, 3}, {2, 3, 20, 21}})
	unstable := m.Unstable()
	for highWatermark, want := range map[kafka.Offset]kafka.Offset{11: 3, 20: 3, 21: kafka.UnknownOffset} {
		if got, _ := unstable.FirstOffset(highWatermark); got != want {
			t.Errorf("high watermark %d: got the first unstable offset %d, want %d", highWatermark, got, want)
		}
	}
	m.OnHighWatermark(20)
	if m.Unstable() != unstable {
		t.Error("the list was built again although no transaction has changed")
	}
}
