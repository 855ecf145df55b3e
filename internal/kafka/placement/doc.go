// Package placement computes replica assignments for the command line and for the controller's balancer.
//
// A Plan starts from the current assignment. Each of its methods improves one property, such as the spread over racks,
// and returns its steps. A step moves one replica or changes one preferred leader. Move and Balance combine the methods
// into a list of changes for AlterPartitionReassignments. The package is pure, and its cost is about linear in the
// number of partitions.
//
// Every plan has these properties:
//
//   - No partition has two replicas on one broker, and its replication factor changes only on request.
//   - Replicas that were in different racks stay in different racks, if a suitable broker exists.
//   - As few replicas as possible are moved.
//   - The same input produces the same plan.
//
// The counterpart in Apache Kafka is ReassignPartitionsCommand --generate, which reassigns all replicas.
package placement
