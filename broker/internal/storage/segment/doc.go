// Package segment implements one segment of a partition's log in Apache Kafka's file formats. The records are stored in
// a .log file, and the indexes in .index, .timeindex and .txnindex files.
//
//	.index      relative offset int32 | position int32     one entry per index.interval.bytes
//	.timeindex  timestamp int64 | relative offset int32    the largest timestamp up to that offset
//
// Both indexes are sorted and big-endian, and their offsets are relative to the base offset in the file name. An .index
// entry holds the last offset of the batch at its position.
//
// A Segment has one writer at a time, which holds the log's lock, and any number of lock-free readers. Readers see the
// size and next offset that the writer last published. The data below that size is immutable until a truncation.
//
// Files are opened on demand through Handles, which limits the number of open files and closes idle ones. No file is
// memory-mapped. Index entries are buffered and written 4 KiB at a time, and also at a roll and a close. Entries that a
// crash loses are rebuilt by recovery.
//
// A Segment maintains these invariants:
//
//   - The size and the next offset only grow, except in a truncation.
//   - Every index entry points to a batch below the published size.
//   - After Seal, the files are complete and have no preallocated space.
//
// Leader epochs, producers and the order of segments are handled by package storage. The corresponding Kafka classes
// are LogSegment, FileRecords, OffsetIndex, TimeIndex, LazyIndex and LogFileUtils.
package segment
