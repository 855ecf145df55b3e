// Package txn implements the broker's side of transactions. It adds I/O and concurrency to the state machine in package
// txnstate, and it implements the duties of partition leaders.
//
// As a coordinator, Service runs the shards of __transaction_state (service.go) and delivers commit and abort markers
// (delivery.go). As a partition leader, it verifies a transaction with the coordinator before accepting the first batch
// (verify.go), writes markers (markers.go), and ends hanging transactions (hanging.go). Requests to other brokers are
// batched (sender.go). Requests to this broker are direct calls. A backup can delay commits (hold.go).
//
// Invariants:
//
//   - Markers are resent until they are committed, their partition is deleted, or the shard is unloaded.
//   - A request that arrives while the previous transaction is ending waits for it for a bounded time.
//   - A leader ends a hanging transaction only after every coordinator has confirmed that it will not send a marker.
//
// The package runs one goroutine for each transaction with markers in flight, and one for each connection whose Produce
// request is being verified. It does not authorize requests.
//
// In Apache Kafka: TransactionCoordinator, TransactionMarkerChannelManager, AddPartitionsToTxnManager.
package txn
