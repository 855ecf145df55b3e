package replica

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/order"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestDestinationIsALeaderThatCanCommitTheBatch(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 2 })
		r := fx.create(self, 2)
		for _, test := range []struct {
			leader kafka.NodeID
			isr    nodes
			acks   Acks
			err    error
		}{
			{self, nodes{1, 2}, AcksAll, nil},
			{self, nodes{1}, AcksLeader, nil},
			{self, nodes{1}, AcksAll, kerr.NotEnoughReplicas},
			{2, nodes{1, 2}, AcksAll, nil},
			{2, nodes{2}, AcksAll, kerr.NotLeaderForPartition},
			{kafka.NoNode, nodes{1}, AcksLeader, kerr.NotLeaderForPartition},
		} {
			fx.change(metadata.PartitionChangeRecord{Leader: test.leader, ISR: test.isr})
			leader, _, err := r.Destination(test.acks)
			expect(t, "leader", leader, test.leader)
			expectError(t, fmt.Sprintf("%+v", test), err, test.err)
		}
	})
}

// The leader of epoch 5 has appended the forwarded batch at the offsets [0, 3).
func TestForwardedBatchIsAcknowledgedWhenTheFollowerSeesItsCommit(t *testing.T) {
	replicate := func(epoch kafka.LeaderEpoch, highWatermark kafka.Offset) func(*fixture, *Replica) {
		return func(fx *fixture, r *Replica) {
			fx.replicate(r.Log(), 3, epoch)
			r.followHighWatermark(5, highWatermark)
		}
	}
	restart := func(start kafka.Offset) func(*fixture, *Replica) {
		return func(fx *fixture, r *Replica) { must.OK(fx.t, r.restartAtLeaderStart(inEpoch5, start)) }
	}
	change := func(change metadata.PartitionChangeRecord) func(*fixture, *Replica) {
		return func(fx *fixture, _ *Replica) { fx.change(change) }
	}
	for name, test := range map[string]struct {
		event   func(*fixture, *Replica)
		isFinal bool
		err     error
	}{
		"committed":      {replicate(5, 3), true, nil},
		"not committed":  {replicate(5, 2), false, nil},
		"other records":  {replicate(4, 3), false, nil},
		"deleted":        {restart(3), true, nil},
		"partly deleted": {restart(2), false, nil},
		"new epoch":      {change(metadata.PartitionChangeRecord{Leader: 2}), true, kerr.NotLeaderForPartition},
		"out of sync":    {change(metadata.PartitionChangeRecord{ISR: nodes{2}}), true, kerr.NotLeaderForPartition},
		"offline log":    {func(fx *fixture, r *Replica) { fx.failDisk(r.Log()) }, true, kerr.NotLeaderForPartition},
	} {
		withCase(t, name, func(t *testing.T, fx *fixture) {
			r := fx.create(2, self)
			forwarded := r.Forwarded(storage.AppendInfo{LastOffset: 2}, 5, 5)
			test.event(fx, r)
			isFinal, err := forwarded.Acknowledged()
			expect(t, "final", isFinal, test.isFinal)
			expectError(t, "result", err, test.err)
		})
	}
}

func TestConsumersGetTheBatchesThatReferencesPointTo(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		store := fx.useStore()
		fx.configure(events.Topic, func(c *config.Topic) { c.Tier.Diskless = true })
		r := fx.createWith(func(p *metadata.PartitionRecord) { p.ISR = nodes{self} }, self, 2)
		var appends Appends
		for _, base := range []kafka.Offset{0, 3} {
			fx.replicate(store.log, base+3, 5)
			reference := record.NewReference(storedBatch(base, base+3, 5), record.ObjectID{}, 0)
			must.Get(appends.AppendValidated(r, reference, 5, AcksAll, producerstate.Append{}))(t)
		}
		appends.Done()
		size := int(store.log.Size())
		expect(t, "size for a consumer", fx.readCommitted(0, 1<<20).Records.Size, size)
		expect(t, "total size includes the batches", r.TotalSize() >= int64(size), true)
		expect(t, "size for a follower", fx.follow(2, 0).Records.Size, 2*record.ReferenceSize)
		for offset := range kafka.Offset(6) {
			fx.expectListed(firstMs+int64(offset), offset)
		}
		fx.expectListed(MaxTimestamp, 5)

		store.err = io.ErrClosedPipe
		_, err := fx.m.ListRemoteOffset(t.Context(), events, OffsetQuery{Timestamp: firstMs, CurrentLeaderEpoch: 5})
		expectError(t, "failed search", err, store.err)
		store.err = ErrRemotePending
		waiting := fx.poll(t.Context(), consumerParams(time.Minute, size), consume(events, 0))
		expect(t, "waits for the download", waiting.waiting(), true)
		store.err = nil
		r.WakeReaders()
		expect(t, "waits after the download", waiting.waiting(), false)

		must.OK(t, r.AdvanceLogStart(5, 2))
		fx.expectListed(firstMs, 2)
	})
}

func TestBatchOfAnUnknownProducerCannotOvertakeAfterAReroute(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(self)
		sendSecond := func(id kafka.ProducerID) error {
			b := batch(1)
			b.SetTransactional(id, 0, 1)
			return r.AppendInEpoch(b, kafka.NoLeaderEpoch)
		}
		fx.configure(events.Topic, func(c *config.Topic) { c.RetentionMs = 1 })
		must.OK(t, sendSecond(1))
		fx.configure(events.Topic, func(c *config.Topic) { c.Tier.Diskless = true })
		expectError(t, "after the switch", sendSecond(2), producerstate.ErrOvertakes)
		time.Sleep(order.RerouteTTL)
		must.OK(t, sendSecond(2))
		fx.change(metadata.PartitionChangeRecord{Leader: self})
		expectError(t, "after an election", sendSecond(3), producerstate.ErrOvertakes)
	})
}
