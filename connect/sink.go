package connect

import "context"

// Sink is one task of a sink connector.
//
// A plain Sink receives every record at least once. To write it exactly once, make Write idempotent, for example by
// deriving the ID of a document from SinkRecord.Origin, or implement PartitionedSink.
//
// In Apache Kafka: SinkTask.
type Sink interface {
	// Open connects to the other system. ctx ends when the task stops, so background goroutines may keep it.
	Open(ctx context.Context, task *SinkTask) error
	// Write stores records, which are in offset order within each partition. If it returns nil, the records must be
	// durable, unless the sink is a BufferedSink. If it returns a Retriable error, the worker calls it again with the
	// same records. records is never empty, and the sink may keep it.
	Write(ctx context.Context, records []SinkRecord) error
	// Close releases all resources. It is called once, after the context of Open has ended, and also if Open failed.
	Close() error
}

// PartitionedSink is a Sink that keeps state for each Kafka partition, or stores its offsets in the other system.
type PartitionedSink interface {
	Sink
	// Assign is called before the first record of each of the partitions. It returns the offset of the next record to
	// write, for those partitions whose offset the other system stores. The worker skips the records before it.
	//
	// The previous owner of a partition may have been paused and may still write. A sink that must be exactly-once has
	// to detect this in the other system, for example by comparing the stored offset in the same transaction.
	Assign(ctx context.Context, partitions []TopicPartition) (map[TopicPartition]int64, error)
	// Revoke is called when the task loses partitions. The sink must discard their buffered records. It is not called
	// before Close.
	Revoke(partitions []TopicPartition)
}

// BufferedSink is a sink that keeps records after Write has returned, for example to collect them in large files.
type BufferedSink interface {
	PartitionedSink
	// Flush is called about once a second, also when no records arrive. The sink stores what is due. It returns the
	// offset of the first record that is not durable yet, for each partition that has such a record. The worker commits
	// no offset beyond these.
	Flush(ctx context.Context) (pending map[TopicPartition]int64, err error)
}

// SinkTask is the context of a Sink.
type SinkTask struct {
	Task
	// Reject reports a record that the other system will never accept (KIP-610). It may be called only during Write,
	// for a record of that call. If errors.tolerance is all, Reject writes the original record to the dead-letter
	// topic, if there is one, and returns nil. The sink must then skip the record. Otherwise Reject returns an error,
	// which Write must return.
	Reject func(r *SinkRecord, reason error) error
	// PartitionCount asks Kafka how many partitions a topic has. It may be called only during Write.
	PartitionCount func(ctx context.Context, topic string) (int, error)
	// TopicID returns the ID of a topic (KIP-516). It may be called only during Assign, for a topic of that call. A
	// topic that was created again has another ID. A sink that stores offsets must store the ID with them, because they
	// would otherwise skip the records of the new topic.
	TopicID func(topic string) string
}
