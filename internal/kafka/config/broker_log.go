package config

import (
	"math"
	"time"
)

// logKeys are the configuration keys for partition logs and topic defaults.
var logKeys = []Key{
	{
		Name: "num.partitions", Type: Int, Default: int32(1), Validator: atLeast(1), Importance: Medium,
		Doc: "The default number of partitions for a new topic.",
	},
	{
		Name: "log.dir", Type: List, Default: []string{"/tmp/kafka-logs"}, Validator: listOf{},
		Doc: "The log directory to use if log.dirs is not set.",
	},
	{
		Name: "log.dirs", Type: List, Validator: listOf{allowNull: true},
		Doc: "A comma-separated list of log directories, usually one per disk. " +
			"A new partition is placed in the directory with the fewest partitions.",
	},
	{
		Name:       "cordoned.log.dirs",
		Type:       List,
		Default:    []string{},
		Validator:  listOf{allowEmpty: true, allowNull: true},
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc: "A comma-separated list of log directories that receive no new partitions, or * for all. " +
			"Their existing partitions stay. A broker whose directories are all cordoned receives no new replicas.",
	},
	{
		Name:      "log.segment.bytes",
		Type:      Int,
		Default:   int32(1073741824),
		Validator: atLeast(1048576),
		Dynamic:   ClusterWide,
		Doc:       "The size in bytes at which a log segment is rolled.",
	},
	{
		Name: "log.roll.ms", Type: Long, Dynamic: ClusterWide,
		Doc: "The age in milliseconds at which a log segment is rolled. If not set, log.roll.hours is used.",
	},
	{
		Name: "log.roll.hours", Type: Int, Default: int32(168), Validator: atLeast(1),
		Doc: "The age in hours at which a log segment is rolled. log.roll.ms takes precedence.",
	},
	{
		Name: "log.roll.jitter.ms", Type: Long, Dynamic: ClusterWide,
		Doc: "The maximum random jitter in milliseconds subtracted from the roll time, so that segments do not all " +
			"roll at once. If not set, log.roll.jitter.hours is used.",
	},
	{
		Name: "log.roll.jitter.hours", Type: Int, Default: int32(0), Validator: atLeast(0),
		Doc: "The maximum random jitter in hours subtracted from the roll time. log.roll.jitter.ms takes precedence.",
	},
	{
		Name: "log.retention.ms", Type: Long, Dynamic: ClusterWide,
		Doc: "The retention time of records in milliseconds. -1 means no limit. " +
			"If not set, log.retention.minutes is used.",
	},
	{
		Name: "log.retention.minutes", Type: Int,
		Doc: "The retention time of records in minutes. If not set, log.retention.hours is used.",
	},
	{
		Name: "log.retention.hours", Type: Int, Default: int32(168),
		Doc: "The retention time of records in hours. log.retention.ms and log.retention.minutes take precedence.",
	},
	{
		Name: "log.retention.bytes", Type: Long, Default: int64(-1), Dynamic: ClusterWide,
		Doc: "The size in bytes above which the oldest segments of a partition are deleted. -1 means no limit.",
	},
	{
		Name:       "log.retention.check.interval.ms",
		Type:       Long,
		Default:    int64(300000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The interval in milliseconds at which the broker checks for segments to delete.",
	},
	{
		Name:       "log.cleanup.policy",
		Type:       List,
		Default:    []string{"delete"},
		Validator:  listOf{allowed: []string{"compact", "delete"}, allowEmpty: true},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The default cleanup policy. delete removes old segments, and compact retains the latest record for " +
			"each key. The policies can be combined. An empty list retains all records.",
	},
	{
		Name:       "log.index.size.max.bytes",
		Type:       Int,
		Default:    int32(10485760),
		Validator:  atLeast(4),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum size in bytes of a segment's index file. " +
			"The segment is rolled when its index is full.",
	},
	{
		Name:       "log.index.interval.bytes",
		Type:       Int,
		Default:    int32(4096),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The number of bytes of records between two index entries. " +
			"A smaller value makes lookups faster and the index larger.",
	},
	{
		Name:      "log.flush.interval.messages",
		Type:      Long,
		Default:   int64(math.MaxInt64),
		Validator: atLeast(1),
		Dynamic:   ClusterWide,
		Doc: "The number of records after which a log is flushed to disk. " +
			"1 makes every record durable before it is acknowledged.",
	},
	{
		Name:      "log.segment.delete.delay.ms",
		Type:      Long,
		Default:   int64(60000),
		Validator: atLeast(0),
		Dynamic:   ClusterWide,
		Doc:       "The delay in milliseconds before the files of a deleted segment are removed from disk.",
	},
	{
		Name: "log.flush.scheduler.interval.ms", Type: Long, Default: int64(math.MaxInt64),
		Doc: "The interval in milliseconds at which the broker checks whether logs need to be flushed.",
	},
	{
		Name: "log.flush.interval.ms", Type: Long, Dynamic: ClusterWide,
		Doc: "The maximum time in milliseconds before an appended record is flushed to disk. " +
			"If not set, log.flush.scheduler.interval.ms is used.",
	},
	{
		Name: "log.flush.offset.checkpoint.interval.ms", Type: Int, Default: int32(60000), Validator: atLeast(0),
		Doc: "The interval in milliseconds at which the recovery point (the last flushed offset) of each log is " +
			"checkpointed.",
	},
	{
		Name: "log.flush.start.offset.checkpoint.interval.ms", Type: Int, Default: int32(60000), Validator: atLeast(0),
		Doc: "The interval in milliseconds at which log start offsets are checkpointed.",
	},
	{
		Name: "log.preallocate", Type: Boolean, Default: false, Importance: Medium, Dynamic: ClusterWide,
		Doc: "Whether disk space is preallocated for new segments.",
	},
	{
		Name:      "num.recovery.threads.per.data.dir",
		Type:      Int,
		Default:   int32(2),
		Validator: atLeast(1),
		Dynamic:   ClusterWide,
		Doc: "The number of threads per log directory that load and recover logs at startup and flush them at " +
			"shutdown.",
	},
	{
		Name: "auto.create.topics.enable", Type: Boolean, Default: true,
		Doc: "Whether a topic is created automatically when a client requests one that does not exist.",
	},
	{
		Name: "min.insync.replicas", Type: Int, Default: int32(1), Validator: atLeast(1), Dynamic: ClusterWide,
		Doc: "The minimum number of in-sync replicas for writes with acks=all. " +
			"With fewer in-sync replicas, these writes are rejected.",
	},
	{
		Name:       "log.message.timestamp.type",
		Type:       String,
		Default:    "CreateTime",
		Validator:  oneOf{"CreateTime", "LogAppendTime"},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The source of record timestamps: " +
			"CreateTime uses the producer's timestamp, and LogAppendTime uses the broker's clock.",
	},
	{
		Name:       "log.message.timestamp.before.max.ms",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum time in milliseconds by which a record's timestamp may be earlier than the broker's clock. " +
			"Older records are rejected.",
	},
	{
		Name:       "log.message.timestamp.after.max.ms",
		Type:       Long,
		Default:    int64(3600000),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum time in milliseconds by which a record's timestamp may be later than the broker's clock. " +
			"Later records are rejected.",
	},
	{
		Name: "create.topic.policy.class.name", Type: Class, Importance: Low,
		Doc: "The policy class that validates topic creation on the controllers.",
	},
	{
		Name: "alter.config.policy.class.name", Type: Class, Importance: Low,
		Doc: "The policy class that validates configuration changes on the controllers.",
	},
	{
		Name: "log.dir.failure.timeout.ms", Type: Long, Default: int64(30000), Validator: atLeast(1), Importance: Low,
		Doc: "The time in milliseconds after which a broker shuts down if it cannot report a failed log directory to " +
			"the controller.",
	},
	{
		Name:       "log.initial.task.delay.ms",
		Type:       Long,
		Default:    int64(30000),
		Validator:  atLeast(0),
		Importance: Low,
		Internal:   true,
		Doc:        "The delay in milliseconds between startup and the first run of the log maintenance tasks.",
	},
}

// LogSettings holds the settings for partition logs. Each field is named after its configuration key. Negative
// durations are not clamped to zero.
type LogSettings struct {
	NumPartitions                         int           // num.partitions
	LogRetentionCheckInterval             time.Duration // log.retention.check.interval.ms
	LogFlushOffsetCheckpointInterval      time.Duration // log.flush.offset.checkpoint.interval.ms
	LogFlushStartOffsetCheckpointInterval time.Duration // log.flush.start.offset.checkpoint.interval.ms
	NumRecoveryThreadsPerDataDir          int           // num.recovery.threads.per.data.dir
	AutoCreateTopicsEnable                bool          // auto.create.topics.enable
}

func logSettings(v values) LogSettings {
	return LogSettings{
		NumPartitions:                    v.int("num.partitions"),
		LogRetentionCheckInterval:        v.duration("log.retention.check.interval.ms", time.Millisecond),
		LogFlushOffsetCheckpointInterval: v.duration("log.flush.offset.checkpoint.interval.ms", time.Millisecond),
		LogFlushStartOffsetCheckpointInterval: v.duration("log.flush.start.offset.checkpoint.interval.ms",
			time.Millisecond),
		NumRecoveryThreadsPerDataDir: v.int("num.recovery.threads.per.data.dir"),
		AutoCreateTopicsEnable:       v.bool("auto.create.topics.enable"),
	}
}
