package replica

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestMirrorStateDecidesWhatALeaderAccepts(t *testing.T) {
	refused, retry := kerr.PolicyViolation, kerr.NotLeaderForPartition
	for _, test := range []struct {
		topic metadata.MirroredTopic
		// lateMarker is the result of MarkerError for a marker that was refused.
		write, marker, lateMarker error
	}{
		{metadata.MirroredTopic{}, nil, nil, refused},
		{metadata.MirroredTopic{State: mirrortag.Mirroring}, refused, refused, nil},
		{metadata.MirroredTopic{State: mirrortag.Stopping}, retry, retry, nil},
		{metadata.MirroredTopic{State: mirrortag.Stopped}, nil, nil, retry},
		{metadata.MirroredTopic{State: mirrortag.Frozen, IsUntouched: true}, refused, nil, retry},
		{metadata.MirroredTopic{State: mirrortag.Frozen}, refused, refused, nil},
		{metadata.MirroredTopic{State: mirrortag.Truncating}, refused, refused, nil},
		{metadata.MirroredTopic{State: mirrortag.Unreadable}, refused, refused, retry},
	} {
		withFixture(t, func(t *testing.T, fx *fixture) {
			r := fx.create(self)
			if test.topic.State != "" {
				fx.setMirrorState(test.topic, nil)
			}
			_, err := produce(r, batch(1), AcksLeader)
			marker, lateMarker := r.rules().markerErr, r.MarkerError(refused)
			if !errors.Is(err, test.write) || !errors.Is(marker, test.marker) ||
				!errors.Is(lateMarker, test.lateMarker) {
				t.Errorf("%+v: got %v for a batch, %v for a marker and %v for a late one",
					test.topic, err, marker, lateMarker)
			}
		})
	}
}

func TestFailbackTruncatesCommittedRecordsWhenTheLeaderEpochBegins(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(self)
		fx.append(r, 2, AcksAll)
		fx.append(r, 3, AcksAll)
		details := &metadata.MirrorDetails{TruncateTo: []kafka.Offset{2}}
		fx.setMirrorState(metadata.MirroredTopic{State: mirrortag.Frozen}, details)
		if end := r.Log().LogEndOffset(); end != 5 {
			t.Errorf("a frozen log ends at %d, want 5", end)
		}
		fx.setMirrorState(metadata.MirroredTopic{State: mirrortag.Truncating}, details)
		if end := r.Log().LogEndOffset(); end != 2 {
			t.Errorf("the truncated log ends at %d, want 2", end)
		}
	})
}

// setMirrorState changes the mirror state of the topic events, and begins a leader epoch as the controller does.
func (fx *fixture) setMirrorState(t metadata.MirroredTopic, details *metadata.MirrorDetails) {
	t.TopicID = fx.ids[events.Topic].String()
	fx.apply(fx.image.MirroredTopicRecords(events.Topic, &t, details)...)
	fx.change(metadata.PartitionChangeRecord{Leader: self})
}
