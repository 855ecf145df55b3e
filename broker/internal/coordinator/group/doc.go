// Package group implements the group coordinator. It manages group membership, partition assignments and committed
// offsets.
//
// Each group ID hashes to a partition of __consumer_offsets, and the leader of that partition coordinates the group. A
// Shard holds the groups of one partition, of all types, and their offsets. It is a deterministic state machine that a
// coordinator.Runtime loads, runs and unloads. Service is the entry point. It has one method per API, which takes and
// returns wire messages and blocks until the outcome is committed. JoinGroup blocks until the join phase of the
// rebalance ends.
//
// Invariants:
//
//   - The state matches the log, and any state reported to a client survives a coordinator failover.
//   - Committed state can be read without waiting.
//   - A deleted or expired group leaves no records in the compacted topic.
//   - A misbehaving client, or a bug that it triggers, affects only that client's group.
//
// The sub-packages are classic (the classic protocol), consumer, share and streams (the "modern" group types, for which
// the coordinator computes assignments), common (code that the modern types share) and offset (committed offsets).
//
// In Apache Kafka: GroupCoordinatorService, GroupCoordinatorShard, GroupMetadataManager, GroupCoordinatorRecordSerde.
package group
