// Package storage stores the partition logs of a node. There is one Log per partition, and one Manager for all logs in
// the node's log directories.
//
// A Log consists of an ordered list of segments (package segment), the producer state (package producerstate) and the
// leader epoch cache (package leaderepoch). AppendAsLeader validates a batch, assigns its offsets and writes it. Read
// returns a file range for sendfile. The caller (package replica) decides whether this node may append to or serve a
// partition. The log only rejects operations that carry a stale leader epoch (see Log.Lead and Log.Follow).
//
// The Manager opens and recovers the logs of each log directory, creates and deletes logs, applies retention (see
// retention.go), and writes the checkpoints and the clean-shutdown marker. If a disk fails, its whole log directory
// goes offline and the other directories stay in service (KIP-112). If the files of one log are damaged, only that log
// goes offline, and its files are not modified (see tailState).
//
// Four other operations change the files of a log:
//
//   - A log that the cluster metadata does not assign to this node is renamed to a stray directory. It is restored if
//     the metadata contains its topic ID again (see stray).
//   - Compaction replaces old segments with cleaned ones (see Log.Clean and swap.go).
//   - A repair replaces segments in which a scrub has found damage (see scrub.go and repair.go).
//   - A log moves to another log directory by building a copy that then replaces it (see Future).
//
// With tiered storage, the oldest records of a log may be missing on disk (see offload.go).
//
// Every Log maintains these invariants:
//
//	logStartOffset <= highWatermark <= logEndOffset
//	recoveryPoint <= logEndOffset, and every record below recoveryPoint is on disk
//
// # Durability
//
// An append writes only to the page cache. A sync is triggered by flush.messages, flush.ms, a segment roll or
// Log.Flush. It covers every append that was made before it began (group commit), and appends continue while it runs.
// If many logs need a sync at the same time, one sync of the whole disk serves them all. The file flush.go describes
// the protocol.
//
// All data that a power failure can lose is tracked by a vfs.Mark, which is the only record of whether that data is on
// disk:
//
//	Data                                   Mark               Recovery if the data is lost
//	records of a segment                   Segment, per file  truncate, if above the recovery point
//	aborted transactions, indexes          Segment, per file  rebuild from the records
//	producer snapshot before a segment     Segment.snapshot   replay from an older snapshot
//	entries of the partition directory     Log.dirEntries     end the log at the first missing segment
//	the directory and partition.metadata   Log.partitionDir   create again from the metadata log
//	rename of a directory for deletion     logDir.dirEntries  none: no file is removed before the sync
//
// The recovery point advances when the records and directory entries below it are durable. Records below it may be
// acknowledged (see Log.DurableEnd). Recovery trusts the checkpoint of the recovery point, which is written only when
// the leader epochs and aborted transactions are durable too. Only a truncation lowers the recovery point. The
// truncation lowers the checkpoint first, and no append is accepted until the truncation has finished, even if it must
// be retried (see truncate.go).
//
// # Errors
//
// I/O errors are classified by vfs.Classify. After a transient error (a full disk or too many open files), an append
// fails with KAFKA_STORAGE_ERROR and a sync is retried. The directory records the condition as an Exhaustion and logs
// its beginning and its end. Any other error, including every failed fsync, is permanent: pending writes are not
// acknowledged and the log directory goes offline. Deletions and truncations need no free space, and on a full disk
// deleted files are removed without the usual delay.
//
// # Concurrency
//
// The lock order is Manager.mu, then Log.mu, then the locks of the producer state, the epoch cache and the files.
// Log.mu is held while a batch is written to its file, but not while a batch is validated or synced. Reads and high
// watermark updates normally do not take it.
//
// An idle Log uses about a kilobyte of memory. It has no goroutine, no open file and no mapped index.
//
// The corresponding Kafka classes are UnifiedLog, LocalLog, LogLoader, LogManager and LogDirFailureChannel. The
// relevant KIPs are 101, 107, 112, 113, 279, 516, 858 and 966.
package storage
