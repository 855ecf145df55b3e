package config

import (
	"math"
	"time"
)

// cleanerKeys are the keys of the log cleaner (compaction).
var cleanerKeys = []Key{
	{
		Name:       "log.cleaner.threads",
		Type:       Int,
		Default:    int32(1),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The number of log cleaner threads.",
	},
	{
		Name:       "log.cleaner.io.max.bytes.per.second",
		Type:       Double,
		Default:    math.MaxFloat64,
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The maximum total rate in bytes per second at which the log cleaner threads read and write.",
	},
	{
		Name:       "log.cleaner.dedupe.buffer.size",
		Type:       Long,
		Default:    int64(134217728),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The total memory in bytes that the log cleaner threads use to deduplicate keys.",
	},
	{
		Name:       "log.cleaner.io.buffer.size",
		Type:       Int,
		Default:    int32(524288),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The total memory in bytes that the log cleaner threads use for I/O buffers.",
	},
	{
		Name: "log.cleaner.io.buffer.load.factor", Type: Double, Default: 0.9, Importance: Medium, Dynamic: ClusterWide,
		Doc: "The maximum load factor of the deduplication buffer, from 0 to 1. " +
			"A higher value compacts more keys per pass but causes more hash collisions.",
	},
	{
		Name:       "log.cleaner.backoff.ms",
		Type:       Long,
		Default:    int64(15000),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The time in milliseconds that the log cleaner sleeps when no log needs compaction.",
	},
	{
		Name:       "log.cleaner.min.cleanable.ratio",
		Type:       Double,
		Default:    0.5,
		Validator:  between{0, 1},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The minimum ratio of uncompacted bytes to total bytes, from 0 to 1, at which a log becomes eligible " +
			"for compaction.",
	},
	{
		Name: "log.cleaner.enable", Type: Boolean, Default: true, Importance: Medium,
		Doc: "Whether the log cleaner runs. If it is disabled, topics with cleanup.policy=compact grow without limit.",
	},
	{
		Name:       "log.cleaner.delete.retention.ms",
		Type:       Long,
		Default:    int64(86400000),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The time in milliseconds for which compacted topics retain tombstones and transaction markers.",
	},
	{
		Name:       "log.cleaner.min.compaction.lag.ms",
		Type:       Long,
		Default:    int64(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The minimum time in milliseconds before a record becomes eligible for compaction.",
	},
	{
		Name:       "log.cleaner.max.compaction.lag.ms",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(1),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The maximum time in milliseconds for which a record may remain uncompacted.",
	},
}

// CleanerSettings holds the log cleaner settings. Each field is named after its configuration key. Negative durations
// are not clamped to zero.
type CleanerSettings struct {
	LogCleanerThreads             int           // log.cleaner.threads
	LogCleanerDedupeBufferSize    int64         // log.cleaner.dedupe.buffer.size
	LogCleanerEnable              bool          // log.cleaner.enable
	LogCleanerIOMaxBytesPerSecond float64       // log.cleaner.io.max.bytes.per.second
	LogCleanerIOBufferSize        int           // log.cleaner.io.buffer.size
	LogCleanerIOBufferLoadFactor  float64       // log.cleaner.io.buffer.load.factor
	LogCleanerBackoff             time.Duration // log.cleaner.backoff.ms
}

func cleanerSettings(v values) CleanerSettings {
	return CleanerSettings{
		LogCleanerThreads:             v.int("log.cleaner.threads"),
		LogCleanerDedupeBufferSize:    v.int64("log.cleaner.dedupe.buffer.size"),
		LogCleanerEnable:              v.bool("log.cleaner.enable"),
		LogCleanerIOMaxBytesPerSecond: get[float64](v, "log.cleaner.io.max.bytes.per.second"),
		LogCleanerIOBufferSize:        v.int("log.cleaner.io.buffer.size"),
		LogCleanerIOBufferLoadFactor:  get[float64](v, "log.cleaner.io.buffer.load.factor"),
		LogCleanerBackoff:             v.duration("log.cleaner.backoff.ms", time.Millisecond),
	}
}
