package replica

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

var errNoController = errors.New("no controller")

// isrOf returns the proposed ISR and the partition entry of a request that has exactly one partition.
func isrOf(
	t *testing.T, req *kmsg.AlterPartitionRequest,
) (ids []int32, partition kmsg.AlterPartitionRequestTopicPartition) {
	t.Helper()
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		t.Fatalf("%+v", req)
	}
	partition = req.Topics[0].Partitions[0]
	for _, member := range partition.NewEpochISR {
		ids = append(ids, member.BrokerID)
	}
	return ids, partition
}

func TestLaggingFollowerLeavesAndRejoinsISR(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		result := fx.await(fx.append(r, 5, AcksAll), 10*time.Minute)
		for range 50 {
			fx.follow(2, 5)
			time.Sleep(time.Second)
		}
		requests := fx.controller.alterRequests()
		if len(requests) != 1 {
			t.Fatalf("%d requests", len(requests))
		}
		ids, p := isrOf(t, requests[0])
		if !slices.Equal(ids, []int32{1, 2}) || p.LeaderEpoch != 5 || p.PartitionEpoch != 10 ||
			p.NewEpochISR[1].BrokerEpoch != 102 ||
			requests[0].BrokerID != 1 || requests[0].BrokerEpoch != 101 ||
			requests[0].Topics[0].TopicID != fx.ids[events.Topic] {
			t.Fatalf("%+v", requests[0])
		}
		if got := result(); !got.acknowledged || r.Log().HighWatermark() != 5 {
			t.Fatalf("%+v at high watermark %d", got, r.Log().HighWatermark())
		}
		fx.follow(3, 4)
		if n := len(fx.controller.alterRequests()); n != 1 {
			t.Fatal("the leader proposed to add a follower that is below the high watermark")
		}
		fx.follow(3, 5)
		requests = fx.controller.alterRequests()
		if ids, p := isrOf(t, requests[len(requests)-1]); !slices.Equal(ids, []int32{1, 2, 3}) ||
			p.PartitionEpoch != 11 {
			t.Fatalf("%+v", requests[len(requests)-1])
		}
	})
}

func TestRejectedISRChangeIsProposedAgain(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.controller.partitionErr = kerr.IneligibleReplica.Code
		r := fx.create(1, 2)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		fx.append(r, 1, AcksAll)
		for range 3 {
			fx.follow(2, 1)
			synctest.Wait()
		}
		if n := len(fx.controller.alterRequests()); n != 3 {
			t.Fatalf("%d requests", n)
		}
		if !slices.Equal(r.core.Registration().ISR, []kafka.NodeID{1}) {
			t.Fatal("a rejected replica joined the ISR")
		}
		if n := r.manager.FailedISRUpdates(); n != 3 {
			t.Errorf("%d failed ISR updates were counted, want 3", n)
		}
	})
}

func TestISRChangesAreRetriedUntilControllerResponds(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.controller.failures = []error{errNoController, errNoController, errNoController}
		fx.create(1, 2)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		other := kafka.TopicPartition{Topic: "other"}
		fx.follow(2, 0)
		if n := len(fx.controller.alterRequests()); n != 1 {
			t.Fatalf("%d requests", n)
		}
		// An ISR change that is proposed while a failed AlterPartition request waits for its retry must be sent with
		// that retry.
		fx.apply(fx.topicRecord(other.Topic), fx.partitionRecord(other, 1, 2))
		r := fx.replica(other)
		r.mu.Lock()
		r.manager.isr.add(r, r.core.ProposeShrink(r.Log().LogEndOffset(), r.limits(), r.manager.now().Add(time.Hour)))
		r.mu.Unlock()
		time.Sleep(time.Second)
		requests := fx.controller.alterRequests()
		if len(requests) != 4 || len(requests[3].Topics) != 2 {
			t.Fatalf("%d requests, the last %+v", len(requests), requests[len(requests)-1])
		}
		for _, tp := range []kafka.TopicPartition{events, other} {
			if fx.replica(tp).core.Pending() != nil {
				t.Errorf("the change of %v is still in flight", tp)
			}
		}
		if isr := fx.replica(events).core.Registration().ISR; !slices.Equal(isr, []kafka.NodeID{1, 2}) {
			t.Errorf("ISR %v", isr)
		}
	})
}

