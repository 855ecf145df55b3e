// Package txn is a broker's part in transactions: the shell around the decisions of
// package txn, and what the leader of a partition does for them.
//
// As a coordinator, Service runs the shards of __transaction_state (service.go) and delivers the
// markers of what they have decided (delivery.go). As a leader it asks the coordinator before it
// takes a transaction's first batch (verify.go), writes markers (markers.go), and ends
// transactions that no coordinator knows of (hanging.go). What is for another broker goes there
// in batches (courier.go); what is for this one is a call.
//
// What always holds: markers are sent until they are committed, their partition is deleted, or the
// shard is given up; a request that meets a transaction that is ending waits for it, for a bounded time;
// a leader ends a transaction by itself only when the coordinators of all partitions have said
// that none of them will.
//
// There is a goroutine for each transaction whose markers are on their way, and for each
// connection whose Produce is being verified. Requests are not authorised here.
//
// In Apache Kafka: TransactionCoordinator, TransactionMarkerChannelManager, AddPartitionsToTxnManager.
package txn
