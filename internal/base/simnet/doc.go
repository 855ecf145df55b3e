// Package simnet is an in-memory network for tests. It has named hosts, and listeners and connections that behave like
// TCP without using sockets.
//
// A [Network] contains Hosts, and a [Host] dials and listens. A [Conn] carries bytes through two bounded streams, one
// per direction. After Close, the peer reads the remaining data and then io.EOF. After Reset, or a Close with unread
// data, the peer gets ECONNRESET.
//
// SetLatency delays delivery. Cut partitions two hosts until Reconnect is called. During a partition, sent data is held
// without any error, as it is while TCP retransmits. SetLink delays or cuts a single direction.
//
// Invariants:
//
//   - Bytes are delivered in order and at most once.
//   - Buffers are bounded, and a full buffer blocks the writer.
//   - The package starts no long-lived goroutines.
//   - Blocked calls are durably blocked as defined by testing/synctest, so brokers and clients on a network that was
//     created in a bubble run in virtual time.
//
// The package is deterministic. It does not simulate packets, congestion or timeouts of half-closed connections.
package simnet