// If newer metadata arrives after an AlterPartition request has failed, the obsolete ISR change must not be retried.
func TestSupersededISRChangeIsDropped(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.controller.failures = []error{errNoController}
		fx.create(1, 2)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		fx.follow(2, 0)
		synctest.Wait() // The AlterPartition request has now failed and is waiting for a retry.
		fx.change(metadata.PartitionChangeRecord{Leader: 2, ISR: []kafka.NodeID{2}})
		time.Sleep(time.Minute)
		if n := len(fx.controller.alterRequests()); n != 1 {
			t.Fatalf("got %d requests, want no retry for a partition that the node no longer leads", n)
		}
	})
}

func TestUncleanlyElectedLeaderRetriesRecoveryReportToController(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.controller.partitionErr = kerr.InvalidRequest.Code
		p := fx.partitionRecord(events, 1, 2)
		p.ISR, p.LeaderRecoveryState = []kafka.NodeID{1}, metadata.LeaderRecovering
		topic := fx.topicRecord(events.Topic)
		p.TopicID = topic.TopicID
		fx.apply(topic, p)
		if n := len(fx.controller.alterRequests()); n != 1 {
			t.Fatalf("%d requests", n)
		}
		time.Sleep(8 * time.Second)
		requests := fx.controller.alterRequests()
		if len(requests) != 2 {
			t.Fatalf("got %d requests, want a retry after the rejection", len(requests))
		}
		ids, proposal := isrOf(t, requests[1])
		if !slices.Equal(ids, []int32{1}) || proposal.LeaderRecoveryState != 0 {
			t.Fatalf("%+v", proposal)
		}
	})
}

func TestLaggingFollowerOutsideISRDoesNotDelayProduce(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		fx.follow(2, 0) // The follower has all records at this point.
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		fx.append(r, 100, AcksLeader)
		time.Sleep(time.Second)
		fx.follow(2, 0)
		if p := fx.await(fx.append(r, 1, AcksAll), time.Hour)(); !p.acknowledged {
			t.Fatalf("%+v", p)
		}
	})
}

// A follower that is always one fetch behind a busy leader can join the ISR only if the high watermark waits for its
// next fetch.
func TestHighWatermarkWaitsForFollowerAboutToJoinISR(t *testing.T) {
	for _, fetchesAgain := range []bool{true, false} {
		withFixture(t, func(t *testing.T, fx *fixture) {
			r := fx.create(1, 2)
			fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
			for offset := kafka.Offset(0); offset <= 20; offset += 10 {
				time.Sleep(5 * time.Millisecond)
				fx.append(r, 10, AcksLeader)
				fx.follow(2, offset)
			}
			produce := fx.await(fx.append(r, 1, AcksAll), time.Hour)
			if produce().acknowledged {
				t.Fatal("the high watermark did not wait for the follower")
			}
			if fetchesAgain {
				fx.follow(2, 30)
				if len(fx.controller.alterRequests()) == 0 {
					t.Fatal("the follower does not join")
				}
				return
			}
			// Wait until the high watermark stops waiting for the follower to join the ISR, which takes two fetch round
			// trips plus 50 ms.
			time.Sleep(60 * time.Millisecond)
			if p := produce(); !p.acknowledged {
				t.Fatalf("%+v", p)
			}
		})
	}
}

