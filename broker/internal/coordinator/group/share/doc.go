// Package share implements the group coordinator's side of share groups (KIP-932). It tracks the members, their
// assigned partitions, and the partitions for which the share coordinator has state. The partition leaders decide which
// records each member receives.
//
// Members share partitions, so there is no revocation. A member receives its target assignment on its next heartbeat.
//
// The share coordinator uses a different log, so its state is initialized and deleted in three steps. The group records
// the intent, the caller executes a Job, and Group.Finish records the outcome.
//
// Invariants:
//
//   - Only partitions with initialized state are assigned.
//   - The group's records list every partition that may have state.
//   - A group has at most one Job in progress.
//
// In Apache Kafka: ShareGroup, SimpleAssignor, and the share parts of GroupMetadataManager.
package share
