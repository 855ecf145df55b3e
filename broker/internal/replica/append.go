package replica

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/replica/order"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Acks is the acks setting of a Produce request.
type Acks int16

const (
	// AcksNone requests no acknowledgement.
	AcksNone Acks = 0
	// AcksLeader requests an acknowledgement after the leader has appended the batch.
	AcksLeader Acks = 1
	// AcksAll requests an acknowledgement after all in-sync replicas have appended the batch.
	AcksAll Acks = -1
)

// Appended describes a batch that the leader has written to its log. The producer's acknowledgement may still have to
// wait for replication or an fsync.
type Appended struct {
	storage.AppendInfo
	acks Acks
	// epoch is the leader epoch of the records.
	epoch kafka.LeaderEpoch
	// replica is the replica to which the batch was appended, or nil if the producer does not need to wait for
	// replication or an fsync.
	replica *Replica
	// isForwarded is true if replica is a follower that has sent the batch to the leader of the epoch sentIn.
	isForwarded bool
	sentIn      kafka.LeaderEpoch
}

// Appends groups the appends of one request. It delays waking the waiting fetches until Done is called, so that a fetch
// of several partitions gets the new records of all of them.
//
// The equivalent in Apache Kafka is ActionQueue.
type Appends struct {
	wakeups fetchWakeups
}

// Append appends a batch as the partition's leader. It modifies the batch in place and does not retain it. It returns a
// protocol error if this node is not the leader, the ISR is too small, the batch is invalid, or the disk has failed.
func (a *Appends) Append(r *Replica, batch record.Batch, acks Acks, as producerstate.Append) (Appended, error) {
	return r.append(batch, kafka.NoLeaderEpoch, acks, as, &a.wakeups)
}

// Done wakes the Fetch requests that are waiting on the partitions to which records were appended.
func (a *Appends) Done() { a.wakeups.flush(nil) }

// append implements Append for the given leader epoch, or for the current epoch if it is kafka.NoLeaderEpoch. It does
// not hold r.mu while the log validates and writes the batch, so followers and other appends are not blocked. The log
// rejects the batch if the leader has changed in the meantime. wakeups may be nil.
func (r *Replica) append(
	batch record.Batch, epoch kafka.LeaderEpoch, acks Acks, as producerstate.Append, wakeups *fetchWakeups,
) (Appended, error) {
	return r.appendWith((*storage.Log).AppendAsLeader, batch, epoch, acks, as, wakeups)
}

func (r *Replica) appendWith(
	write func(*storage.Log, record.Batch, kafka.LeaderEpoch, producerstate.Append) (storage.AppendInfo, error),
	batch record.Batch, epoch kafka.LeaderEpoch, acks Acks, as producerstate.Append, wakeups *fetchWakeups,
) (Appended, error) {
	before := r.Log().HighWatermark()
	epoch, err := r.checkAppend(epoch, acks)
	if err == nil && as.Origin == record.Coordinator && batch.IsControl() {
		err = r.rules().markerErr
	} else if err == nil {
		err = r.CheckWritable()
	}
	if err != nil {
		return Appended{}, err
	}
	as.HasPredecessor = as.HasPredecessor || r.isAfterReroute(batch)
	r.writeMu.RLock()
	info, err := write(r.Log(), batch, epoch, as)
	r.writeMu.RUnlock()
	if err != nil {
		r.onAppendError()
		return Appended{AppendInfo: info}, err
	}
	if !info.Duplicate {
		size := batch.ResolvedSize()
		r.recordAppend(size, info.FirstOffset, info.LastOffset, batch.IsControl())
		r.clientBytes.Add(int64(size))
	} else if written, ok := r.Log().EpochForOffset(info.LastOffset); ok {
		epoch = written
	}
	// Wake the waiting fetches even if a concurrent Produce request advanced the high watermark. That request wakes the
	// fetches only after it has appended to all its partitions, which may be much later.
	if _, sole := r.moveHighWatermark(); !sole || r.Log().HighWatermark() != before {
		wakeups.add(r)
	}
	a := Appended{AppendInfo: info, replica: r, acks: acks, epoch: epoch}
	if acks != AcksAll && r.Log().DurableEnd() > info.LastOffset {
		a.Discard()
	}
	return a, nil
}

// checkAppend returns the current leader epoch, or an error if this node cannot accept a batch. The ISR may still
// become too small after this check. The high watermark then stops advancing, and the batch is not acknowledged.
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
	if err := r.checkDisk(); err != nil {
		return epoch, err
	}
	if acks == AcksAll {
		return current, r.core.CheckEnoughReplicas(r.Log().Config().MinInSyncReplicas)
	}
	return current, nil
}

