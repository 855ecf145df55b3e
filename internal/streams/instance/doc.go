// Package instance runs a topology against a cluster. It is the shell around the tasks of package task.
//
// A Process has one state database and one Budget, which the Instances of any number of applications share. Package
// streams runs one application in it, and SQL runs one for each query. An Instance has one or more threads. Each thread
// is a member of the application's streams group (KIP-1071), and runs the tasks that the coordinator assigns to it. It
// uses only the Kafka protocol.
//
// A thread works in sessions. A session has one membership, one transactional producer and the uncommitted state of its
// tasks. Any failure that is not routine, such as being fenced or a commit with an unknown outcome, ends the session.
// The next session starts exactly as after kill -9, so there is only one path of recovery:
//
//  1. Initialize the transactional IDs, which completes or aborts the thread's last transaction.
//  2. Join the group with the same member ID. The coordinator returns the tasks without waiting for a session timeout.
//  3. Fetch each task's committed offsets. That waits for a transaction of an earlier owner that has pending offsets.
//  4. Then list the end offsets of the task's changelogs, and restore each store from its checkpoint to that end.
//
// The order of steps 3 and 4 makes the state match the offsets. After step 3, no earlier owner can commit any more,
// because the coordinator rejects its offsets. history.go explains how a task notices that a log has lost records.
//
// In Apache Kafka: KafkaStreams, StreamThread, TaskManager, StoreChangelogReader.
package instance
