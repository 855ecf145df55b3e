// Package offset stores the committed offsets of groups, and keeps the offsets of open transactions separate.
//
// A Store is a deterministic state machine that changes only when records and markers are replayed. Each shard of the
// group coordinator has one Store.
//
// Invariants:
//
//   - A transaction's offsets are invisible until its commit marker is replayed.
//   - Of two commits for a partition, the one whose record is later in the log wins, regardless of the order in which
//     their transactions ended.
//   - No memory is retained for a group without offsets.
//
// Package group and the group types decide whether a client may commit.
//
// KIPs: 98 (transactions), 211 (expiry), 447 (require stable), 848, 1251.
//
// In Apache Kafka: OffsetMetadataManager, OffsetAndMetadata, OffsetExpirationCondition.
package offset
