// Package common is what consumer (KIP-848), share (KIP-932) and streams groups
// (KIP-1071) have in common: members only heartbeat, and the coordinator assigns.
//
// Three epochs follow each other. The group epoch rises when anything changes that
// an assignment depends on; the assignment epoch is the group epoch that the target
// assignment was computed for; a member epoch is the assignment epoch that the member
// has reached, each at its own pace.
//
// A Kind tells the shard how to make and read groups of its type; they embed Base, and
// live in an Env. All that the log says changes in Replay only, through the journal.
// A decision calls Base.Write, which replays the record at once, so that the next step
// sees it. When the decision ends the shard takes all that back, and hands the records
// to the runtime as one batch, or drops them if it ended in an error.
//
// Timers are no part of the log, and what was decided may be taken back. So a decision
// sets timers and cancels none: one that fires looks whether it still has a point.
//
// In Apache Kafka: ModernGroup, GroupCoordinatorRecordHelpers, Utils.computeTopicHash.
package common
