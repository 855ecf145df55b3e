// Package quorum replicates the cluster metadata among the controllers. It connects etcd raft's RawNode, the
// deterministic controller.Core, and the __cluster_metadata log.
//
// A single goroutine, the quorum loop (Run), owns raft, the controller core and the log. Do submits an operation to it.
// On the active controller, the loop runs the operation on the core, immediately replays the resulting records on the
// core (the uncommitted view), writes them as one record batch, and responds when the batch is committed. Concurrent
// operations share one fsync. Committed batches go to the Loader (package loader), which supplies the metadata to the
// rest of the node, and periodically into a snapshot (package snapshot). A node that is only a broker has no Quorum,
// and uses package observer instead.
//
// The loop offloads the operations and the application of committed records to another goroutine, and serves raft while
// it waits for them. No amount of controller work can therefore cause an election (see offload.go).
//
// The log is a storage.Log in Kafka's file format. A raft index is an offset plus one, and the raft term is the leader
// epoch. The empty entry that raft appends after an election is stored as a LeaderChange control batch. The files
// therefore hold all the state that raft needs, even if Apache Kafka wrote them.
//
// Differs from Kafka: controllers exchange their own Raft messages, and do not offer the APIs Vote, BeginQuorumEpoch
// and EndQuorumEpoch. No client uses these APIs.
//
// The voter set is defined by the last Voters record in the log, whether or not it is committed. The leader changes one
// voter at a time. A joining controller first receives the log as a raft learner, which only the leader knows about,
// and becomes a voter when it has caught up. A removed voter continues as such a learner. A leader transfers its
// leadership before it stops or is removed. When the leader's process is known to have exited (ReportVoterDown), the
// other voters hold an election immediately instead of waiting for their election timeouts.
// UpgradeKRaftVersion converts a static quorum, whose voters are configured, to one that stores them in the log.
//
// Invariants:
//   - Nothing depends on unsynced data. Votes, messages to other voters, responses to callers and published images all
//     follow the fsync that they need.
//   - A batch has the same bytes at the same offset on every voter.
//   - The Image is never ahead of the commit index, and its offset never decreases.
//   - A result that is marked atomic is written as one batch, or as one metadata transaction if it is too large.
//   - No sequence of joins, removals, shutdowns and crashes produces a quorum that cannot elect a leader once its
//     voters are running again.
//   - A failed read, write or fsync of the metadata log stops the loop, because the contents of the disk are then
//     unknown. The exceptions are transient errors such as a full disk, after which the write is retried.
//
// The package makes no decisions about topics, brokers or configs (see package controller). It leaves the wire format
// between nodes to the Transport, and serves no client requests.
//
// In Apache Kafka: KafkaRaftClient, KafkaRaftLog, FileQuorumStateStore, QuorumController. KIP-500, KIP-595, KIP-631,
// KIP-853, KIP-996.
package quorum
