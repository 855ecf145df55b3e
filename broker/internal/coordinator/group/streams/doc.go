// Package streams implements streams groups (KIP-1071). The members of a Kafka Streams application send their Topology,
// and the coordinator assigns its tasks.
//
// A task processes one partition of every input topic of a subtopology. A layout holds the task counts and the required
// internal topics, or the reason why the topology cannot run. The assignor makes each task active on one member, and
// places standbys of stateful tasks on members of other processes. A task that must move may first run as a warm-up
// task on its new member. Each member converges to its target assignment in steps. It first revokes tasks, and then
// receives the tasks that other members have revoked.
//
// A joining member can replace the topology. The other members are then stale: they keep their active tasks in the
// subtopologies that did not change, and revoke the rest. upgrade.go describes the steps.
//
// The group can also store a Description of the topology's processors, which only tools use.
//
// Invariants:
//
//   - No task is active on two members. No input or changelog partition is used by active tasks of two topologies.
//   - A stale member never gains a task.
//   - Two members of one process never have the same task in any role, because they share a state directory.
//   - In a stable group, every task is active, unless all members are stale.
//
// As in Kafka 4.4, source topics cannot be regular expressions.
//
// In Apache Kafka: StreamsGroup, InternalTopicManager, StickyTaskAssignor, CurrentAssignmentBuilder.
package streams
