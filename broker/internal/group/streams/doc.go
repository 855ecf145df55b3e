// Package streams is the protocol of streams groups (KIP-1071): the members of a Kafka Streams
// application send their Topology, and the coordinator deals out its tasks.
//
// A task is one partition of all inputs of a subtopology. A layout says how many there are, which
// internal topics they need, or why they cannot run. The assignor gives each task to one member
// as active, and those with state to members of other processes as standby; a task that is to move may
// first be a warm-up where it goes. Each member then reaches its target in steps: it gives up what it
// must, and gets what others have given up.
//
// What always holds: no task is active on two members, and no two members of one process, who
// share its directory, have the same task in whatever role. In a stable group every task is active.
//
// As in Kafka 4.4, a group's topology cannot change, and sources are no patterns.
//
// In Apache Kafka: StreamsGroup, InternalTopicManager, StickyTaskAssignor, CurrentAssignmentBuilder.
package streams
