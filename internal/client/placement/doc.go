// Package placement works out on which brokers replicas should be. Move empties brokers and
// changes how many replicas partitions have; Balance spreads replicas and leaders. Both are
// functions of what is there, and change nothing: their result is a list of Changes, for
// AlterPartitionReassignments.
//
// What always holds: a partition has no broker twice, and as many replicas as before unless
// asked otherwise; no change puts two of its replicas into one rack that were apart; as few
// replicas move as the aim allows; the same cluster gives the same plan. Replicas count, not
// their sizes.
//
// In Apache Kafka: the plans of ReassignPartitionsCommand --generate, which move everything.
package placement
