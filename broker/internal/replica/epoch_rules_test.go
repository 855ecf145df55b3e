package replica

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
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

// createMirror creates the leader of a mirrored partition, in leader epoch 6.
func (fx *fixture) createMirror(replicas ...kafka.NodeID) *Replica {
	r := fx.create(replicas...)
	fx.setMirrorState(metadata.MirroredTopic{State: mirrortag.Mirroring}, nil)
	return r
}

func TestMirrorAppendsTheBatchesOfItsSourceUnchanged(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createMirror(self)
		must.OK(t, r.SkipMirrored(5, 6))
		b := storedBatch(3, 8, 2)
		for name, rejected := range map[string][]byte{
			"reference":   record.NewReference(b, record.ObjectID{}, 0),
			"garbage":     bytes.Repeat([]byte("garbage "), 20),
			"old offsets": storedBatch(0, 2, 2),
		} {
			expect(t, name+" is accepted", r.AppendMirrored(rejected, 6) == nil, false)
		}
		expectError(t, "old leader epoch", r.AppendMirrored(b, 5), kerr.NotLeaderForPartition)
		fx.expectOffsets(r, 5, 5)

		must.OK(t, r.AppendMirrored(b, 6))
		fx.expectOffsets(r, 5, 8)
		expect(t, "high watermark", r.Log().HighWatermark(), 8)
	})
}

func TestMirrorDeletesOnlyCommittedRecordsThatNoHolderNeeds(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createMirror(self)
		must.OK(t, r.AppendMirrored(storedBatch(0, 8, 2), 6))
		r.Hold(storage.Backup, 7)
		must.OK(t, r.FollowSourceStart(0, 5))
		expectError(t, "old leader epoch", r.FollowSourceStart(2, 5), kerr.NotLeaderForPartition)
		must.OK(t, r.FollowSourceStart(20, 6))
		expect(t, "skips held records", r.SkipMirrored(20, 6) == nil, false)
		fx.expectOffsets(r, 7, 8)
		r.Hold(storage.Backup, 8)
		must.OK(t, r.SkipMirrored(20, 6))
		fx.expectOffsets(r, 20, 20)
	})
}

func TestMirrorKnowsWhetherRetentionWouldDeleteASegment(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createMirror(self)
		exceeds := func(deletes bool, retentionMs, retentionBytes int64) bool {
			fx.configure(events.Topic, func(c *config.Topic) {
				c.Cleanup.Delete = deletes
				c.RetentionMs = retentionMs
				c.RetentionBytes = retentionBytes
			})
			return r.ExceedsRetention(time.UnixMilli(firstMs + 103))
		}
		expect(t, "empty log", exceeds(true, 0, 0), false)
		must.OK(t, r.AppendMirrored(storedBatch(0, 4, 2), 6)) // This segment is 100 ms old.
		must.OK(t, r.Log().Roll())
		rest := storedBatch(4, 6, 2)
		must.OK(t, r.AppendMirrored(rest, 6))
		for _, test := range []struct {
			deletes   bool
			ms, bytes int64
			want      bool
		}{
			{true, -1, -1, false},
			{false, 0, 0, false},
			{true, 0, -1, true},
			{true, 99, -1, true},
			{true, 100, -1, false},
			{true, -1, 0, true},
			{true, -1, int64(len(rest)), true},
			{true, -1, int64(len(rest)) + 1, false},
		} {
			expect(t, fmt.Sprintf("%+v", test), exceeds(test.deletes, test.ms, test.bytes), test.want)
		}
	})
}

func TestMirrorIsReplicatedOnceTheFollowersConfirmItsLog(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createMirror(self, 2, 3)
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{1, 2}})
		confirm := func(offset kafka.Offset) { must.OK(t, fx.fetchAs(2, consume(events, offset)).Err) }
		expectError(t, "before the first fetch", r.CheckReplicated(6), kerr.OffsetNotAvailable)
		must.OK(t, r.AppendMirrored(storedBatch(0, 4, 2), 6))
		confirm(0)
		expectError(t, "lagging follower", r.CheckReplicated(6), kerr.OffsetNotAvailable)
		confirm(4)
		must.OK(t, r.CheckReplicated(6))
		expectError(t, "old leader epoch", r.CheckReplicated(5), kerr.FencedLeaderEpoch)

		fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 3 })
		expectError(t, "small ISR", r.CheckReplicated(6), kerr.NotEnoughReplicas)
		fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 1 })
		fx.setMirrorState(metadata.MirroredTopic{State: mirrortag.Truncating}, nil)
		confirm(4)
		expect(t, "a truncation is complete without broker 3", r.CheckReplicated(7) == nil, false)
	})
}

func TestPromotionAbortsTheOpenTransactionsOfTheSource(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createMirror(self)
		open := storedBatch(0, 2, 2)
		open.SetTransactional(7, 0, 0)
		must.OK(t, r.AppendMirrored(open, 6))
		expect(t, "local transactions", len(maps.Collect(fx.m.OpenTransactions())), 0)
		expect(t, "last stable offset", r.Log().LastStableOffset(), 0)
		fx.setMirrorState(metadata.MirroredTopic{State: mirrortag.Stopped, OwnEpoch: 7}, nil)
		expect(t, "last stable offset after the promotion", r.Log().LastStableOffset(), 3)
	})
}

func TestFrozenTopicAcceptsOnlyTheMarkersOfLocalTransactions(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(self)
		open := batch(2)
		open.SetTransactional(7, 0, 0)
		must.OK(t, r.AppendInEpoch(open, 5))
		fx.setMirrorState(metadata.MirroredTopic{State: mirrortag.Frozen, IsUntouched: true}, nil)
		expect(t, "open transactions", maps.Collect(fx.m.OpenTransactions())[events].ProducerID, 7)
		marker := record.NewEndTxnBatch(record.EndTxnMarker{}, firstMs, 7, 0)
		expectError(t, "records", r.AppendInEpoch(batch(1), 6), kerr.PolicyViolation)
		_, err := produce(r, marker, AcksAll)
		expectError(t, "marker of a client", err, kerr.PolicyViolation)
		must.OK(t, r.AppendInEpoch(marker, 6))
		expect(t, "open transactions after the marker", len(maps.Collect(fx.m.OpenTransactions())), 0)
	})
}
