// Package consumer implements the consumer groups of KIP-848. The coordinator computes a target assignment, and each
// member converges to its target through heartbeats, without a group-wide barrier. See package common for the epochs
// and for how operations write records.
//
// A heartbeat stores the member's metadata, bumps the group epoch if the assignment depends on the change, computes a
// new target assignment if one is due, and moves the member one step towards its target:
//
//	        must revoke partitions              has revoked them
//	Stable -----------------------> Unrevoked -------------------> Unreleased or Stable
//	   ^                        (in its old epoch)                 (in the new epoch)
//	   |                                                                |
//	   +------- other members have released its new partitions ---------+
//
// Invariants:
//
//   - A partition is assigned to a member only when no other member can believe that it owns the partition.
//   - In a stable group, every partition of a subscribed topic has an owner.
//   - A coordinator failover does not move partitions.
//   - A heartbeat that changes nothing writes no records and does not allocate.
//
// The group may also contain classic-protocol members. Their JoinGroup acts as a heartbeat, and their SyncGroup fetches
// the resulting assignment. A classic group is upgraded when the first KIP-848 member joins, and is downgraded when the
// last one leaves.
//
// In Apache Kafka: ConsumerGroup, CurrentAssignmentBuilder, TargetAssignmentBuilder, UniformAssignor, RangeAssignor,
// and the related part of GroupMetadataManager.
package consumer
