package config

import (
	"math"
)

// topicKeys are the configuration keys that can be set on a topic.
var topicKeys = []Key{
	{
		Name:       "segment.bytes",
		Type:       Int,
		Default:    int32(1073741824),
		Validator:  atLeast(1048576),
		Importance: Medium,
		Synonyms:   []string{"log.segment.bytes"},
		Doc: "The size in bytes at which a log segment is rolled. " +
			"Retention and compaction operate on whole closed segments.",
	},
	{
		Name:       "segment.ms",
		Type:       Long,
		Default:    int64(604800000),
		Validator:  atLeast(1),
		Importance: Medium,
		Synonyms:   []string{"log.roll.ms", "log.roll.hours"},
		Doc:        "The age in milliseconds at which a log segment is rolled even if it is not full.",
	},
	{
		Name:       "segment.jitter.ms",
		Type:       Long,
		Default:    int64(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.roll.jitter.ms", "log.roll.jitter.hours"},
		Doc: "The maximum random jitter in milliseconds subtracted from segment.ms, so that segments do not all roll " +
			"at once.",
	},
	{
		Name:       "segment.index.bytes",
		Type:       Int,
		Default:    int32(10485760),
		Validator:  atLeast(4),
		Importance: Medium,
		Synonyms:   []string{"log.index.size.max.bytes"},
		Doc: "The maximum size in bytes of a segment's index file. " +
			"The segment is rolled when its index is full.",
	},
	{
		Name:       "flush.messages",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(1),
		Importance: Medium,
		Synonyms:   []string{"log.flush.interval.messages"},
		Doc: "The number of records after which the log is flushed to disk. " +
			"1 makes every record durable before it is acknowledged.",
	},
	{
		Name:       "flush.ms",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.flush.interval.ms", "log.flush.scheduler.interval.ms"},
		Doc:        "The maximum time in milliseconds before an appended record is flushed to disk.",
	},
	{
		Name:       "retention.bytes",
		Type:       Long,
		Default:    int64(-1),
		Importance: Medium,
		Synonyms:   []string{"log.retention.bytes"},
		Doc: "The size in bytes above which the oldest segments of a partition are deleted if cleanup.policy " +
			"includes delete. -1 means no limit.",
	},
	{
		Name:       "retention.ms",
		Type:       Long,
		Default:    int64(604800000),
		Validator:  atLeast(-1),
		Importance: Medium,
		Synonyms:   []string{"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
		Doc: "The retention time of records in milliseconds if cleanup.policy includes delete. " +
			"-1 means no limit.",
	},
	{
		Name:       "max.message.bytes",
		Type:       Int,
		Default:    int32(1048588),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"message.max.bytes"},
		Doc:        "The maximum size in bytes of a record batch, after compression.",
	},
	{
		Name:       "max.decompressed.message.bytes",
		Type:       Int,
		Default:    int32(2147483639),
		Validator:  between{1, 2147483639},
		Importance: Medium,
		Synonyms:   []string{"max.decompressed.message.bytes"},
		Doc: "The maximum decompressed size in bytes of a record in a compressed batch. " +
			"Larger records are rejected.",
	},
	{
		Name:       "index.interval.bytes",
		Type:       Int,
		Default:    int32(4096),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.index.interval.bytes"},
		Doc: "The number of bytes of records between two index entries. " +
			"A smaller value makes lookups faster and the index larger.",
	},
	{
		Name:       "delete.retention.ms",
		Type:       Long,
		Default:    int64(86400000),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.cleaner.delete.retention.ms"},
		Doc: "The time in milliseconds for which a compacted topic retains tombstones and transaction markers. " +
			"A consumer that reads from the beginning must finish within this time to see all deletions.",
	},
	{
		Name:       "min.compaction.lag.ms",
		Type:       Long,
		Default:    int64(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.cleaner.min.compaction.lag.ms"},
		Doc:        "The minimum time in milliseconds before a record becomes eligible for compaction.",
	},
	{
		Name:       "max.compaction.lag.ms",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(1),
		Importance: Medium,
		Synonyms:   []string{"log.cleaner.max.compaction.lag.ms"},
		Doc:        "The maximum time in milliseconds for which a record may remain uncompacted.",
	},
	{
		Name:       "file.delete.delay.ms",
		Type:       Long,
		Default:    int64(60000),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.segment.delete.delay.ms"},
		Doc:        "The delay in milliseconds before the files of a deleted segment are removed from disk.",
	},
	{
		Name:       "min.cleanable.dirty.ratio",
		Type:       Double,
		Default:    0.5,
		Validator:  between{0, 1},
		Importance: Medium,
		Synonyms:   []string{"log.cleaner.min.cleanable.ratio"},
		Doc: "The minimum ratio of uncompacted bytes to total bytes, from 0 to 1, at which the log becomes eligible " +
			"for compaction.",
	},
	{
		Name:       "cleanup.policy",
		Type:       List,
		Default:    []string{"delete"},
		Validator:  listOf{allowed: []string{"compact", "delete"}, allowEmpty: true},
		Importance: Medium,
		Synonyms:   []string{"log.cleanup.policy"},
		Doc: "The cleanup policy. delete removes old segments, and compact retains the latest record for each key. " +
			"The policies can be combined. An empty list retains all records.",
	},
	{
		Name:       "unclean.leader.election.enable",
		Type:       Boolean,
		Default:    false,
		Importance: Medium,
		Synonyms:   []string{"unclean.leader.election.enable"},
		Doc: "Whether an out-of-sync replica can be elected leader when no in-sync replica is available. " +
			"This restores availability but can lose records.",
	},
	{
		Name:       "min.insync.replicas",
		Type:       Int,
		Default:    int32(1),
		Validator:  atLeast(1),
		Importance: Medium,
		Synonyms:   []string{"min.insync.replicas"},
		Doc: "The minimum number of in-sync replicas for writes with acks=all. " +
			"With fewer in-sync replicas, these writes are rejected.",
	},
	{
		Name:       "compression.type",
		Type:       String,
		Default:    "producer",
		Validator:  oneOf{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"},
		Importance: Medium,
		Synonyms:   []string{"compression.type"},
		Doc: "The compression type of the topic: producer keeps the producer's codec, uncompressed removes " +
			"compression, and a codec name recompresses batches with that codec.",
	},
	{
		Name:       "compression.gzip.level",
		Type:       Int,
		Default:    int32(-1),
		Validator:  gzipLevel{},
		Importance: Medium,
		Synonyms:   []string{"compression.gzip.level"},
		Doc: "The gzip level that the broker uses to compress batches, from 1 (fastest) to 9 (smallest). " +
			"-1 uses the codec's default.",
	},
	{
		Name:       "compression.lz4.level",
		Type:       Int,
		Default:    int32(9),
		Validator:  between{1, 17},
		Importance: Medium,
		Synonyms:   []string{"compression.lz4.level"},
		Doc:        "The lz4 level that the broker uses to compress batches, from 1 (fastest) to 17 (smallest).",
	},
	{
		Name:       "compression.zstd.level",
		Type:       Int,
		Default:    int32(3),
		Validator:  between{-131072, 22},
		Importance: Medium,
		Synonyms:   []string{"compression.zstd.level"},
		Doc: "The zstd level that the broker uses to compress batches. " +
			"Higher levels are slower and produce smaller output.",
	},
	{
		Name: "preallocate", Type: Boolean, Default: false, Importance: Medium, Synonyms: []string{"log.preallocate"},
		Doc: "Whether disk space is preallocated for new segments.",
	},
	{
		Name:       "message.timestamp.type",
		Type:       String,
		Default:    "CreateTime",
		Validator:  oneOf{"CreateTime", "LogAppendTime"},
		Importance: Medium,
		Synonyms:   []string{"log.message.timestamp.type"},
		Doc: "The source of record timestamps: " +
			"CreateTime uses the producer's timestamp, and LogAppendTime uses the broker's clock.",
	},
	{
		Name:       "message.timestamp.before.max.ms",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.message.timestamp.before.max.ms"},
		Doc: "The maximum time in milliseconds by which a record's timestamp may be earlier than the broker's clock. " +
			"Older records are rejected. Ignored with LogAppendTime.",
	},
	{
		Name:       "message.timestamp.after.max.ms",
		Type:       Long,
		Default:    int64(3600000),
		Validator:  atLeast(0),
		Importance: Medium,
		Synonyms:   []string{"log.message.timestamp.after.max.ms"},
		Doc: "The maximum time in milliseconds by which a record's timestamp may be later than the broker's clock. " +
			"Later records are rejected. Ignored with LogAppendTime.",
	},
	{
		Name:       "leader.replication.throttled.replicas",
		Type:       List,
		Default:    []string{},
		Validator:  throttledReplicas{},
		Importance: Medium,
		Doc: "The replicas whose replication is throttled on the leader side, as a comma-separated list of " +
			"partition:broker pairs, or * for all.",
	},
	{
		Name:       "follower.replication.throttled.replicas",
		Type:       List,
		Default:    []string{},
		Validator:  throttledReplicas{},
		Importance: Medium,
		Doc: "The replicas whose replication is throttled on the follower side, as a comma-separated list of " +
			"partition:broker pairs, or * for all.",
	},
	{
		Name: "remote.storage.enable", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether tiered storage is enabled for the topic, so that closed segments are copied to remote storage.",
	},
	{
		Name:       "local.retention.ms",
		Type:       Long,
		Default:    int64(-2),
		Validator:  atLeast(-2),
		Importance: Medium,
		Synonyms:   []string{"log.local.retention.ms"},
		Doc: "The time in milliseconds for which segments stay on local disk when tiered storage is enabled. " +
			"-2 uses retention.ms.",
	},
	{
		Name:       "local.retention.bytes",
		Type:       Long,
		Default:    int64(-2),
		Validator:  atLeast(-2),
		Importance: Medium,
		Synonyms:   []string{"log.local.retention.bytes"},
		Doc: "The number of bytes per partition that stay on local disk when tiered storage is enabled. " +
			"-2 uses retention.bytes.",
	},
	{
		Name: "remote.log.copy.disable", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether copying to remote storage is disabled. Existing remote data stays readable.",
	},
	{
		Name:       "remote.copy.lag.ms",
		Type:       Long,
		Default:    int64(0),
		Validator:  atLeast(-1),
		Importance: Medium,
		Synonyms:   []string{"log.remote.copy.lag.ms"},
		Doc: "The minimum age in milliseconds of a closed segment before it is copied to remote storage. " +
			"-1 delays the copy until the segment reaches the local retention limit. " +
			"A compacted topic ignores this setting.",
	},
	{
		Name:       "remote.copy.lag.bytes",
		Type:       Long,
		Default:    int64(-1),
		Validator:  atLeast(-1),
		Importance: Medium,
		Synonyms:   []string{"log.remote.copy.lag.bytes"},
		Doc: "The minimum number of newer bytes in the log before a closed segment is copied to remote storage. " +
			"-1 delays the copy until the segment reaches the local retention limit. " +
			"A compacted topic ignores this setting.",
	},
	{
		Name: "remote.log.delete.on.disable", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether remote data is deleted when remote.storage.enable is set to false.",
	},
	{
		Name: "errors.deadletterqueue.group.enable", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether share groups can use this topic as a dead-letter topic.",
	},
	{
		Name: "internal.segment.bytes", Type: Int, Importance: Medium, Internal: true,
		Doc: "Overrides segment.bytes and has no lower bound. For testing only.",
	},
}
