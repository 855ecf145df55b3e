// Package partition holds the replication state of one replica of one partition. It tracks the leader and the in-sync
// replicas (ISR), and computes the high watermark.
//
// A Partition is a pure state machine without locks, clocks or I/O. The replica manager passes it metadata changes, log
// end offsets and follower fetches, and acts on the results.
//
// The package maintains these invariants:
//   - The high watermark is the smallest log end offset in the maximal ISR, which is the committed ISR plus the
//     replicas that a pending change adds. It never decreases within a leader epoch.
//   - The high watermark does not advance while the ISR is smaller than min.insync.replicas, capped at the number of
//     replicas (strict min ISR, since Kafka 4.0).
//   - At most one ISR change is in flight. A replica that is being removed still counts until the controller has
//     accepted the change.
//
// Package replica does the appending, the reading and the communication with the controller.
//
// See KIP-497 (AlterPartition), KIP-903 (stale broker epochs) and KIP-966 (strict min ISR). The corresponding classes
// in Apache Kafka are kafka.cluster.Partition, Replica and PartitionState.
package partition