func TestDeleteRecordsWaitsForLiveReplicas(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		fx.append(r, 10, AcksLeader)
		fx.append(r, 10, AcksLeader)
		fetch := func(id kafka.NodeID, start kafka.Offset) {
			fx.fetchAs(id, FetchPartition{
				TopicPartition:     events,
				Offset:             20,
				CurrentLeaderEpoch: 5,
				LastFetchedEpoch:   -1,
				LogStartOffset:     start,
			})
		}
		fetch(2, 0)
		fetch(3, 0)
		remove := func(offset kafka.Offset, timeout time.Duration) (deletions []Deletion, done chan struct{}) {
			deletions = []Deletion{
				{TopicPartition: events, Offset: offset},
				{TopicPartition: kafka.TopicPartition{Topic: "nope"}},
			}
			done = make(chan struct{})
			go func() {
				defer close(done)
				fx.m.DeleteRecords(t.Context(), timeout, deletions)
			}()
			synctest.Wait()
			return deletions, done
		}
		waits := func(done chan struct{}) bool {
			synctest.Wait()
			select {
			case <-done:
				return false
			default:
				return true
			}
		}

		d, done := remove(5, time.Minute)
		fetch(2, 5)
		if !waits(done) {
			t.Fatal("does not wait for replica 3")
		}
		fetch(3, 7)
		if waits(done) || d[0].Err != nil || d[0].LowWatermark != 5 ||
			!errors.Is(d[1].Err, kerr.UnknownTopicOrPartition) || d[1].LowWatermark != -1 {
			t.Fatalf("%+v", d)
		}

		d, done = remove(8, time.Second)
		time.Sleep(2 * time.Second)
		if waits(done) || !errors.Is(d[0].Err, kerr.RequestTimedOut) {
			t.Fatalf("%+v", d)
		}

		d, done = remove(9, time.Minute)
		fetch(2, 9)
		fx.apply(&metadata.BrokerRegistrationChangeRecord{BrokerID: 3, BrokerEpoch: 103, Fenced: metadata.Fence})
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 2}})
		if waits(done) || d[0].Err != nil {
			t.Fatalf("DeleteRecords waits for a fenced broker: %+v", d)
		}

		d, done = remove(-1, time.Minute)
		if !waits(done) {
			t.Fatalf("%+v", d)
		}
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		if waits(done) || !errors.Is(d[0].Err, kerr.NotLeaderForPartition) || d[0].LowWatermark != -1 {
			t.Fatalf("%+v", d)
		}
		if r.Log().LogStartOffset() != 20 {
			t.Fatalf("log start offset %d", r.Log().LogStartOffset())
		}
	})
}

func TestOnlyInSyncFollowersDelayRemoteDeletions(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		fx.append(r, 10, AcksLeader)
		fx.follow(2, 10)
		fx.follow(3, 10)
		if err := r.AdvanceLogStart(5, 7); err != nil {
			t.Fatal(err)
		}
		fx.fetchAs(2, FetchPartition{
			TopicPartition: events, Offset: 10, CurrentLeaderEpoch: 5, LastFetchedEpoch: -1, LogStartOffset: 7,
		})
		if got := r.LowWatermark(); got != 0 {
			t.Errorf("got %d while replica 3 is in sync, want 0", got)
		}
		fx.apply(&metadata.PartitionChangeRecord{
			TopicID: fx.ids[events.Topic], ISR: []kafka.NodeID{1, 2}, Leader: metadata.LeaderUnchanged,
			LeaderRecoveryState: metadata.RecoveryUnchanged,
		})
		if got := r.LowWatermark(); got != 7 {
			t.Errorf("got %d after replica 3 has left the ISR, want 7", got)
		}
	})
}

