package coordinator

import (
	"context"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Log is the runtime's interface to the partitions of its internal topic. The replica manager implements it. All
// methods are safe for concurrent use. Operations on a partition that this broker does not lead fail with
// NOT_LEADER_OR_FOLLOWER.
type Log interface {
	// CheckAppend returns the error that Append would currently return for any batch. The error is
	// NOT_LEADER_OR_FOLLOWER (also if the leader epoch differs), NOT_ENOUGH_REPLICAS if fewer than min.insync.replicas
	// are in sync, or KAFKA_STORAGE_ERROR.
	CheckAppend(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) error

	// Append writes a batch as the leader of the given epoch and returns the offset after the batch. It checks
	// min.insync.replicas like a produce request with acks=all, but does not wait for replication. It sets the offsets
	// and the epoch in place, and does not retain the batch.
	Append(tp kafka.TopicPartition, epoch kafka.LeaderEpoch, batch record.Batch) (end kafka.Offset, err error)

	// AppendAs is like Append, but for transactional batches and markers. It validates them against the partition's
	// producer state.
	AppendAs(
		tp kafka.TopicPartition, epoch kafka.LeaderEpoch, batch record.Batch, as producerstate.Append,
	) (end kafka.Offset, err error)

	// Read calls fn for every batch in the log, committed or not, and returns the log end offset. A batch is valid only
	// until fn returns. Read stops early if fn returns an error or ctx is done.
	Read(ctx context.Context, tp kafka.TopicPartition, fn func(record.Batch) error) (end kafka.Offset, err error)

	// HighWatermark returns the offset after the last committed record, or 0 if the partition is unknown.
	HighWatermark(tp kafka.TopicPartition) kafka.Offset

	// OnHighWatermark calls fn with each new high watermark until cancel is called. fn must not block, because it may
	// be called with the log's locks held.
	OnHighWatermark(tp kafka.TopicPartition, fn func(kafka.Offset)) (cancel func())

	// MaxBatchSize returns the size in bytes of the largest batch that Append accepts, or 0 if the partition is
	// unknown.
	MaxBatchSize(tp kafka.TopicPartition) int
}
