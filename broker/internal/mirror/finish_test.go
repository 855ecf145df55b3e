package mirror

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

var topicID = kafka.UUID{1}

// statusWith returns the status of the mirror "east" with the topic "a".
func statusWith(
	t *testing.T, state mirrortag.State, details *metadata.MirrorDetails, partitions ...PartitionStatus,
) *clusterStatus {
	status := &clusterStatus{partitions: map[kafka.TopicPartition]*PartitionStatus{}}
	records := []metadata.Record{&metadata.TopicRecord{Name: "a", TopicID: topicID}}
	for id := range int32(len(partitions)) {
		records = append(records, &metadata.PartitionRecord{TopicID: topicID, PartitionID: id})
		status.partitions[kafka.TopicPartition{Topic: "a", Partition: id}] = &partitions[id]
	}
	image := metadata.EmptyImage()
	topic := &metadata.MirroredTopic{Mirror: "east", TopicID: topicID.String(), State: state}
	delta := metadata.NewDelta(image)
	for _, r := range append(records, image.MirroredTopicRecords("a", topic, details)...) {
		must.OK(t, delta.Replay(r))
	}
	status.image = delta.Apply(0, 0)
	return status
}

func TestGroupsAreLimitedToTheOffsetsFromWhichRecordsWillBeNew(t *testing.T) {
	truncateTo := []kafka.Offset{3, 4}
	for _, test := range []struct {
		from, to mirrortag.State
		details  metadata.MirrorDetails
		limits   []kafka.Offset
		emptied  []int32
	}{
		{from: mirrortag.Stopping, to: mirrortag.Stopped, limits: []kafka.Offset{5, 6}},
		{
			from: mirrortag.Truncating, to: mirrortag.Mirroring, limits: truncateTo, emptied: []int32{1},
			details: metadata.MirrorDetails{TruncateTo: truncateTo},
		},
		{
			from: mirrortag.Truncating, to: mirrortag.Mirroring, limits: []kafka.Offset{1, 2}, emptied: []int32{1},
			details: metadata.MirrorDetails{TruncateTo: truncateTo, OffsetLimits: []kafka.Offset{1, 2}},
		},
	} {
		status := statusWith(t, test.from, &test.details,
			PartitionStatus{Partition: mirrortag.Partition{End: 5}},
			PartitionStatus{Partition: mirrortag.Partition{Start: 6, End: 6}})
		changes, limits := planFinish(newReporter("east", status), []*metadata.Topic{status.image.Topic("a")})
		want := []group.Limit{
			{TopicID: topicID, Offset: test.limits[0]}, {TopicID: topicID, Partition: 1, Offset: test.limits[1]},
		}
		c := changes[0]
		if c.State != test.to || !slices.Equal(c.Details.Emptied, test.emptied) || !slices.Equal(limits, want) {
			t.Errorf("%+v: got %+v with the limits %+v", test, c, limits)
		}
	}
}

func TestFailoverReportsTheTransactionsThatItMayHaveCut(t *testing.T) {
	open := func(id kafka.ProducerID) producerstate.Entry {
		return producerstate.Entry{ProducerID: id, ProducerEpoch: 5, LastTimestamp: 50}
	}
	status := statusWith(t, mirrortag.Stopping, nil,
		PartitionStatus{
			Partition: mirrortag.Partition{CompleteAtMs: 50},
			Open:      []producerstate.Entry{open(1), open(2), open(3), open(4)},
			// The other partition was complete after the first commit, but not after the second.
			Commits: []producerstate.Commit{{ProducerID: 1, Epoch: 6, AtMs: 89}, {ProducerID: 9, AtMs: 90}},
		},
		PartitionStatus{
			Partition: mirrortag.Partition{CompleteAtMs: 90},
			Commits: []producerstate.Commit{
				{ProducerID: 1, Epoch: 5, AtMs: 49},
				{ProducerID: 2, Epoch: 5, AtMs: 50},
				{ProducerID: 3, Epoch: 6, AtMs: 10},
				{ProducerID: 4, Epoch: 4, AtMs: 60},
			},
		})
	outcome := newReporter("east", status).outcome(status.image.Topic("a"))
	var aborted, partial []int64
	for _, txn := range outcome.Aborted {
		aborted = append(aborted, txn.ProducerID)
		if slices.Equal(txn.CommittedIn, []string{"a-1"}) {
			partial = append(partial, txn.ProducerID)
		}
	}
	if !slices.Equal(aborted, []int64{2, 3, 1, 4}) || !slices.Equal(partial, []int64{2, 3}) {
		t.Errorf("got the aborted transactions %+v", outcome.Aborted)
	}
	if !slices.Equal(outcome.UncertainProducers, []int64{2, 4, 9}) {
		t.Errorf("got the uncertain producers %v", outcome.UncertainProducers)
	}
}

