package replica

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Acks says what an acknowledgement promises.
type Acks int16

const (
	// AcksNone asks for no acknowledgement.
	AcksNone Acks = 0
	// AcksLeader asks for the leader's append.
	AcksLeader Acks = 1
	// AcksAll asks for the append of all in-sync replicas.
	AcksAll Acks = -1
)

// Appended is a batch that has been appended and possibly waits to be acknowledged.
type Appended struct {
	storage.AppendInfo
	acks Acks
	// epoch is the leader epoch of the records.
	epoch kafka.LeaderEpoch
	// replica is nil when there is nothing to wait for.
	replica *Replica
}

// Appends are the appends of one request. The fetches that wait for them go on when
// all are done: one that waits for several partitions gets the records of all.
//
// In Apache Kafka: ActionQueue.
type Appends struct {
	appended []*Replica
}

// Append appends a batch as the partition's leader. The batch's memory is modified in
// place and not kept. Errors are protocol errors: the partition has another leader, too
// few in-sync replicas, an invalid batch, or a failed disk.
func (a *Appends) Append(r *Replica, batch record.Batch, acks Acks, as producerstate.Append) (Appended, error) {
	return r.append(batch, kafka.NoLeaderEpoch, acks, as, a)
}

// wakeFetches has the fetches from the replica go on when all appends are done; at
// once if there are no others.
func (a *Appends) wakeFetches(r *Replica) {
	if a == nil {
		r.wakeFetches()
		return
	}
	a.appended = append(a.appended, r)
}

// Done lets the fetches go on.
func (a *Appends) Done() {
	for _, r := range a.appended {
		r.wakeFetches()
	}
	clear(a.appended)
	a.appended = a.appended[:0]
}

// append is Append as the leader of that epoch, or of any for kafka.NoLeaderEpoch. It
// holds no lock while the log validates the batch and writes it, so that neither
// followers nor other appends wait: the log turns it away if the leader has changed.
func (r *Replica) append(
	batch record.Batch, epoch kafka.LeaderEpoch, acks Acks, as producerstate.Append, appends *Appends,
) (Appended, error) {
	size, before := len(batch), r.Log().HighWatermark()
	epoch, err := r.checkAppend(epoch, acks)
	if err != nil {
		return Appended{}, err
	}
	r.writing.RLock()
	info, err := r.Log().AppendAsLeader(batch, epoch, as)
	r.writing.RUnlock()
	if err != nil {
		r.refused()
		return Appended{AppendInfo: info}, err
	}
	if !info.Duplicate {
		r.stats.appended(size, info.FirstOffset, info.LastOffset)
	} else if written, ok := r.Log().EpochForOffset(info.LastOffset); ok {
		epoch = written
	}
	// Another request that has moved the high watermark meanwhile may tell of it much later.
	if _, sole := r.moveHighWatermark(); !sole || r.Log().HighWatermark() != before {
		appends.wakeFetches(r)
	}
	a := Appended{AppendInfo: info, replica: r, acks: acks, epoch: epoch}
	if acks != AcksAll && r.Log().DurableEnd() > info.LastOffset {
		a.Discard()
	}
	return a, nil
}

// checkAppend returns the epoch in which this node leads, or why it takes no batch. The
// ISR may become too small before the batch is in the log, as it may right after: the
// high watermark stands still then, and Acknowledged tells.
func (r *Replica) checkAppend(epoch kafka.LeaderEpoch, acks Acks) (kafka.LeaderEpoch, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.core.CheckLeader(); err != nil {
		return epoch, err
	}
	current := r.core.LeaderEpoch()
	if epoch != kafka.NoLeaderEpoch && epoch != current {
		return epoch, kerr.NotLeaderForPartition
	}
	if acks == AcksAll {
		return current, r.core.CheckEnoughReplicas(r.Log().Config().MinInSyncReplicas)
	}
	return current, nil
}

// Acknowledged reports whether what acks asks for has come true; an error is the
// answer instead: NOT_ENOUGH_REPLICAS_AFTER_APPEND, KAFKA_STORAGE_ERROR, or
// NOT_LEADER_OR_FOLLOWER when the leader has changed meanwhile. An only replica
// that does not lead any more, as in the stop of its node, still has the batch when
// it leads again: it is as committed as the disk makes it.
func (a *Appended) Acknowledged() (bool, error) {
	r := a.replica
	if r == nil {
		return true, nil
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	err := r.core.CheckLeader()
	switch {
	case err != nil && !r.core.Alone():
		return true, err
	case a.epoch != r.core.LeaderEpoch() && !a.kept():
		return true, kerr.NotLeaderForPartition
	case err != nil || a.acks != AcksAll:
		return r.reached(r.Log().DurableEnd(), a.LastOffset)
	}
	if ok, err := r.reached(r.Log().HighWatermark(), a.LastOffset); !ok || err != nil {
		return ok, err
	}
	return true, r.core.CheckCommittedEnough(r.Log().Config().MinInSyncReplicas)
}

// kept reports whether the log still has the records: a leader that has followed another
// one meanwhile may have others at their offsets.
func (a *Appended) kept() bool {
	epoch, ok := a.replica.Log().EpochForOffset(a.LastOffset)
	return ok && epoch == a.epoch
}

// reached reports whether end has passed the offset, with an error if it never will.
func (r *Replica) reached(end, offset kafka.Offset) (bool, error) {
	if end > offset {
		return true, nil
	}
	err := r.Log().Offline()
	return err != nil, err
}

// Await calls done once, when every batch is acknowledged or refused, or with
// expired set when the timeout has passed first (REQUEST_TIMED_OUT for those
// not acknowledged, although they are appended). done may be called before
// Await returns, and must not block.
func (m *Manager) Await(batches []Appended, timeout time.Duration, done func(expired bool)) {
	if settled(batches) {
		done(false)
		return
	}
	keys := make([]*Replica, 0, len(batches))
	for i := range batches {
		if batches[i].replica != nil {
			keys = append(keys, batches[i].replica)
		}
	}
	m.produces.Watch(&purgatory.Operation{
		TryComplete: func() bool {
			if !settled(batches) {
				return false
			}
			done(false)
			return true
		},
		OnExpire: func() { done(true) },
		Deadline: m.now().Add(timeout),
	}, keys...)
}

// settled reports whether every batch is acknowledged or refused.
func settled(batches []Appended) bool {
	for i := range batches {
		if ok, _ := batches[i].Acknowledged(); !ok {
			return false
		}
	}
	return true
}

// StorageError reports whether err means that the log directory cannot be written.
func StorageError(err error) bool { return errors.Is(err, kerr.KafkaStorageError) }

// unknown is the answer for partitions that this node does not host.
func unknown(tp kafka.TopicPartition) error {
	return kafka.Errorf(kerr.UnknownTopicOrPartition, "this broker does not host %v", tp)
}

// Discard makes an append count as settled: one that was refused, or waits for nothing.
func (a *Appended) Discard() { a.replica = nil }
