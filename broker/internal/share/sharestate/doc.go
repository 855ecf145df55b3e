// Package sharestate is the core of the share coordinator (KIP-932): how far each share group is
// in each partition, as the records of __share_group_state say it.
//
// A Shard decides the five requests of the persister. The group coordinator initializes and
// deletes a State; the leader of the partition reads it, which fences the leaders before, and
// writes what has changed.
//
// What always holds: between initializations the start offset never goes back, and a record keeps the
// highest delivery count, and of that the highest state, that was ever written. So a write may be
// repeated or overtaken. The topic is not compacted: each state is its last snapshot and the updates
// after it, and nothing below Shard.OldestNeeded matters.
//
// It does not know who has acquired what: see package sharepartition.
//
// In Apache Kafka: ShareCoordinatorShard, PersisterStateBatchCombiner, ShareCoordinatorOffsetsManager.
package sharestate
