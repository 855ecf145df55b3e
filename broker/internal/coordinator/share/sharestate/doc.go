// Package sharestate is the state machine of the share coordinator (KIP-932). It tracks the progress of each share
// group in each partition, as stored in __share_group_state.
//
// A Shard handles the five persister requests. The group coordinator initializes and deletes a State. The partition
// leader reads it, which fences earlier leaders, and writes updates to it.
//
// Between initializations, the start offset never decreases. Each record keeps the highest delivery count ever written,
// and the highest state written for that count. Writes may therefore be repeated or reordered. The topic is not
// compacted. Each state consists of its last snapshot and the updates after it, so records below
// Shard.OldestNeededOffset can be deleted.
//
// Record acquisition is tracked by package sharepartition, not here.
//
// In Apache Kafka: ShareCoordinatorShard, PersisterStateBatchCombiner, ShareCoordinatorOffsetsManager.
package sharestate
