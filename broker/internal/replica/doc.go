// Package replica hosts the partition replicas of this node. It combines each partition's replication state (package
// partition) with its log (package storage), applies metadata changes, and delays Produce and Fetch requests until they
// can complete.
//
// A Manager holds a Replica for every partition that is assigned to this node. A Replica appends and reads records.
// When its high watermark advances, it wakes the operations that wait for it, which are acks=all produces, long-polling
// fetches and the coordinators' listeners.
//
// For partitions that other nodes lead, a replicaFetcher per leader fetches the records as package fetcher directs. The
// log rejects late responses from a previous leader by their leader epoch, so a leader change does not need to wait for
// the fetchers.
//
// Lagging replicas that their topic lists as throttled are subject to a replication quota, on both the leader and the
// follower. A replica that moves to another log directory gets a new log (see move).
//
// # Invariants
//
// The package maintains these invariants:
//   - A record is acknowledged with acks=all only after the high watermark has passed it.
//   - If flush.messages requires syncs, the high watermark, acknowledgements and the offsets that followers report
//     never exceed the log's durable end offset.
//   - Every replica that may be in the ISR counts for the high watermark. This includes a proposed member until the
//     controller has definitely rejected it.
//   - A replica's lock is held only for in-memory work, so a slow batch, fetch or disk delays only the requests that
//     depend on it.
//
// An append first gets the leader epoch from the partition state, and then validates and writes the batch without
// holding Replica.mu. If the leader changes in the meantime, the log rejects the batch by its epoch.
//
// # Wake-ups
//
// A waiting operation checks its condition again whenever it is woken. The goroutine that makes a change wakes the
// affected operations afterwards:
//
//	change              operations woken
//	append              follower fetches, and the next row if the high watermark advances
//	high watermark      acks=all produces, fetches, coordinator listeners
//	sync or disk error  produces, and also fetches after a disk error
//	log start offset    fetches
//	leader or ISR       all operations
//	follower fetch      DeleteRecords
//
// The comment on Fetch describes how fetches wait, with and without a session.
//
// Periodic work visits only the replicas that have changed (see periodicCheck).
//
// # Locking
//
// Manager.mu or Replica.writeMu is acquired before Replica.mu. replicaFetcher.mu is held only for in-memory work, and
// none of the other locks is acquired under it. No lock is held while a purgatory or a listener is called.
//
// Requests for different partitions write no shared memory (see docs/internals/many-cores.md). Readers of Manager.mu
// lock only the part of their CPU, and each replica has its own counters and its own lists of waiting operations.
//
// The corresponding classes in Apache Kafka are kafka.server.ReplicaManager, the I/O half of kafka.cluster.Partition,
// DelayedProduce, DelayedFetch, DelayedDeleteRecords, ReplicaFetcherManager, ReplicaFetcherThread and
// ReplicaAlterLogDirsThread.
package replica
