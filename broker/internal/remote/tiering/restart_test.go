package tiering

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// fakeLeader responds to the requests of a follower of topicName. Its log ends at offset 100.
type fakeLeader struct {
	start, localStart, tierEnd int64
	// epochs holds the start offset of each leader epoch.
	epochs map[int32]int64
}

func (l fakeLeader) listOffset(timestamp int64) (p kmsg.ListOffsetsResponseTopicPartition) {
	p.Offset = map[int64]int64{
		replica.EarliestTimestamp: l.start, replica.EarliestLocalTimestamp: l.localStart,
		replica.EarliestPendingUpload: l.tierEnd,
	}[timestamp]
	for epoch, start := range l.epochs {
		if start <= p.Offset {
			p.LeaderEpoch = max(p.LeaderEpoch, epoch)
		}
	}
	return p
}

func (l fakeLeader) epochEnd(req *kmsg.OffsetForLeaderEpochRequest, code int16) kmsg.Response {
	p := kmsg.OffsetForLeaderEpochResponseTopicPartition{ErrorCode: code, LeaderEpoch: -1, EndOffset: 100}
	for epoch, start := range l.epochs {
		if epoch <= req.Topics[0].Partitions[0].LeaderEpoch {
			p.LeaderEpoch = max(p.LeaderEpoch, epoch)
		} else {
			p.EndOffset = min(p.EndOffset, start)
		}
	}
	topic := kmsg.OffsetForLeaderEpochResponseTopic{Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{p}}
	return &kmsg.OffsetForLeaderEpochResponse{
		Version: req.Version, Topics: []kmsg.OffsetForLeaderEpochResponseTopic{topic},
	}
}

// withFollower runs a test with the remote segments 0-2, 2-5 and 5-7. Each offset has its own producer, and the leader
// epochs are sameEpochs. start lets the replica follow a leader.
func withFollower(t *testing.T, test func(f *fixture, start func(context.Context, fakeLeader) error)) {
	withTopic(t, func(f *fixture) {
		f.upload("P:a1 P:b1 | P:c1 elect P:d1 P:e1 | elect P:f1 P:g1 |")
		f.Elect(topicName, kafka.NoNode)
		test(f, func(ctx context.Context, leader fakeLeader) error {
			f.locked(func() { f.leader = leader })
			return follower{partition: f.term().partition, leader: 2, epoch: f.term().epoch}.start(ctx)
		})
	})
}

var sameEpochs = map[int32]int64{0: 0, 1: 3, 2: 5}

func TestFollowerContinuesAfterTheOffloadedRecordsOfItsLeader(t *testing.T) {
	withFollower(t, func(f *fixture, start func(context.Context, fakeLeader) error) {
		for name, c := range map[string]struct {
			localStart int64
			epochs     map[int32]int64
			want       kafka.Offset
		}{
			"nothing is offloaded":             {0, sameEpochs, 0},
			"the end of a segment":             {2, sameEpochs, 2},
			"the start of an epoch":            {5, sameEpochs, 5},
			"an epoch begins within a segment": {3, sameEpochs, 5},
			"within a segment":                 {4, sameEpochs, 5},
			"the segment ends with lost data":  {4, map[int32]int64{0: 0, 1: 3, 3: 4}, 4},
			"the segment has a lost epoch":     {3, map[int32]int64{0: 0, 3: 6}, 3},
		} {
			f.ok(start(f.t.Context(), fakeLeader{localStart: c.localStart, epochs: c.epochs}))
			f.wantLog(0, c.want, c.want)
			f.want(name+": producers", f.log.NumProducers(), c.want)
		}
		f.ok(start(f.t.Context(), fakeLeader{start: 9, localStart: 9, epochs: sameEpochs}))
		f.wantLog(9, 9, 9)

		leader := fakeLeader{start: 1, localStart: 2, tierEnd: 7, epochs: sameEpochs}
		f.configure(func(c *config.Broker) { c.Store.StartAtTierEnd = true })
		f.ok(start(f.t.Context(), leader))
		f.wantLog(1, 7, 7)
		f.configure(func(c *config.Broker) { c.Store.StartAtTierEnd = false })
		f.alter(onlyCompact)
		leader.tierEnd = 5
		f.ok(start(f.t.Context(), leader))
		f.wantLog(1, 5, 5)
		f.want("epochs", f.log.Epochs(), "[{0 1} {1 3}]")
	})
}

func TestFollowerKeepsItsLogIfItCannotUseTheTier(t *testing.T) {
	withFollower(t, func(f *fixture, start func(context.Context, fakeLeader) error) {
		for want, leader := range map[string]fakeLeader{
			"does not know the end":          {localStart: -1},
			"for offset 7 in leader epoch 2": {localStart: 8, epochs: sameEpochs},
			"for offset 3 in leader epoch 3": {localStart: 4, epochs: map[int32]int64{0: 0, 3: 2}},
			"for offset 4 in leader epoch 2": {localStart: 5, epochs: map[int32]int64{0: 0, 2: 4}},
		} {
			f.wantError(start(f.t.Context(), leader), want)
		}
		startAt := func(offset int64) func(context.Context) error {
			leader := fakeLeader{localStart: offset, epochs: map[int32]int64{0: 0, 1: 3, 3: 4}}
			return func(ctx context.Context) error { return start(ctx, leader) }
		}
		f.wantIs(f.whileRefused(kmsg.OffsetForLeaderEpoch, startAt(1)), kerr.NotLeaderForPartition)
		f.wantIs(f.whileRefused(kmsg.OffsetForLeaderEpoch, startAt(4)), kerr.NotLeaderForPartition)
		f.wantError(f.whileRefused(kmsg.ListOffsets, startAt(4)), "read "+kafka.RemoteLogMetadataTopic)
		for _, suffix := range []string{".leader_epoch_checkpoint", ".snapshot", ".log"} {
			f.failStore(memstore.Open, suffix)
			f.wantIs(startAt(4)(f.t.Context()), memstore.ErrInjected)
		}
		f.wantLog(0, 0, 7)
	})
}

