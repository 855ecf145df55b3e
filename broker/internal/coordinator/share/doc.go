// Package share delivers records to share groups (KIP-932). It adds I/O and concurrency to the state machines in
// packages sharepartition and sharestate. Group membership is handled by the group coordinator.
//
// As a partition leader, Service keeps the members' share sessions (session.go) and a share partition for each
// partition that a group reads (partition.go, load.go). Requests acquire records from share partitions (fetch.go) and
// acknowledge them (acknowledge.go). A fetch skips expired records (expiry.go). Records that a group rejects or fails
// to process go to its dead-letter queue (dead_letters.go). The Persister routes share state requests to the
// responsible Coordinator, in batches if it is remote and by a direct call if it is local.
//
// Invariants:
//
//   - An acknowledgement succeeds only after it is committed in __share_group_state.
//   - No record is delivered before the start offset is committed.
//   - A session receives no records from a share partition until the coordinator has confirmed the partition's state,
//     which an operator may have reset.
//   - A state write is retried until it is committed or fenced.
//
// The package runs one goroutine for each share partition in use, and a second one while that partition has dead
// letters to write. A ShareFetch request waits on its connection's goroutine. The package does not authorize requests.
//
// In Apache Kafka: SharePartitionManager, ShareSessionCache, DelayedShareFetch, DefaultStatePersister,
// ShareCoordinatorService, ShareGroupDLQStateManager.
package share