func TestFailoverGoesOnAfterItsTimeoutButATruncationWaits(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		finish := func(name string, isOverdue bool, want string) {
			t.Helper()
			isDone, err := c.east.finish(t.Context(), isOverdue)
			expect(t, name, []any{isDone, err != nil, c.stateOf("a"), c.stateOf("b"), c.stateOf("slow")}, want)
		}
		c.addTopic("a", mirrortag.Stopping, "a 7:b")
		c.addTopic("b", mirrortag.Truncating, "a")
		c.setState("b", &metadata.MirrorDetails{TruncateTo: []kafka.Offset{1}}, func(*metadata.MirroredTopic) {})
		c.addTopic("slow", mirrortag.Stopping, "")
		c.apply(election("slow", kafka.NoNode))
		finish("a slow topic", false, "[false false stopping truncating stopping]")
		c.groups.limitErr = errOmitted
		finish("unchecked offsets", true, "[false false stopped truncating stopping]")
		finish("only a truncation is ready", true, "[false true stopped truncating stopping]")
		c.apply(election("slow", c.opts.NodeID))
		finish("unchecked offsets before the timeout", false, "[false true stopped truncating stopping]")
		c.groups.limitErr = nil
		finish("all are ready", false, "[false false stopped mirroring stopped]")
		finish("nothing is left", false, "[true false stopped mirroring stopped]")

		report := must.Get(c.Report(t.Context(), wholeMirror))(t)
		expect(t, "stored report", []any{report[0].State, report[0].Partitions[0].End, report[0].Aborted},
			[]any{mirrortag.Stopped, 2, []mirrortag.Transaction{{ProducerID: 7, FirstOffset: 1}}})
		expect(t, "current report", []any{report[1].State, report[1].ExceedsRetention}, "[mirroring true]")
	})
}

func TestFinisherShowsItsObstacleUntilItSucceeds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addTopic("a", mirrortag.Stopping, "")
		c.addTopic("b", mirrortag.Truncating, "")
		c.addTopic("c", mirrortag.Frozen, "")
		c.failController(errOmitted)
		c.east.goroutines.Go(func() { c.east.runFinisher(t.Context()) })
		synctest.Wait()
		for _, topic := range c.describe().Topics {
			expect(t, topic.Name+" has an error", topic.Error != "", topic.State != mirrortag.Frozen)
		}
		c.failController(nil)
		time.Sleep(time.Second)
		expect(t, "states", []any{c.stateOf("a"), c.stateOf("b"), c.east.obstacle.Load()}, "[stopped mirroring <nil>]")
	})
}

func TestOutcomeIsLimitedAndShowsAHalt(t *testing.T) {
	partitions := make([]PartitionStatus, maxCommittedIn+2)
	for i := range partitions {
		partitions[i].Commits = []producerstate.Commit{{Epoch: 1}}
	}
	partitions[0].Open = []producerstate.Entry{{}}
	for halt, want := range map[mirrortag.Halt]int64{"": 5, mirrortag.Diverged: 0} {
		partitions[1].Halt = halt
		status := statusWith(t, mirrortag.Stopping, nil, partitions...)
		status.sync.SyncedAtMs = 5
		o := newReporter("east", status).outcome(status.image.Topic("a"))
		expect(t, string(halt), []any{o.SyncedAtMs, len(o.Aborted[0].CommittedIn)}, []any{want, maxCommittedIn})
	}
}
