// Package storage is the logs of a node: one Log per partition, and the
// Manager of all of them over the node's log directories.
//
// A Log is an ordered list of segments (package segment), the state of its
// producers (producerstate) and its leader epochs (leaderepoch). AppendAsLeader
// validates a batch, gives it its offset and writes it; Read gives a range of a
// file for sendfile. Whether this node may append or serve a partition is the
// caller's business (package replica); what comes too late, for a leader that has
// been followed by another one, the log turns away (Lead, Follow).
//
// The Manager opens and recovers the logs of each log directory, creates and
// deletes them, deletes old segments (see retention.go), writes the checkpoints, and leaves the
// marker of a clean shutdown. A log directory whose disk fails goes offline as
// a whole, and the others live on (KIP-112). A log whose files are damaged goes
// offline alone, and stays as it is: see ending.
//
// A log that the metadata does not know here is set aside, and comes back when the metadata
// knows the topic's id again: see stray.
//
// A compacted log has its old segments replaced by cleaned ones: see Log.Clean and swap.go.
//
// A log moves to another log directory as a copy that takes its place: see Future.
//
// What always holds of a Log:
//
//	logStartOffset <= highWatermark <= logEndOffset
//	recoveryPoint <= logEndOffset; every record below it is on disk
//
// Durability: appends reach the page cache only. A sync is asked for by
// flush.messages, flush.ms, a roll or Flush; it serves every append made before
// it began (group commit), and appends go on while it runs. Many logs that ask at the same
// time are served by one sync of the disk. Whatever a power failure may take has a vfs.Mark,
// and there is nothing else that says what is on disk:
//
//	what                                   its mark             if it is lost
//	a segment's records                    Segment, per file    cut off, if above the recovery point
//	aborted transactions, indexes          Segment, per file    found again in the records
//	the producers' state before a segment  Segment.snapshot     an older one and more records are read
//	names in the partition's directory        Log.names            the log ends where the next one is missing
//	the directory and partition.metadata      Log.folder           the metadata log knows the partition
//	the directory's name for deletion         logDir.names         its files are not removed before
//
// The recovery point moves up when the records and names are durable up to there: what it has
// passed may be acknowledged (DurableEnd). A start trusts its checkpoint, which follows when
// leader epochs and aborted transactions are there, too. It moves down only by a truncation,
// which lowers its checkpoint first and is finished, whatever fails, before anything is
// appended (see truncate.go).
//
// Errors are what vfs.Classify says. One that heals, a full disk or a lack of descriptors,
// refuses an append with KAFKA_STORAGE_ERROR and has a sync tried again; any other, and each
// failed sync, is final: nothing that waits for it is acknowledged and the directory goes
// offline. What heals is a Shortage of the directory, of which the log tells the beginning and
// the end. Deletions and truncations need no space, and on a full disk the files of what was
// deleted go at once.
//
// Locks: Manager.mu, then Log.mu, then what is below (producers, epochs, files).
// Log.mu is held while a batch is written to its file, never while one is validated
// or synced, and not at all by readers, nor when the high watermark moves.
//
// An idle Log is a struct of about a kilobyte: no goroutine, no open file, no
// mapped index.
//
// Kafka's classes: UnifiedLog, LocalLog, LogLoader, LogManager; LogDirFailureChannel.
// KIPs: 101, 107, 112, 113, 279, 516, 858, 966.
package storage
