// Package membership decides how a controller becomes and stays a member of the KRaft quorum, and detects the failure
// of other nodes.
//
//   - Formation decides whether a controller without a metadata log creates a cluster or joins one.
//   - CheckNoRunningCluster keeps a controller from being formatted for a second cluster by mistake.
//   - Member keeps the controller's entry in the voter set up to date (KIP-853), and stops a controller that has
//     created a second cluster by mistake.
//   - FailureDetector starts a failover as soon as the process of another node ends.
//
// Package quorum implements the consensus itself.
//
// In Apache Kafka: the AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter requests that KafkaRaftClient sends.
package membership
