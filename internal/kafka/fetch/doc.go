// Package fetch reads partitions with its own Fetch requests.
//
// franz-go's consumer does not suit code that must know where a partition ends: it reports nothing about offsets
// without records, it buffers without regard to the decompressed size, and it needs a client for each reader.
//
// The package has three layers:
//
//   - [Request] is one round trip to a broker for many partitions. It does not retry. Its [Result] yields raw batches,
//     or records through a [Decoder]. Callers that schedule their own requests use this layer.
//   - [Topic] finds the leaders, retries, and reads ranges of offsets. It holds one response at a time.
//   - [Follower] keeps a copy of a topic's state up to date.
//
// No layer hides a loss of records. A log that was truncated causes a [TruncatedError], records that are removed before
// the reader reaches them cause a [DeletedError], and a deleted or recreated topic causes [ErrNoTopic] or
// [ErrRecreated]. The caller decides whether to start over.
//
// The conformance test needs a cluster, so it is in internal/integration.
//
// In Apache Kafka: Fetcher, CompletedFetch and KafkaBasedLog.
package fetch
