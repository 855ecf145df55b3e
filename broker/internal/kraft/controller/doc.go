// Package controller computes all changes to the cluster metadata: topics, partitions and their leaders, brokers,
// configs, features and producer IDs.
//
// Core is a deterministic state machine without goroutines, locks, clocks or I/O. An operation reads the metadata and
// returns a Result, which holds the records that implement the request and the response to send once they are
// committed. The operation does not change the metadata itself. The caller appends the records to the log and
// immediately replays them on the Core, so that the next operation sees them. After losing the leadership, the caller
// reloads the committed Image, which discards the uncommitted records. Operations directly change only soft state that
// is never replicated, such as the time of each broker's last heartbeat and the progress that it reported.
//
// An index of each broker's replicas (see partitionIndex) keeps heartbeats, failovers and periodic work from reading
// all partitions.
//
// Invariants:
//   - Replaying records on a Core yields the same metadata as replaying them on a metadata.Delta.
//   - A broker that is fenced or in controlled shutdown leads no partition.
//   - A partition's leader is in its ISR. While the partition recovers from an unclean election, the leader is the only
//     member.
//
// The package does not replicate records (see package quorum), serve clients (see package api) or check ACLs.
//
// In Apache Kafka: QuorumController with its ReplicationControlManager, ClusterControlManager,
// ConfigurationControlManager, FeatureControlManager, ProducerIdControlManager, PartitionChangeBuilder and
// StripedReplicaPlacer. KIP-455, KIP-460, KIP-584, KIP-631, KIP-841, KIP-903, KIP-966.
package controller