func TestDeleteRecordsRejectsInvalidRequests(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1)
		fx.append(r, 10, AcksAll)
		compacted := kafka.TopicPartition{Topic: "compacted"}
		fx.configure(compacted.Topic, func(c *config.Topic) { c.Cleanup = config.Cleanup{Compact: true} })
		fx.apply(fx.topicRecord(compacted.Topic), fx.partitionRecord(compacted, 1))
		deletions := []Deletion{
			{TopicPartition: events, Offset: 11},
			{TopicPartition: events, Offset: -2},
			{TopicPartition: compacted},
			{TopicPartition: events, Offset: 4},
			{TopicPartition: events, Offset: 3},
			{TopicPartition: events, Offset: -1, Err: kerr.TopicAuthorizationFailed, LowWatermark: -1},
		}
		fx.m.DeleteRecords(t.Context(), time.Minute, deletions)
		want := []error{
			kerr.OffsetOutOfRange, kerr.OffsetOutOfRange, kerr.PolicyViolation, nil, nil, kerr.TopicAuthorizationFailed,
		}
		for i, d := range deletions {
			if !errors.Is(d.Err, want[i]) || (d.LowWatermark == -1) != (want[i] != nil) {
				t.Errorf("%d: %v at %d, want %v", i, d.Err, d.LowWatermark, want[i])
			}
		}
		if r.Log().LogStartOffset() != 4 {
			t.Errorf("log start offset %d", r.Log().LogStartOffset())
		}
	})
}

// After the controller has fenced a follower and removed it from the ISR, produces must not wait for it, even if it was
// caught up very recently.
func TestFencedFollowerDoesNotDelayProduce(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		fx.follow(2, 0)
		fx.follow(3, 0)
		result := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		fx.follow(2, 1)
		if p := result(); p.completed {
			t.Fatalf("got %+v, want no response before replica 3 has the record", p)
		}
		fx.apply(&metadata.FenceBrokerRecord{BrokerID: 3, BrokerEpoch: 103}, &metadata.PartitionChangeRecord{
			TopicID:             fx.ids[events.Topic],
			ISR:                 []kafka.NodeID{1, 2},
			Leader:              metadata.LeaderUnchanged,
			LeaderRecoveryState: metadata.RecoveryUnchanged,
		})
		if p := result(); !p.acknowledged || p.err != nil {
			t.Fatalf("got %+v, want an acknowledgement after replica 3 was fenced", p)
		}
	})
}

// If an AlterPartition response is lost, the controller may already have added the replica to the ISR. The controller
// then rejects the retry, because its partition epoch is stale. The replica could be elected at any time, so the high
// watermark must wait for it until new metadata arrives.
func TestUnconfirmedISRExpansionHoldsBackHighWatermark(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.controller.partitionErr = kerr.InvalidUpdateVersion.Code
		r := fx.create(1, 2)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		fx.follow(2, 0)
		result := fx.await(fx.append(r, 1, AcksAll), time.Hour)
		time.Sleep(10 * time.Minute)
		if p := result(); p.completed {
			t.Fatalf("got %+v, want no response while replica 2 may be in the ISR", p)
		}
		if n := len(fx.controller.alterRequests()); n < 10 {
			t.Errorf("got %d requests in ten minutes, want at least 10", n)
		}
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		if p := result(); !p.acknowledged || p.err != nil {
			t.Fatalf("got %+v, want an acknowledgement because replica 2 is not in the ISR", p)
		}
	})
}

func TestLeaderKeepsOnlyTheDemotedFollowersThatItNeeds(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 2 })
		r := fx.create(1, 2, 3)
		expectISR := func(want ...kafka.NodeID) {
			t.Helper()
			synctest.Wait()
			if got := r.core.Registration().ISR; !slices.Equal(got, want) {
				t.Fatalf("the ISR is %v, want %v", got, want)
			}
		}
		fx.apply(metadata.DemotionRecord(operations.Demotion{NodeID: 3}))
		expectISR(1, 2)
		fx.follow(3, 0)
		expectISR(1, 2)

		// The broker that was demoted by hand replaces the sick one.
		fx.apply(metadata.DemotionRecord(operations.Demotion{NodeID: 2, LastFault: time.Now()}))
		expectISR(1, 2)
		fx.follow(3, 0)
		expectISR(1, 2, 3)
		for range 3 { // The metadata has the same three changes.
			fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 2, 3}})
		}
		expectISR(1, 3)
		fx.follow(2, 0)
		expectISR(1, 3)
	})
}
