package client

import "github.com/twmb/franz-go/pkg/kgo"

// AnyPartition is the partition number of a record whose partition the partitioner chooses.
const AnyPartition = -1

// batchBytes is the number of bytes sent to one partition before records without a key switch to another partition. It
// corresponds to batch.size of Kafka's producer (KIP-794).
const batchBytes = 64 << 10

type partitioner struct{ byKey kgo.Partitioner }

// NewPartitioner returns a partitioner that respects the explicit partition of a record. Records with AnyPartition are
// placed as by Kafka's producer: by the murmur2 hash of the key, or, without a key, on one partition per batch.
func NewPartitioner() kgo.Partitioner {
	return partitioner{kgo.UniformBytesPartitioner(batchBytes, true, true, nil)}
}

// ForTopic implements kgo.Partitioner.
func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	return topicPartitioner{p.byKey.ForTopic(topic)}
}

type topicPartitioner struct{ kgo.TopicPartitioner }

// RequiresConsistency reports whether the record must go to its partition even if that partition has no leader.
func (p topicPartitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition != AnyPartition || p.TopicPartitioner.RequiresConsistency(r)
}

// PartitionByBackup implements kgo.TopicBackupPartitioner.
func (p topicPartitioner) PartitionByBackup(r *kgo.Record, n int, backup kgo.TopicBackupIter) int {
	if r.Partition != AnyPartition {
		return int(r.Partition)
	}
	if inner, ok := p.TopicPartitioner.(kgo.TopicBackupPartitioner); ok {
		return inner.PartitionByBackup(r, n, backup)
	}
	return p.Partition(r, n)
}
