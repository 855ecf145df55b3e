// Package fetcher decides what a follower fetches from one leader, and what it does with
// the answers.
//
// A Fetcher is a pure state machine without lock, clock, file or socket. Follow and
// Unfollow say which partitions it fetches, Next gives the next request, Answered and Lost
// take in what became of it, and Answer says for each partition that the leader names what
// is to be done with its log: append, truncate, or find out where the leader's begins. The
// shell does so, in package replica, and reports with Advanced or Failed.
//
// What always holds:
//   - a request names only what the leader's session does not know yet (KIP-227): a
//     partition in which nothing happens costs nothing, neither bytes nor work;
//   - a partition that fails pauses, longer each time, and is out of the session
//     meanwhile, so that it holds up no other; so is one that is throttled;
//   - an answer that was asked for under a leader epoch which is over changes nothing;
//   - after a lost request the leader's session counts as unknown: all is named again.
//
// In Apache Kafka: the decisions of AbstractFetcherThread, PartitionFetchState,
// FetchSessionHandler. KIPs: 227, 595 (truncation on fetch).
package fetcher
