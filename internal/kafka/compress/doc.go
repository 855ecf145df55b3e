// Package compress compresses and decompresses record batch payloads with the four codecs of Kafka's wire format: gzip,
// snappy, lz4 and zstd.
//
// The formats are compatible with Apache Kafka's Java client in both directions. They are gzip members, snappy with the
// "xerial" block framing of snappy-java, LZ4 frames and zstd frames. Raw snappy blocks are also accepted, because some
// clients send them.
//
// All functions are safe for concurrent use. Encoders and decoders are pooled and run on the caller's goroutine. The
// memory used for decompression is bounded by the caller's limit, never by a size read from the input, so a
// decompression bomb fails with ErrTooLarge.
//
// Package record implements batches and records on top of this package. The counterpart in Apache Kafka is
// org.apache.kafka.common.compress (KIP-98 for the framing fixes, KIP-110 for zstd, KIP-390 for levels).
package compress