// Acknowledged reports whether the append has either succeeded or failed, so that the producer can get its response. If
// so, a nil error means that the acks requirement is met. The possible errors are NOT_ENOUGH_REPLICAS_AFTER_APPEND,
// KAFKA_STORAGE_ERROR, and NOT_LEADER_OR_FOLLOWER if the leader has changed.
//
// A partition with a single replica is an exception. If that replica loses the leadership, for example during a
// shutdown, no other leader can overwrite the batch. The batch is therefore acknowledged as soon as it is durable.
func (a *Appended) Acknowledged() (bool, error) {
	r := a.replica
	if r == nil {
		return true, nil
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	err := r.core.CheckLeader()
	switch {
	case a.isForwarded:
		return a.forwardedAcknowledgedLocked()
	case err != nil && !r.core.IsOnlyReplica():
		return true, err
	case a.epoch != r.core.LeaderEpoch() && !a.isStillInLog():
		return true, kerr.NotLeaderForPartition
	case err != nil || a.acks != AcksAll:
		return r.hasReached(r.Log().DurableEnd(), a.LastOffset)
	}
	if ok, err := r.hasReached(r.Log().HighWatermark(), a.LastOffset); !ok || err != nil {
		return ok, err
	}
	return true, r.core.CheckEnoughReplicasAfterAppend(r.Log().Config().MinInSyncReplicas)
}

// isStillInLog reports whether the log still contains the batch. If this node was a follower in the meantime, the
// offsets may now hold other records.
func (a *Appended) isStillInLog() bool {
	epoch, ok := a.replica.Log().EpochForOffset(a.LastOffset)
	return ok && epoch == a.epoch
}

// hasReached reports whether end, for example the high watermark, is greater than offset. If the log has gone offline
// before that, it returns true and the log's error, so that the caller stops waiting.
func (r *Replica) hasReached(end, offset kafka.Offset) (bool, error) {
	if end > offset {
		return true, nil
	}
	err := r.Log().Offline()
	return err != nil, err
}

// Await calls done exactly once, when every batch is acknowledged or has failed. If the timeout passes first, it calls
// done with expired set. The unacknowledged batches then get REQUEST_TIMED_OUT, although they are in the log. done may
// be called before Await returns, and must not block.
func (m *Manager) Await(batches []Appended, timeout time.Duration, done func(expired bool)) {
	if allFinal(batches) {
		done(false)
		return
	}
	lists := make([]*purgatory.List, 0, len(batches))
	for i := range batches {
		if r := batches[i].replica; r != nil {
			lists = append(lists, &r.waiting.produces)
		}
	}
	m.produces.Watch(&purgatory.Operation{
		TryComplete: func() bool {
			if !allFinal(batches) {
				return false
			}
			done(false)
			return true
		},
		OnExpire: func() { done(true) },
		Deadline: m.now().Add(timeout),
	}, lists...)
}

// allFinal reports whether every batch is acknowledged or has failed.
func allFinal(batches []Appended) bool {
	for i := range batches {
		if ok, _ := batches[i].Acknowledged(); !ok {
			return false
		}
	}
	return true
}

// IsStorageError reports whether err means that the log directory cannot be written.
func IsStorageError(err error) bool { return errors.Is(err, kerr.KafkaStorageError) }

// unknownPartitionError returns the UNKNOWN_TOPIC_OR_PARTITION error for a partition.
func unknownPartitionError(tp kafka.TopicPartition) error {
	return kafka.Errorf(kerr.UnknownTopicOrPartition, "this broker does not host %v", tp)
}

// Discard tells Await not to wait for this batch to be replicated. It is used if the append has failed or needs no
// further acknowledgement.
func (a *Appended) Discard() { a.replica = nil }

// markRerouted records that the partition's producers may be moving to another broker. Their earlier batches can still
// be waiting for an upload on the old one, and must not be overtaken.
func (r *Replica) markRerouted() { r.reroutedAt.Store(r.manager.now().UnixMilli()) }

// isAfterReroute reports whether a batch may follow one that is waiting on another broker.
func (r *Replica) isAfterReroute(batch record.Batch) bool {
	at := r.reroutedAt.Load()
	return at != 0 && order.IsAfterReroute(batch.BaseSequence(), r.manager.now().Sub(time.UnixMilli(at)))
}
