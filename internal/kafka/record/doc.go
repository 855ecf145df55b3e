// Package record implements the record batch format of the log and of the Produce and Fetch APIs. It reads batches
// without copying, builds them, and validates the batches that clients send.
//
// A [Batch] is a view of a byte slice. Its accessors read the header in place, and its setters modify it in place. The
// checksum does not cover the base offset or the leader epoch, so a leader can set them in the client's bytes and write
// those bytes to the log.
//
// Invariants:
//
//   - No input makes a function panic, read out of bounds, or allocate a size that was read from the input.
//   - A Batch returned by Read has a complete header and the length stated in that header. Accessors must not be called
//     on a shorter slice.
//   - Validation reads only the header and the record framing. It does not allocate for an uncompressed batch that is
//     stored unchanged.
//
// Only magic 2 is fully supported. [Peek] recognizes message sets with magic 0 and 1, so that old segments can be
// scanned and served unchanged. Produce requests with those formats are rejected, as in Kafka since 4.0 (KIP-724).
//
// The counterparts in Apache Kafka are DefaultRecordBatch, DefaultRecord, MemoryRecordsBuilder, ControlRecordUtils,
// EndTransactionMarker and LogValidator. The relevant KIPs are 98 (format), 82 (headers), 360 and 534 (delete horizon),
// 467 (record errors), and 595, 630 and 853 (control records of the metadata log).
package record
