package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// CoordinatorLog lets coordinators read and write the partitions of their internal topics. It implements
// coordinator.Log.
type CoordinatorLog struct{ Replicas *Manager }

// CheckAppend returns an error if Append would currently reject a batch because of the leadership or the ISR size.
func (c CoordinatorLog) CheckAppend(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) error {
	r, err := c.Replicas.Replica(tp)
	if err != nil {
		return err
	}
	_, err = r.checkAppend(epoch, AcksAll)
	return err
}

// Append appends a coordinator's batch with acks=all, without waiting.
func (c CoordinatorLog) Append(
	tp kafka.TopicPartition, epoch kafka.LeaderEpoch, batch record.Batch,
) (kafka.Offset, error) {
	return c.AppendAs(tp, epoch, batch, producerstate.Append{Origin: record.Coordinator})
}

// AppendAs is like Append, but also supports transactional batches and transaction markers.
func (c CoordinatorLog) AppendAs(
	tp kafka.TopicPartition, epoch kafka.LeaderEpoch, batch record.Batch, as producerstate.Append,
) (kafka.Offset, error) {
	r, err := c.Replicas.Replica(tp)
	if err != nil {
		return kafka.UnknownOffset, err
	}
	a, err := r.append(batch, epoch, AcksAll, as, nil)
	if err != nil {
		return kafka.UnknownOffset, err
	}
	return a.LastOffset + 1, nil
}

// coordinatorReadBytes is the size of each read while a coordinator loads its log.
const coordinatorReadBytes = 1 << 20

// Read calls fn with every batch from the log start to the log end.
func (c CoordinatorLog) Read(
	ctx context.Context, tp kafka.TopicPartition, fn func(record.Batch) error,
) (kafka.Offset, error) {
	r, err := c.Replicas.Replica(tp)
	if err != nil {
		return kafka.UnknownOffset, err
	}
	next, end := r.Log().LocalLogStartOffset(), r.Log().LogEndOffset()
	var buf []byte
	for next < end {
		if err := ctx.Err(); err != nil {
			return kafka.UnknownOffset, err
		}
		slice, err := r.Log().ReadVerified(next, coordinatorReadBytes, end, true)
		if err != nil {
			return kafka.UnknownOffset, err
		}
		buf, err = slice.ReadAll(buf[:0])
		slice.Release()
		if err != nil {
			return kafka.UnknownOffset, err
		}
		if len(buf) == 0 {
			break // Stop reading, because compaction has removed all remaining records up to the log end offset.
		}
		if next, err = eachBatch(buf, fn); err != nil {
			return kafka.UnknownOffset, fmt.Errorf("read %v: %w", tp, err)
		}
	}
	return end, nil
}

// eachBatch calls fn for every complete batch in buf and returns the offset that follows the last of them. The first
// batch must be complete. A truncated last batch is skipped, so that the caller reads it again.
func eachBatch(buf []byte, fn func(record.Batch) error) (next kafka.Offset, err error) {
	for read := 0; len(buf) > 0; read++ {
		batch, remaining, err := record.Read(buf)
		if err != nil && read > 0 && errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			return next, err
		}
		if err := fn(batch); err != nil {
			return next, err
		}
		next = batch.NextOffset()
		buf = remaining
	}
	return next, nil
}

// HighWatermark returns the partition's high watermark if this node is the leader or the only replica, and 0 otherwise.
// On a follower, a new leader may have replaced the records that the local coordinator wrote. The follower's high
// watermark would then wrongly show them as committed.
func (c CoordinatorLog) HighWatermark(tp kafka.TopicPartition) kafka.Offset {
	r, err := c.Replicas.Replica(tp)
	if err != nil {
		return 0
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	if !r.core.IsLeader() && !r.core.IsOnlyReplica() {
		return 0
	}
	return r.Log().HighWatermark()
}

// OnHighWatermark calls fn with each new high watermark until cancel is called.
func (c CoordinatorLog) OnHighWatermark(tp kafka.TopicPartition, fn func(kafka.Offset)) (cancel func()) {
	r, err := c.Replicas.Replica(tp)
	if err != nil {
		return func() {}
	}
	return r.OnHighWatermark(fn)
}

// MaxBatchSize returns the smaller of the partition's max.message.bytes and segment.bytes, or 0 if this node does not
// host the partition.
func (c CoordinatorLog) MaxBatchSize(tp kafka.TopicPartition) int {
	r, err := c.Replicas.Replica(tp)
	if err != nil {
		return 0
	}
	topic := r.Log().Config()
	return min(topic.MaxMessageBytes, topic.SegmentBytes)
}

// listener is a callback that was registered with OnHighWatermark.
type listener struct{ fn func(kafka.Offset) }

// OnHighWatermark calls fn with each new high watermark until cancel is called. fn must not block. It is called without
// locks held, possibly from several goroutines at once.
func (r *Replica) OnHighWatermark(fn func(kafka.Offset)) (cancel func()) {
	l := &listener{fn}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listeners = append(slices.Clone(r.listeners), l)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.listeners = slices.DeleteFunc(slices.Clone(r.listeners), func(other *listener) bool { return other == l })
	}
}
