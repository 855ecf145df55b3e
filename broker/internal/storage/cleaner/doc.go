// Package cleaner schedules log compaction on a node. It finds the logs that need cleaning, dirtiest first, and calls
// storage.Log.Clean for up to log.cleaner.threads logs at a time, within the limits of log.cleaner.dedupe.buffer.size
// and log.cleaner.io.max.bytes.per.second. Package compaction decides which records are retained.
//
// Each node cleans its own replicas, except those that are being moved between log directories. A cleaning allocates
// memory in proportion to the dirty part of its log and then returns it to the operating system. An idle Cleaner uses
// one goroutine and one timer. A log that cannot be cleaned does not block other logs.
//
// The corresponding Kafka classes are LogCleaner, LogCleanerManager and Throttler.
package cleaner
