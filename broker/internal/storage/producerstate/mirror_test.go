package producerstate

import (
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestForgetMirroredKeepsOnlyTheEffectsOfLaterBatches(t *testing.T) {
	part := Mirrored{End: 10, EndMs: 1000, AmbiguousIDs: 20}
	m := managerWith(
		dataSpec{id: 1, offset: 9, timestamp: 5000}.batch(),
		markerSpec{id: 2, offset: 8, timestamp: 1000}.batch(),
		markerSpec{id: 3, offset: 11, timestamp: 1001}.batch(),
		dataSpec{id: 4, offset: 10}.batch(),
	)
	want := []kafka.ProducerID{3, 4}
	for id := part.AmbiguousIDs; id < 40; id++ {
		m.Update(dataSpec{id: id, offset: 1}.batch())
		want = append(want, id)
	}
	m.ForgetMirrored(part, 2000)
	var got []kafka.ProducerID
	for _, e := range m.ActiveProducers() {
		got = append(got, e.ProducerID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the producers %v, want %v", got, want)
	}

	// The producer's batches have the offsets 3 to 11, so only the last two were not mirrored.
	m = New(partition, nil)
	for sequence := range int32(9) {
		m.Update(dataSpec{id: 1, sequence: sequence, offset: 3 + kafka.Offset(sequence)}.batch())
	}
	m.ForgetMirrored(part, 2000)
	for sequence := range int32(9) {
		duplicate, _ := m.Check(dataSpec{id: 1, sequence: sequence, offset: 12}.batch(), record.Client)
		if (duplicate != nil) != (sequence >= 7) {
			t.Errorf("sequence number %d: got the duplicate %v", sequence, duplicate)
		}
	}
}

func TestForgetMirroredResetsTheCoordinatorEpochOfOpenTransactionsForAWhile(t *testing.T) {
	part := Mirrored{End: 10, EndMs: 1000, AmbiguousIDs: 20}
	for _, test := range []struct {
		open    bool
		afterMs int64
		want    int32
	}{
		{true, DefaultExpiration.Milliseconds() - 1, noCoordinatorEpoch},
		{true, DefaultExpiration.Milliseconds(), 7},
		{false, 0, 7},
	} {
		m := managerWith(markerSpec{id: 1, offset: 9, coordinator: 7}.batch(),
			dataSpec{id: 1, offset: 10, transactional: test.open}.batch())
		m.ForgetMirrored(part, part.EndMs+test.afterMs)
		if got := m.ActiveProducers()[0].CoordinatorEpoch; got != test.want {
			t.Errorf("%+v: got the coordinator epoch %d", test, got)
		}
	}
}

func TestLastCommitsAreEstimatedAfterLoadingASnapshot(t *testing.T) {
	m := managerWith(
		markerSpec{id: 1, epoch: 2, timestamp: 100, commit: true}.batch(),
		markerSpec{id: 1, epoch: 3, offset: 1, timestamp: 200}.batch(),
		dataSpec{id: 2, offset: 2, timestamp: 300}.batch(),
	)
	if got := m.LastCommits(); !slices.Equal(got, []Commit{{1, 2, 100}}) {
		t.Errorf("got %v, want only the commit marker", got)
	}
	loaded := must.Get(FromSnapshot(partition, nil, m.Snapshot(), 0))(t)
	if got := loaded.LastCommits(); !slices.Equal(got, []Commit{{1, 3, 200}}) {
		t.Errorf("got %v, want only the last activity of the transactional producer", got)
	}
}
