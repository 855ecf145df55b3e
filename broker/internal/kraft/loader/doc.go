// Package loader keeps a node's copy of the cluster's committed metadata, and tells
// the parts of the node what has changed.
//
// A Loader is fed in the order of the log: with snapshots (Load) and committed batches
// (Commit), by raft on a controller, by Fetch on a broker. Each becomes a new
// metadata.Image, which everybody can read at once. The subscribers hear of it later, on
// a goroutine of their own: whoever is slow holds up nobody, and finds several changes
// together when it is done with the last.
//
// What always holds:
//   - The Image never goes back.
//   - A subscriber is told of every change once, in order.
//
// In Apache Kafka: MetadataLoader, MetadataPublisher.
package loader
