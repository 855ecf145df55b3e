package delay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// deliveryTimeout limits the wait for the target's replicas.
	deliveryTimeout = 3 * time.Second
	// maxOutboxBytes is the size at which an outbox is full.
	maxOutboxBytes = 512 << 10
	// maxSequence is the sequence number from which a leader takes a new producer ID, so that no number wraps around.
	maxSequence = 1 << 30
)

// leader holds the state that only a partition's goroutine uses.
type leader struct {
	*partition
	client *peer.Client
	// epoch is the last leader epoch in which this broker has applied the whole log.
	epoch    kafka.LeaderEpoch
	producer kafka.ProducerID
	// nextRound is the earliest time at which more records are moved to the outbox.
	nextRound time.Time
	// goal is nil unless an attempt to apply the log has failed.
	goal *goal
	// initial is an empty outbox that stands in while the log has none.
	initial *schedule.Outbox
	// mismatch is reported when the restart is committed. Until then, its cause may be that another broker leads.
	mismatch DeliveryResult
}

// goal is a reading of the clock, and the log end offset after it.
type goal struct {
	epoch    kafka.LeaderEpoch
	clockErr error
	now      time.Time
	end      kafka.Offset
}

// step takes the partition's next step, or waits until there may be one.
//
// A backup pauses the leaders on all brokers while it reads the end offsets of all partitions. Each write follows a
// check for that pause, and the check follows the commit of the previous write. A restore point that has a write
// therefore also has the previous one, although the two are in different partitions.
func (l *leader) step() error {
	_, epoch, isLeader := l.replica.Leadership()
	if !isLeader || l.replica.AwaitsRecovery() || l.replica.CheckWritable() != nil {
		l.goal = nil
		return l.follow()
	}
	now, err := l.applyLog(epoch)
	if err != nil {
		return err
	}
	var outbox *schedule.Outbox
	var dueMs int64
	var isDueSoon bool
	err = l.view(func(s *schedule.Schedule) {
		l.beginRound(s, epoch)
		outbox = cmp.Or(s.Outbox, l.initial)
		dueMs, isDueSoon = s.NextDue(now.Add(pollInterval).UnixMilli())
	})
	switch {
	case err != nil:
		return err
	case l.service.opts.IsPaused():
		return pause.For(l.ctx, linger)
	case outbox != atomicptr.Load(&l.sent) && (outbox != l.initial || isDueSoon):
		return l.send(outbox, l.service.opts.Clock.Passed())
	case isDueSoon && dueMs <= now.UnixMilli(), !isDueSoon && outbox.Count > 0:
		return l.fillOutbox(outbox, now)
	case isDueSoon:
		l.await(time.UnixMilli(dueMs).Sub(l.service.opts.Clock.Passed()))
	default:
		l.await(now.Add(pollInterval).Sub(l.service.opts.Clock.Passed()))
	}
	return nil
}

// applyLog applies the whole log, and returns the time by which records are due. A retry keeps the goal of the first
// attempt, because the last stable offset never reaches the current end of a log with overlapping transactions.
func (l *leader) applyLog(epoch kafka.LeaderEpoch) (time.Time, error) {
	if l.goal == nil || l.goal.epoch != epoch {
		l.goal = &goal{epoch, l.service.checkClock(), l.service.opts.Clock.Passed(), l.replica.Log().LogEndOffset()}
	}
	g := l.goal
	if err := l.catchUp(g.end); err != nil {
		return time.Time{}, err
	}
	l.goal = nil
	return g.now, g.clockErr
}

// follow only keeps the index up to date.
func (l *leader) follow() error {
	if err := l.catchUp(l.replica.Log().LastStableOffset()); err != nil && !errors.Is(err, errNotOnDisk) {
		return err
	}
	l.await(pollInterval)
	return pause.For(l.ctx, 10*linger)
}

// beginRound collects the counters, except for those of the records that an earlier leader has counted.
func (l *leader) beginRound(s *schedule.Schedule, epoch kafka.LeaderEpoch) {
	if l.epoch == epoch {
		l.replaced.Add(s.Replaced)
		l.canceled.Add(s.Canceled)
		l.reportMismatch()
	} else {
		l.initial = &schedule.Outbox{OutboxHeader: schedule.OutboxHeader{
			Partition: l.name.Partition, ProducerID: firstProducer(l.replica.TopicID(), l.name.Partition),
		}}
		l.epoch = epoch
		l.producer = successor(cmp.Or(s.Outbox, l.initial).ProducerID)
		atomicptr.Store(&l.sent, nil)
	}
	s.Replaced = 0
	s.Canceled = 0
	l.mismatch = DeliveryResult{}
}

// fillOutbox replaces the outbox, whose records the target has committed, with the records that are due, if any.
func (l *leader) fillOutbox(last *schedule.Outbox, now time.Time) error {
	target, partitions, err := l.service.targetOf(l.target)
	if err != nil {
		return err
	}
	partition := l.name.Partition % partitions
	if last.Partition != partition || last.Sequence > maxSequence {
		l.producer = successor(last.ProducerID)
	}
	maxBytes := min(maxOutboxBytes, maxDeliveryBytes(l.replica.Log().Config(), target))
	var batch record.Batch
	var isFull bool
	err = l.view(func(s *schedule.Schedule) {
		batch, isFull = s.Take(now.UnixMilli(), partition, l.producer, maxBytes)
	})
	if err != nil {
		return err
	}
	if !isFull {
		l.nextRound = time.Now().Add(linger)
	}
	return l.replica.AppendInEpoch(batch, l.epoch)
}

