// Package common holds the code shared by consumer groups (KIP-848), share groups (KIP-932) and streams groups
// (KIP-1071). In these groups, members only send heartbeats and the coordinator computes the assignment.
//
// A group has three kinds of epoch. The group epoch increases whenever an input of the assignment changes. The
// assignment epoch is the group epoch for which the target assignment was computed. A member epoch is the assignment
// epoch that the member has reached.
//
// A Kind describes how the shard creates groups of one type and decodes their records. Groups embed Base and share an
// Env. Persistent state changes only in Replay, through the journal. An operation calls Base.Write, which replays the
// record immediately so that later steps see it. When the operation ends, the shard rolls these changes back and passes
// the records to the runtime as one batch, or drops them if the operation failed.
//
// Timers are not journaled, and an operation may be rolled back. Operations therefore set timers but do not cancel
// them, and a timer's handler checks whether the timer still applies.
//
// In Apache Kafka: ModernGroup, GroupCoordinatorRecordHelpers, Utils.computeTopicHash.
package common
