// Package share is a broker's part in delivering records to share groups (KIP-932): the shell
// around packages sharepartition and sharestate. Who is a member is the group coordinator's matter.
//
// As a leader, Service keeps the members' sessions (session.go), and a share partition for what they
// read (partition.go, load.go), from which requests acquire (fetch.go) and to which they acknowledge
// (acknowledge.go). What a group gives up goes to its dead-letter queue (dead_letters.go). The
// Persister takes requests about stored state to the broker whose Coordinator has it: in batches,
// or by a call if that is this one.
//
// What always holds: an acknowledgement succeeds only when it is committed in __share_group_state;
// nothing is delivered before the start offset is committed; a session gets nothing from a share
// partition before the coordinator has confirmed its state, which an operator may have reset; a
// write is repeated until it is committed or fenced.
//
// There is a goroutine for each share partition in use, and a second while it has dead letters. A
// ShareFetch waits on that of its connection. Requests are not authorised here.
//
// In Apache Kafka: SharePartitionManager, ShareSessionCache, DelayedShareFetch, DefaultStatePersister,
// ShareCoordinatorService, ShareGroupDLQStateManager.
package share
