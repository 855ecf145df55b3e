// Package share is the group coordinator's side of share groups (KIP-932): who is a member, who
// fetches from which partitions, and for which partitions the share coordinator has state.
// What is delivered to whom is decided by the partitions' leaders, not here.
//
// Members share partitions, so nothing is revoked: a member has its target with its next heartbeat.
//
// The share coordinator has another log. So state is made and deleted in three steps: the
// intent is recorded, the shell does a Job, and Group.Finish records what came of it. What
// always holds: only a partition with state is assigned; all state is named in the group's
// records; a group has one Job at a time.
//
// In Apache Kafka: ShareGroup, SimpleAssignor, and the share parts of GroupMetadataManager.
package share
