// Package fetcher decides which partitions a follower fetches from one leader, and how it handles the responses.
//
// A Fetcher is a pure state machine without locks, clocks or I/O. Follow and Unfollow select the partitions, and Next
// returns the next request. RequestSucceeded, RequestRejected and RequestLost report the outcome of that request. For
// each partition in a response, HandlePartition returns the step to apply to the log, which is to append, to truncate,
// or to look up the leader's log start offset. Package replica performs the step and reports the result with
// StepSucceeded or StepFailed.
//
// The package maintains these invariants:
//   - A request lists only the changes to the leader's fetch session (KIP-227), so an unchanged partition costs neither
//     bytes nor CPU time.
//   - A partition that fails is paused with exponential back-off. Paused and throttled partitions are removed from the
//     session, so they do not delay other partitions.
//   - A response to a request from an earlier leader epoch has no effect.
//   - After a lost request, the state of the leader's session is unknown, so the next request lists all partitions.
//
// In Apache Kafka, this logic is in AbstractFetcherThread, PartitionFetchState and FetchSessionHandler. See also
// KIP-595 for truncation on fetch.
package fetcher
