// Package cleaner runs compaction on a node: it finds the logs that are due, the dirtiest first,
// and has up to log.cleaner.threads of them cleaned at a time (storage.Log.Clean), within
// log.cleaner.dedupe.buffer.size and log.cleaner.io.max.bytes.per.second. What stays of a log is
// decided in package compaction.
//
// Each replica is cleaned by its own node, and none while it moves between log directories. A
// cleaning takes memory by the size of its log's dirty part and gives it back to the system; an
// idle Cleaner is one goroutine and a timer. A log that cannot be cleaned holds up no other.
//
// Kafka's classes: LogCleaner, LogCleanerManager, Throttler.
package cleaner
