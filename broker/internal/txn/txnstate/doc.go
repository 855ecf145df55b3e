// Package txnstate has the decisions of the transaction coordinator: which producer owns a
// transactional id, which partitions its transaction has, and how that ends.
//
// An id lives in the partition of __transaction_state that it hashes to. A Shard is the pure state
// machine of one such partition, which a coordinator.Runtime loads and runs; each Record holds the
// whole Transaction of one id. The traces in testdata are the specification.
//
//	InitProducerId      AddPartitions        EndTxn                   markers written
//	──────────► Empty ──────────► Ongoing ──────────► PrepareCommit ──────────► CompleteCommit
//	                                 └──────────────► PrepareAbort ───────────► CompleteAbort
//	                             EndTxn, time-out, InitProducerId
//
// From the two complete states it goes on as from Empty.
//
// What always holds: markers are asked for only when the decision is committed, and again by
// whoever loads it, until all are written; nothing else happens to an id meanwhile; an open
// transaction has a timer; an abort that its producer has not asked for raises the producer
// epoch; the largest epoch is for markers, and given to nobody.
//
// Package transactions waits, delivers the markers, and is the side of the partitions' leaders.
//
// KIPs: 98, 360 (recovery), 664 (listing), 890 (transaction version 2), 994 and 1152 (filters).
//
// In Apache Kafka: TransactionCoordinator, TransactionStateManager, TransactionMetadata, TransactionLog.
package txnstate
