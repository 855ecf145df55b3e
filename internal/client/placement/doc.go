// Package placement computes replica assignments. Move drains brokers and changes the replication factor, and Balance
// spreads replicas and leaders evenly. Both are pure functions that return a list of changes for
// AlterPartitionReassignments.
//
// Every plan has these properties:
//
//   - No partition has two replicas on one broker, and its replication factor changes only on request.
//   - Replicas that were in different racks stay in different racks, if a suitable broker exists.
//   - As few replicas as possible are moved.
//   - The same input produces the same plan.
//
// Load is measured by the number of replicas, not by their size. The counterpart in Apache Kafka is
// ReassignPartitionsCommand --generate, which reassigns all replicas.
package placement
