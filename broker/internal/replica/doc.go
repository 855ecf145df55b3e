// Package replica hosts this node's replicas: it joins each partition's state
// (package partition) with its log (package storage), follows the metadata, and
// lets produces and fetches wait.
//
// A Manager holds a Replica for every partition assigned to this node. A
// Replica appends and reads; when its high watermark moves, it wakes whoever
// waits for that in the purgatories: acks=all produces, long-polling fetches,
// DeleteRecords, and the coordinators' listeners.
//
// What other nodes lead, a replicaFetcher for each leader fetches from there, as package
// fetcher decides. Whatever comes late, from a leader that has been followed by another
// one, the log turns away by its epoch, so that fetchers need not be waited for.
//
// Replicas that are behind, and that their topic names, wait for a throttle, at the leader and at
// the follower. A replica that moves to another log directory gets another log: see move.
//
// What always holds:
//   - a record is acknowledged with acks=all only when the high watermark has
//     passed it;
//   - neither the high watermark nor an acknowledgement goes beyond the end that the
//     log gives as durable, where flush.messages asks for syncs, and followers report no more;
//   - a replica that may be in the ISR counts: also one that was proposed, until the
//     controller has surely refused it;
//   - one batch, fetch or slow disk makes only those wait who need what it has: a
//     replica's lock is held for work in memory alone.
//
// An append first asks the partition for its leader epoch, then validates and writes
// without a replica's lock. Should the leader change meanwhile, the log turns it away
// by that epoch.
//
// Who waits looks again whenever something may have changed for it, and whoever brings
// a change about wakes it afterwards:
//
//	append            followers' fetches; all below, if the high watermark moves
//	high watermark    produces with acks=all, fetches, coordinators
//	sync, or failure  produces; fetches, if the disk has failed
//	leader or ISR     everybody
//	follower's fetch  DeleteRecords
//
// A fetch that has a session waits for the session: there partitions in which nothing happens
// rest, and are looked at again when Replica.wakeFetches tells of a change. Those of followers
// rest only in the ISR, since each fetch is an occasion to let one in.
//
// A follower's fetch that has a session is also answered when there is a new high watermark
// or log start offset to tell.
//
// Lock order: Manager.mu or Replica.writing, then Replica.mu; replicaFetcher.mu is held only for work in
// memory, and no lock of the others is taken under it. No lock is held when a purgatory or a
// listener is called.
//
// In Apache Kafka: kafka.server.ReplicaManager, the I/O half of
// kafka.cluster.Partition, DelayedProduce, DelayedFetch, DelayedDeleteRecords,
// ReplicaFetcherManager, ReplicaFetcherThread, ReplicaAlterLogDirsThread.
package replica
