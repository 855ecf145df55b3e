// Package sharepartition assigns the records of one partition to the members of a share group (KIP-932). It is the
// in-memory state machine of the partition's leader.
//
//	available --Acquire--> acquired --accept--> acknowledged
//	    ^                   |    |
//	    +--release, expiry--+    +--reject, last delivery--> (archiving -->) archived
//
// A Partition stores the in-flight records, from the start offset to the end offset, as runs of records with the same
// state. The cost of an operation depends on the number of runs, not on the number of records.
//
// Changes are never rolled back. A change takes effect immediately and increments the Version. The caller writes the
// Unsaved state to the share coordinator, calls MarkSaved, and only then responds to the acknowledging members. The
// in-flight window therefore advances while the write is being replicated, and one write carries the acknowledgements
// of many members.
//
// Invariants:
//
//   - At most one member holds a record.
//   - A complete record is never acquired, and all records below the start offset are complete.
//   - A record is not redelivered or sent to the dead-letter queue until the outcome of its last delivery is saved.
//   - A record is not redelivered before its back-off has ended. Until then it is available but has a deadline, and
//     later records flow past it (backoff.go, ADR 27).
//
// Acquisitions are not saved, so the next leader redelivers acquired records with the same delivery count.
//
// In Apache Kafka: SharePartition, InFlightBatch, InFlightState.
package sharepartition