func TestFollowerPausesAfterAFailureInItsCurrentEpoch(t *testing.T) {
	withFollower(t, func(f *fixture, _ func(context.Context, fakeLeader) error) {
		duration := func(localStart int64, epoch kafka.LeaderEpoch) time.Duration {
			f.locked(func() { f.leader.localStart = localStart })
			began := time.Now()
			done := make(chan struct{})
			f.m.StartFollower(f.r, 2, epoch, func() { close(done) })
			<-done
			return time.Since(began)
		}
		f.want("a failure", duration(-1, f.term().epoch), followerBackoff)
		f.want("a failure in an earlier epoch", duration(-1, 0), "0s")
		f.want("a success", duration(0, f.term().epoch), "0s")
	})
}

// loseLog makes the broker the leader after all replicas were lost.
func (f *fixture) loseLog() {
	f.Elect(topicName, kafka.NoNode)
	f.ok(f.log.TruncateFullyAndStartAt(0))
	change := metadata.NewPartitionChange(0, 0, f.r.TopicID())
	change.Leader = replicatest.NodeID
	change.LeaderRecoveryState = metadata.LeaderRecovering
	f.Apply(change)
}

func TestLeaderWithoutRecordsContinuesAfterTheTier(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.produce("a1 |")
		f.ok(f.log.IncrementLogStartOffset(1))
		f.upload("b1 | T:c1 |")
		f.ok(f.term().uploadRange(f.t.Context(), uploadPlan{from: 2, to: 3}, false))
		f.loseLog()
		f.m.opts.Journal = fakeJournal{err: errInjected}
		f.wantIs(f.term().maintain(f.t.Context()), errInjected)
		f.wantLog(1, 3, 3)
		f.want("unknown partitions during the recovery", f.term().status().UnknownPartitions, 1)
		f.m.opts.Journal = fakeJournal{running: []kafka.ProducerID{1}}
		f.maintain()
		f.want("awaits recovery", f.r.AwaitsRecovery(), false)
		f.wantLog(1, 3, 3)
		f.want("transactions of running producers", len(f.log.OpenTransactions()), 1)
		f.logged.Want(f.t, "no replica with references", 0)

		f.loseLog()
		f.m.opts.Journal = fakeJournal{}
		f.alter(func(c *config.Topic) { c.Tier.Diskless = true })
		f.maintain()
		f.wantLog(1, 3, 4)
		f.want("recovery point", f.log.RecoveryPoint(), 4)
		f.want("transactions of other producers", len(f.log.OpenTransactions()), 0)
		f.logged.Want(f.t, "any records from this offset on are lost", 1)
	})
}

func TestLeaderWithoutRecordsOrATierStartsAtTheRestoredOffset(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.alter(func(c *config.Topic) { c.Tier.Diskless = true })
		f.loseLog()
		f.maintain()
		f.wantLog(0, 0, 0)
		f.logged.Want(f.t, "if it had records, they are lost", 1)
		f.Apply(metadata.Restore{Stage: metadata.RestoreHasTopics}.Record())
		expired := []*remotemeta.Segment{remote(0, 5, 0, 0)}
		f.ok(f.m.Import(f.t.Context(), []CutPartition{{Partition: idOf(f.r), LogStart: 5, Segments: expired}}))
		f.loseLog()
		f.maintain()
		f.wantLog(5, 5, 5)
		f.logged.Want(f.t, "no replica with references", 1)
	})
}

func TestRecoveryDropsADamagedLastSegmentOnlyOnRequest(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 | b1 c1 d1 |")
		f.ok(f.log.TruncateTo(1))
		f.upload("elect b2 |") // An unclean election has replaced the segment 1-4.
		f.wantTier("0-1 1-4 1-2")
		f.loseLog()
		f.want("end", must.Get(f.term().offloadedRecords(f.t.Context()))(f.t).End, 2)
		f.store.Remove(f.key(2, ".snapshot"))
		f.wantError(f.term().maintain(f.t.Context()), "moldau.restore.skip.damaged=true")
		f.configure(func(c *config.Broker) { c.Backup.SkipDamaged = true })
		f.without(ownerKey(1), func() { f.wantIs(f.term().maintain(f.t.Context()), errWrongStore) })
		f.failStore(memstore.Open, ".snapshot")
		f.wantIs(f.term().maintain(f.t.Context()), memstore.ErrInjected)
		f.wantLog(0, 0, 0)
		f.repairStore()
		f.maintain()
		f.wantLog(0, 1, 1)
	})
}
