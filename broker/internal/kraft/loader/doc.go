// Package loader maintains a node's copy of the committed cluster metadata, and notifies subscribers of changes.
//
// A Loader receives snapshots (Load) and committed batches (Commit) in log order, from Raft on a controller and from
// Fetch responses on a broker. Each call produces a new metadata.Image, which is readable immediately. Subscribers are
// notified later, on a separate goroutine. A slow subscriber therefore does not block commits, and receives the
// accumulated changes as one delta.
//
// Invariants:
//   - The offset of the Image never decreases.
//   - Each subscriber receives every change once, in order.
//
// In Apache Kafka: MetadataLoader, MetadataPublisher.
package loader
