// Package txnstate is the state machine of the transaction coordinator. It tracks which producer owns a transactional
// ID, which partitions are in its transaction, and whether the transaction commits or aborts.
//
// Each transactional ID hashes to one partition of __transaction_state. A Shard is the deterministic state machine of
// one such partition, and a coordinator.Runtime loads and runs it. Each Record holds the complete Transaction of one
// ID. The traces in testdata are the specification.
//
//	InitProducerId    AddPartitions       EndTxn                markers written
//	──────────► Empty ──────────► Ongoing ──────────► PrepareCommit ──────────► CompleteCommit
//	                                 └──────────────► PrepareAbort ───────────► CompleteAbort
//	                             EndTxn, timeout, InitProducerId
//
// CompleteCommit and CompleteAbort have the same transitions as Empty.
//
// Invariants:
//
//   - Markers are sent only after the prepare record is committed. Every coordinator that loads the record sends them
//     again, until all are written. The ID does not change state in the meantime.
//   - Every open transaction has a timer, unless its producer uses two-phase commit. Then only EndTxn ends it, or an
//     InitProducerId request that does not ask to keep it.
//   - A kept transaction accepts no further partitions, and its markers carry the producer ID of its records.
//   - An abort that the producer did not request bumps the producer epoch.
//   - The largest epoch is reserved for markers and is never assigned to a producer.
//
// Package txn does the waiting, delivers the markers, and implements the partition leader's side.
//
// KIPs: 98, 360 (recovery), 664 (listing), 890 (transaction version 2), 939 (two-phase commit), 994 and 1152
// (filters).
//
// In Apache Kafka: TransactionCoordinator, TransactionStateManager, TransactionMetadata, TransactionLog.
package txnstate
