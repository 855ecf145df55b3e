// Package quorum keeps the cluster's metadata agreed on: it is the shell around
// etcd raft's RawNode, the pure controller.Core and the __cluster_metadata log.
//
// One goroutine, the quorum loop (Run), owns raft, the controller core and the
// log. Do hands it an operation; on the active controller the loop lets the core
// decide, replays the records on the core at once (the uncommitted view), writes
// them as one record batch, and answers when the batch is committed. Operations
// that wait at the same moment share one fsync. Committed batches go to the Loader
// (package loader), from which the rest of the node has its metadata, and from time to
// time into a snapshot (package snapshot). A node that is only a broker feeds those two
// from Fetch and has no Quorum.
//
// The log is a storage.Log, Kafka's files: a raft index is an offset, the raft term
// is the leader epoch. What raft appends by itself becomes a control batch (LeaderChange).
// So the files say all that raft has to know, also if Apache Kafka wrote them.
//
// The voters are what the last Voters record in the log says, committed or not. A
// leader changes one at a time. A controller that joins is sent the log as a learner
// of raft, of which only the leader knows, and gets its vote when it keeps up; one that
// has lost its vote goes on as such a learner. A
// leader that is to go hands over first. When the process of a leader is known to be gone
// (NoteGone), the others elect at once instead of after their election timeouts.
//
// What always holds:
//   - Nothing rests on unsynced bytes: a vote, a message to another voter, an
//     answer to a caller and a published Image all follow the fsync they need.
//   - A batch has the same bytes at the same offset on every voter.
//   - The Image never runs ahead of the commit index, and never goes back.
//   - A result marked atomic is one batch.
//   - No sequence of joins, leaves, stops and crashes leaves a quorum that cannot
//     elect a leader when its voters are up again.
//   - A failed read, write or fsync of the metadata log ends the loop: the node stops
//     being a controller instead of guessing what the disk has.
//
// It decides nothing about topics, brokers or configs (package controller), knows
// no wire format between nodes (Transport does) and serves no client.
//
// In Apache Kafka: KafkaRaftClient, KafkaRaftLog, FileQuorumStateStore,
// QuorumController. KIP-500, KIP-595, KIP-631, KIP-853, KIP-996.
package quorum
