// Package balancer decides which partitions the active controller moves by itself (ADR 11).
//
// Balancer is a deterministic state machine without goroutines, locks, clocks or I/O. Its inputs are the metadata, the
// load reports of the brokers and the time. Its output is a few ordinary reassignments at a time, each of which moves
// one replica or changes one preferred leader. It computes them with package placement, in a fixed order:
//
//	reason          goal
//	decommission    empty the brokers that are leaving
//	missing-broker  rebuild the replicas of a missing broker
//	full-disk       keep log directories below their limit
//	rack            put a partition's replicas in several racks
//	new-broker      give new brokers their share of the replicas
//	leader-count    give new brokers their share of the leaders
//	replica-count   even out each topic (continuous mode)
//	size            even out the bytes (continuous mode)
//	traffic         even out the leaders (continuous mode)
//
// Decommission moves never wait. All other moves wait while the balancer is paused, or while a broker runs Apache
// Kafka. The goals from rack onward also wait while a broker is offline or out of sync, and while a manual reassignment
// is in progress.
//
// A goal never undoes the work of an earlier one, and each step brings its own goal closer. The balancer therefore
// comes to rest unless the load changes.
//
// A plan reads all partitions, so it is computed only when something relevant has changed. Its steps wait in a queue,
// and start when their brokers have capacity. Between plans, the work is proportional to the number of brokers, moves
// and changed partitions.
//
// Only two facts are stored in the metadata: the reason of each move in progress, and the brokers that await their
// share. A new active controller starts with an empty Balancer, requests new load reports and plans again.
//
// Invariants:
//   - A move keeps the replication factor, and removes a replica only when its replacement is in sync.
//   - The balancer never changes or cancels a reassignment that it did not start.
//   - No move starts toward a broker that is offline, about to stop, lagging, demoted, cordoned, leaving or short of
//     disk space.
//
// Most tests run the balancer inside the controller, and are in package controller.
//
// Apache Kafka has no equivalent. Its users run Cruise Control.
package balancer