// send writes a committed outbox to the target. If the outbox is empty, send only verifies that the target still has
// the records that were delivered earlier.
func (l *leader) send(o *schedule.Outbox, now time.Time) error {
	tp := kafka.TopicPartition{Topic: l.target, Partition: o.Partition % max(1, l.service.numPartitions(l.target))}
	d := Delivery{To: tp, OutboxHeader: o.OutboxHeader, Batch: o.Delivery(max(o.DueMs, now.UnixMilli()))}
	d.IsTakeover = o.ProducerID != l.producer
	var result DeliveryResult
	_, _, err := l.service.targetOf(l.target)
	switch p := l.service.opts.Replicas.Image().Partition(tp); {
	case err != nil:
		return err
	case p == nil || p.Leader == kafka.NoNode:
		err = kerr.LeaderNotAvailable
	case p.Leader == l.service.opts.NodeID:
		result, err = l.service.Receive(l.ctx, d)
	default:
		result, err = rpc.Call(l.ctx, l.client.To(p.Leader), Deliver, d)
	}
	if err != nil {
		return fmt.Errorf("the target %v does not accept the records: %w", tp, err)
	}
	if result != (DeliveryResult{}) {
		return l.restart(*o, result)
	}
	atomicptr.Store(&l.sent, o)
	if !d.IsTakeover {
		l.delivered.Add(int64(o.Count))
	}
	return pause.For(l.ctx, time.Until(l.nextRound))
}

// restart handles a delay topic or a target that has lost committed records. It writes the outbox again with a new
// producer ID.
func (l *leader) restart(o schedule.Outbox, result DeliveryResult) error {
	l.producer = successor(max(o.ProducerID, result.Latest))
	o.ProducerID = l.producer
	o.Sequence = 0
	if result.Surplus > 0 && result.Missing == 0 {
		o.Messages = nil
		o.Count = 0
	}
	if err := l.replica.AppendInEpoch(o.Record(), l.epoch); err != nil {
		return err
	}
	l.mismatch = result
	return nil
}

func (l *leader) reportMismatch() {
	result := l.mismatch
	if result == (DeliveryResult{}) {
		return
	}
	l.service.Lost.Add(result.Missing)
	l.service.Repeated.Add(result.Surplus)
	l.service.opts.Logger.Error("A delay topic and its target disagree about which records have been delivered",
		"partition", l.name.String(), "target", l.target, "lost", result.Missing, "repeated", result.Surplus,
		"hint", "this follows an unclean election, a power failure, a mirror's failover or a recreated target; "+
			"lost records can be read from the delay topic until it is compacted")
}

// Deliver is the call with which the leader of a delay topic writes to the leader of the target.
var Deliver = rpc.Method[Delivery, DeliveryResult]{Name: "delay.deliver"}

// Delivery is an outbox on its way to a target. Batch is empty if Count is 0.
type Delivery struct {
	To kafka.TopicPartition
	schedule.OutboxHeader
	Batch record.Batch
	// IsTakeover is true for the outbox of an earlier leader. The target then also looks for later generations.
	IsTakeover bool
}

// DeliveryResult is zero if the target has committed the records. Otherwise nothing was appended.
type DeliveryResult struct {
	// Missing is the number of the producer's earlier records that the target lacks. Surplus is the number of later
	// ones that it already has.
	Missing, Surplus int64
	// Latest is the last of the later producer IDs, or 0.
	Latest kafka.ProducerID
}

// Receive implements Deliver. It blocks until the batch is committed.
func (s *Service) Receive(ctx context.Context, d Delivery) (DeliveryResult, error) {
	r, err := s.opts.Replicas.Replica(d.To)
	if err != nil {
		return DeliveryResult{}, err
	}
	// Only a leader has all committed records. The leader epoch shows that this broker was one during the lookup.
	_, epoch, _ := r.Leadership()
	_, before := r.CommittedEnd(epoch)
	result := d.compareWith(r.Log())
	_, after := r.CommittedEnd(epoch)
	err = cmp.Or(before, after, r.CheckWritable())
	if err != nil || result != (DeliveryResult{}) || len(d.Batch) < record.HeaderSize {
		return result, err
	}
	return result, r.Produce(ctx, d.Batch, deliveryTimeout)
}

func (d *Delivery) compareWith(target *storage.Log) (result DeliveryResult) {
	next, isKnown := target.NextSequence(d.ProducerID, 0)
	if isKnown || target.LogStartOffset() == 0 { // A replica may never have had the records of an unknown producer.
		result.Missing = int64(max(0, d.Sequence-next))
		result.Surplus = int64(max(0, next-d.Sequence-d.Count))
	}
	if !d.IsTakeover {
		return result
	}
	for _, p := range target.ActiveProducers() {
		if isLater(p.ProducerID, d.ProducerID) {
			result.Surplus += int64(p.LastSequence) + 1
			result.Latest = max(result.Latest, p.ProducerID)
		}
	}
	return result
}
