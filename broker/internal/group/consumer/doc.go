// Package consumer is the consumer group of KIP-848: the coordinator assigns, and each
// member moves to its part by heartbeats, without a barrier. See package modern for the
// epochs, and for how a decision is made.
//
// A heartbeat stores what the member says of itself, raises the group epoch if an
// assignment depends on that, computes the target if one is due, and takes the member
// one step towards it:
//
//	          must give some up              has given them up
//	Stable ----------------------> Unrevoked -----------------> Unreleased, or Stable
//	   ^        (in its old epoch)             (in the new epoch)    |
//	   +------------------- others have given up what it is to get --+
//
// What always holds: a partition is given to a member only when nobody else may believe
// to own it; in a stable group each partition of a subscribed topic has an owner; a new
// coordinator moves nothing; a heartbeat that changes nothing writes and allocates nothing.
//
// Members of the classic protocol can be in the group: their JoinGroup is a heartbeat,
// their SyncGroup fetches its outcome. A classic group becomes a consumer group with the
// first member of the new protocol, and a classic group again when the last one goes.
//
// In Apache Kafka: ConsumerGroup, CurrentAssignmentBuilder, TargetAssignmentBuilder,
// UniformAssignor, RangeAssignor, and that part of GroupMetadataManager.
package consumer
