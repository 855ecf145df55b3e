// Package fetchsession implements incremental fetch sessions (KIP-227). A session stores the partitions that a client
// fetches, so that requests and responses need to list only the partitions that have changed.
//
// A Cache holds the sessions of one broker. Cache.Begin resolves a fetch request to the partitions to read, and
// Fetch.Finish selects the partitions to include in the response.
//
// A partition with nothing to report can be marked idle. The session then registers with the partition's Watchers, and
// fetches skip the partition until it changes. The cost of a fetch therefore depends on the number of active
// partitions, not on the size of the session.
//
// The package maintains these invariants:
//   - The session epoch increases with each request, so a lost or repeated request is detected instead of being served
//     from stale state.
//   - A partition that returned an error is included in a response again when it recovers.
//   - A change that is followed by Watchers.Changed is never missed by a fetch that calls Watch before it checks the
//     partition.
//   - Partitions that returned records move to the end of the session's order, so the response size limit does not
//     starve other partitions.
//   - The number of sessions and their sizes are bounded. If the cache is full, a new session evicts an unused or
//     smaller session, or the client fetches without a session.
//   - Requests of different sessions share no lock, unless they create, resize or close a session.
//
// Package replica reads the records and checks the leadership.
//
// The corresponding classes in Apache Kafka are FetchManager, FetchContext, FetchSession and FetchSessionCacheShard.
package fetchsession
