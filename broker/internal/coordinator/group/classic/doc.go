// Package classic implements the classic group protocol. Members join, the leader computes an assignment, all members
// sync, and heartbeats keep them in the group. The protocol is used by Kafka Connect, Schema Registry, and all
// consumers that do not use KIP-848.
//
// A Group is a deterministic state machine that does not read the clock, block or perform I/O. The caller passes in the
// current time. Timers are set in coordinator.Timers and delivered through Expire. A request that must wait supplies a
// callback, which is called exactly once, at the latest by MarkDead. A transition that must be durable returns a Store,
// which holds the record to write and a completion callback.
//
// Invariants:
//
//   - The generation never decreases. Each generation has one leader and one protocol that all its members support.
//   - An assignment is sent only after it is stored, and only to members of its generation.
//   - Every join and sync request receives a response.
//
// Membership changes between two generations are soft state. After a failover, FromRecord restores the last stored
// generation.
//
// Package offset stores the offsets, and package group handles other group types.
//
// KIPs: 62, 134 (initial rebalance delay), 345 (static members), 394 (MEMBER_ID_REQUIRED), 389 (group.max.size), 429,
// 559, 800 (reasons), 814 (static leaders skip the assignment).
//
// In Apache Kafka: ClassicGroup, ClassicGroupMember, ClassicGroupState, and the classicGroup methods of
// GroupMetadataManager.
package classic
