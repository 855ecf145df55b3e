// Package coordinator runs replicated state machines over the partitions of an internal topic. Groups use
// __consumer_offsets, transactions use __transaction_state, and share groups use __share_group_state.
//
// A Shard is the state machine of one partition. It handles operations and replays records, and it has no goroutines,
// locks, clock or log of its own. The Runtime provides these:
//
//   - Follow applies a metadata update. For each partition that this broker leads, a separate goroutine builds a shard
//     by replaying the log. Until it finishes, operations fail with COORDINATOR_LOAD_IN_PROGRESS. When another broker
//     becomes the leader, pending operations fail with NOT_COORDINATOR. The shards also receive the update.
//   - A write runs on the event loop that owns the partition. Its records are replayed immediately, batched and
//     appended to the log. The write completes when the high watermark has passed the batch.
//   - A read runs on the same loop without waiting for replication, and sees only committed state.
//   - Timers are identified by key. The loop fires expired timers, and fires a timer again if its records cannot be
//     written.
//   - Settings may change while the runtime is running.
//
// Shards keep their state in plain Go maps. The Journal records uncommitted changes to these maps, rolls them back when
// an append fails, and hides them from reads (docs/internals/adr/0002-coordinators-without-timelines.md).
//
// Invariants:
//
//   - Only one goroutine at a time accesses a shard.
//   - A completed operation never saw state that a failover can lose.
//   - A shard's maps match its log, and a failed operation leaves them unchanged.
//   - A panic in a shard does not end the process, and no client-supplied timeout can make a loop spin.
//
// The package starts no goroutine per request, and it does not interpret the records.
//
// In Apache Kafka: CoordinatorRuntime, CoordinatorShard, CoordinatorLoaderImpl, PartitionWriter,
// CoordinatorOperationExceptionHelper, SnapshotRegistry.
package coordinator
