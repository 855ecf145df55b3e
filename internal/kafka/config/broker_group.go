package config

import (
	"math"
	"strings"
	"time"
)

// groupCoordinatorKeys are the keys of the group coordinator.
var groupCoordinatorKeys = []Key{
	{
		Name:       "group.coordinator.rebalance.protocols",
		Type:       List,
		Default:    []string{"classic", "consumer", "streams"},
		Validator:  listOf{allowed: []string{"consumer", "classic", "share", "streams"}},
		Importance: Medium,
		Doc: "The rebalance protocols that the broker supports. Deprecated: " +
			"the cluster's feature versions control this instead.",
	},
	{
		Name: "group.coordinator.threads", Type: Int, Default: int32(4), Validator: atLeast(1),
		Doc: "The number of threads over which the group coordinator distributes its partitions.",
	},
	{
		Name: "group.coordinator.background.threads", Type: Int, Default: int32(2), Validator: atLeast(1),
		Doc: "The number of background threads that the group coordinator uses to resolve regular expression " +
			"subscriptions.",
	},
	{
		Name:       "group.coordinator.append.linger.ms",
		Type:       Int,
		Default:    int32(-1),
		Validator:  atLeast(-1),
		Importance: Medium,
		Doc: "The time in milliseconds for which the group coordinator batches records before writing them. " +
			"0 writes immediately, and -1 adapts the time to the load.",
	},
	{
		Name: "offsets.commit.timeout.ms", Type: Int, Default: int32(5000), Validator: atLeast(1),
		Doc: "The maximum time in milliseconds that an offset commit waits for replication before it fails.",
	},
	{
		Name: "offsets.load.buffer.size", Type: Int, Default: int32(5242880), Validator: atLeast(1),
		Doc: "The size in bytes of the buffer for reading __consumer_offsets when a coordinator loads a partition.",
	},
	{
		Name: "offsets.topic.replication.factor", Type: Short, Default: int16(3), Validator: atLeast(1),
		Doc: "The replication factor of __consumer_offsets. " +
			"With fewer brokers, the topic starts with one replica per broker and gains replicas as brokers join.",
	},
	{
		Name: "offsets.topic.num.partitions", Type: Int, Default: int32(50), Validator: atLeast(1),
		Doc: "The number of partitions of __consumer_offsets. Do not change it after the topic has been created.",
	},
	{
		Name: "offsets.topic.segment.bytes", Type: Int, Default: int32(104857600), Validator: atLeast(1),
		Doc: "The segment size in bytes of __consumer_offsets. Smaller segments make coordinator loading faster.",
	},
	{
		Name: "offsets.topic.compression.codec", Type: Int, Default: int32(0),
		Doc: "The ID of the compression codec for __consumer_offsets: " +
			"0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd).",
	},
	{
		Name:       "group.coordinator.cached.buffer.max.bytes",
		Type:       Int,
		Default:    int32(1048588),
		Validator:  atLeast(524288),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The maximum size in bytes of a write buffer that the group coordinator keeps for reuse.",
	},
	{
		Name: "offset.metadata.max.bytes", Type: Int, Default: int32(4096),
		Doc: "The maximum size in bytes of the metadata that a consumer can attach to a committed offset.",
	},
	{
		Name: "offsets.retention.minutes", Type: Int, Default: int32(10080), Validator: atLeast(1),
		Doc: "The time in minutes for which committed offsets are retained after a group becomes empty. " +
			"For consumers with manual assignment, the time starts at the commit.",
	},
	{
		Name: "offsets.retention.check.interval.ms", Type: Long, Default: int64(600000), Validator: atLeast(1),
		Doc: "The interval in milliseconds at which the coordinator checks for expired offsets.",
	},
	{
		Name: "group.min.session.timeout.ms", Type: Int, Default: int32(6000), Importance: Medium,
		Doc: "The minimum session timeout in milliseconds that a member of a classic group can request.",
	},
	{
		Name: "group.max.session.timeout.ms", Type: Int, Default: int32(1800000), Importance: Medium,
		Doc: "The maximum session timeout in milliseconds that a member of a classic group can request.",
	},
	{
		Name: "group.initial.rebalance.delay.ms", Type: Int, Default: int32(3000), Importance: Medium,
		Doc: "The time in milliseconds that an empty classic group waits for more members before its first rebalance.",
	},
	{
		Name: "group.max.size", Type: Int, Default: int32(math.MaxInt32), Validator: atLeast(1), Importance: Medium,
		Doc: "The maximum number of members in a classic group.",
	},
	{
		Name:       "group.consumer.session.timeout.ms",
		Type:       Int,
		Default:    int32(45000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc: "The time in milliseconds without a heartbeat after which a member is removed from a " +
			"consumer group.",
	},
	{
		Name:       "group.consumer.min.session.timeout.ms",
		Type:       Int,
		Default:    int32(45000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for consumer.session.timeout.ms.",
	},
	{
		Name:       "group.consumer.max.session.timeout.ms",
		Type:       Int,
		Default:    int32(60000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for consumer.session.timeout.ms.",
	},
	{
		Name:       "group.consumer.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(5000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The interval in milliseconds at which members of consumer groups send heartbeats.",
	},
	{
		Name:       "group.consumer.min.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(5000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for consumer.heartbeat.interval.ms.",
	},
	{
		Name:       "group.consumer.max.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for consumer.heartbeat.interval.ms.",
	},
	{
		Name:       "group.consumer.max.size",
		Type:       Int,
		Default:    int32(math.MaxInt32),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum number of members in a consumer group.",
	},
	{
		Name:       "group.consumer.assignors",
		Type:       List,
		Default:    []string{"uniform", "range"},
		Validator:  listOf{},
		Importance: Medium,
		Doc: "The server-side assignors available to consumer groups. The first one is the default. " +
			"uniform distributes partitions evenly, and range assigns partitions with the same number to the same " +
			"member.",
	},
	{
		Name:       "group.consumer.migration.policy",
		Type:       String,
		Default:    "bidirectional",
		Validator:  oneOfFold{"DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"},
		Importance: Medium,
		Doc: "The directions in which a running group can migrate between the classic and consumer protocols: " +
			"disabled, upgrade, downgrade or bidirectional.",
	},
	{
		Name:       "group.consumer.assignment.interval.ms",
		Type:       Int,
		Default:    int32(1000),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The minimum time in milliseconds between two assignment computations for a consumer group. " +
			"Changes within the interval are batched.",
	},
	{
		Name:       "group.consumer.min.assignment.interval.ms",
		Type:       Int,
		Default:    int32(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for consumer.assignment.interval.ms.",
	},
	{
		Name:       "group.consumer.max.assignment.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for consumer.assignment.interval.ms.",
	},
	{
		Name:       "group.consumer.assignor.offload.enable",
		Type:       Boolean,
		Default:    true,
		Importance: Medium,
		Dynamic:    ClusterWide,
		Internal:   true,
		Doc:        "Whether assignments for consumer groups are computed on background threads.",
	},
	{
		Name:       "group.consumer.regex.refresh.interval.ms",
		Type:       Int,
		Default:    int32(600000),
		Validator:  atLeast(10000),
		Importance: Medium,
		Internal:   true,
		Doc:        "The interval in milliseconds at which regular expression subscriptions are re-evaluated.",
	},
	{
		Name:       "group.share.session.timeout.ms",
		Type:       Int,
		Default:    int32(45000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The time in milliseconds without a heartbeat after which a member is removed from a share group.",
	},
	{
		Name:       "group.share.min.session.timeout.ms",
		Type:       Int,
		Default:    int32(45000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for share.session.timeout.ms.",
	},
	{
		Name:       "group.share.max.session.timeout.ms",
		Type:       Int,
		Default:    int32(60000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for share.session.timeout.ms.",
	},
	{
		Name:       "group.share.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(5000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The interval in milliseconds at which members of share groups send heartbeats.",
	},
	{
		Name:       "group.share.min.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(5000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for share.heartbeat.interval.ms.",
	},
	{
		Name:       "group.share.max.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for share.heartbeat.interval.ms.",
	},
	{
		Name: "group.share.max.size", Type: Int, Default: int32(200), Validator: between{1, 1000}, Importance: Medium,
		Doc: "The maximum number of members in a share group.",
	},
	{
		Name: "group.share.assignors", Type: List, Default: []string{"simple"}, Validator: listOf{}, Importance: Medium,
		Doc: "The assignor for share groups. The list must have exactly one entry.",
	},
	{
		Name:       "group.share.assignment.interval.ms",
		Type:       Int,
		Default:    int32(1000),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The minimum time in milliseconds between two assignment computations for a share group.",
	},
	{
		Name:       "group.share.min.assignment.interval.ms",
		Type:       Int,
		Default:    int32(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for share.assignment.interval.ms.",
	},
	{
		Name:       "group.share.max.assignment.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for share.assignment.interval.ms.",
	},
	{
		Name:       "group.share.assignor.offload.enable",
		Type:       Boolean,
		Default:    true,
		Importance: Medium,
		Dynamic:    ClusterWide,
		Internal:   true,
		Doc:        "Whether assignments for share groups are computed on background threads.",
	},
	{
		Name:       "group.share.initialize.retry.interval.ms",
		Type:       Int,
		Default:    int32(30000),
		Validator:  atLeast(1),
		Importance: Low,
		Internal:   true,
		Doc:        "The time in milliseconds to wait before retrying a failed initialization of a share partition.",
	},
	{
		Name:       "errors.deadletterqueue.auto.create.topics.enable",
		Type:       Boolean,
		Default:    false,
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "Whether the dead-letter topic of a share group is created automatically.",
	},
	{
		Name:       "errors.deadletterqueue.topic.name.prefix",
		Type:       String,
		Default:    "dlq.",
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The required name prefix of automatically created dead-letter topics.",
	},
	{
		Name:       "group.streams.session.timeout.ms",
		Type:       Int,
		Default:    int32(45000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc: "The time in milliseconds without a heartbeat after which a member is removed from a " +
			"streams group.",
	},
	{
		Name:       "group.streams.min.session.timeout.ms",
		Type:       Int,
		Default:    int32(45000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for streams.session.timeout.ms.",
	},
	{
		Name:       "group.streams.max.session.timeout.ms",
		Type:       Int,
		Default:    int32(60000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for streams.session.timeout.ms.",
	},
	{
		Name:       "group.streams.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(5000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The interval in milliseconds at which members of streams groups send heartbeats.",
	},
	{
		Name:       "group.streams.min.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(5000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for streams.heartbeat.interval.ms.",
	},
	{
		Name:       "group.streams.max.heartbeat.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for streams.heartbeat.interval.ms.",
	},
	{
		Name:       "group.streams.max.size",
		Type:       Int,
		Default:    int32(math.MaxInt32),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The maximum number of members in a streams group.",
	},
	{
		Name:       "group.streams.num.standby.replicas",
		Type:       Int,
		Default:    int32(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The default number of standby replicas for each task of a streams group.",
	},
	{
		Name:       "group.streams.max.standby.replicas",
		Type:       Int,
		Default:    int32(2),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for streams.num.standby.replicas.",
	},
	{
		Name:       "group.streams.initial.rebalance.delay.ms",
		Type:       Int,
		Default:    int32(3000),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc: "The time in milliseconds that an empty streams group waits for more members before its first " +
			"rebalance.",
	},
	{
		Name:       "group.streams.assignment.interval.ms",
		Type:       Int,
		Default:    int32(1000),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The minimum time in milliseconds between two assignment computations for a streams group.",
	},
	{
		Name:       "group.streams.min.assignment.interval.ms",
		Type:       Int,
		Default:    int32(0),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The minimum value that a group can set for streams.assignment.interval.ms.",
	},
	{
		Name:       "group.streams.max.assignment.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc:        "The maximum value that a group can set for streams.assignment.interval.ms.",
	},
	{
		Name:       "group.streams.assignors",
		Type:       List,
		Default:    []string{"sticky"},
		Validator:  listOf{},
		Importance: Medium,
		Doc:        "The task assignors available to streams groups. The first one is the default.",
	},
	{
		Name:       "group.streams.assignor.offload.enable",
		Type:       Boolean,
		Default:    true,
		Importance: Medium,
		Dynamic:    ClusterWide,
		Internal:   true,
		Doc:        "Whether assignments for streams groups are computed on background threads.",
	},
	{
		Name:       "group.streams.task.offset.interval.ms",
		Type:       Int,
		Default:    int32(60000),
		Validator:  atLeast(1),
		Importance: Medium,
		Internal:   true,
		Doc:        "The interval in milliseconds at which members of streams groups report their task offsets.",
	},
	{
		Name:       "group.streams.min.task.offset.interval.ms",
		Type:       Int,
		Default:    int32(15000),
		Validator:  atLeast(1),
		Importance: Medium,
		Internal:   true,
		Doc:        "The minimum value that a group can set for streams.task.offset.interval.ms.",
	},
	{
		Name:       "group.streams.num.warmup.replicas",
		Type:       Int,
		Default:    int32(2),
		Validator:  atLeast(0),
		Importance: Medium,
		Internal:   true,
		Doc: "The maximum number of warm-up replicas, which restore a task's state on another member before the task " +
			"moves there.",
	},
	{
		Name:       "group.streams.max.warmup.replicas",
		Type:       Int,
		Default:    int32(20),
		Validator:  atLeast(0),
		Importance: Medium,
		Internal:   true,
		Doc:        "The maximum value that a group can set for streams.num.warmup.replicas.",
	},
	{
		Name:       "group.streams.rack.aware.assignment.tags",
		Type:       List,
		Default:    []string{},
		Validator:  listOf{allowEmpty: true},
		Importance: Low,
		Doc:        "A comma-separated list of the client tags across which standby tasks are distributed.",
	},
	{
		Name: "group.streams.topology.description.plugin.class", Type: Class, Importance: Medium,
		Doc: "If set, the broker stores the topology descriptions of streams groups in __consumer_offsets. " +
			"The class is not loaded. Use org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin.",
	},
	{
		Name:       "group.streams.acceptable.recovery.lag",
		Type:       Long,
		Default:    int64(10000),
		Validator:  atLeast(0),
		Importance: Medium,
		Internal:   true,
		Doc:        "The maximum lag, in records, at which a task replica counts as caught up.",
	},
}

// GroupCoordinatorSettings holds the group coordinator settings. Each field is named after its configuration key.
// Negative durations are not clamped to zero.
type GroupCoordinatorSettings struct {
	GroupCoordinatorThreads              int           // group.coordinator.threads
	GroupCoordinatorBackgroundThreads    int           // group.coordinator.background.threads
	GroupCoordinatorAppendLinger         time.Duration // group.coordinator.append.linger.ms
	OffsetsCommitTimeout                 time.Duration // offsets.commit.timeout.ms
	OffsetsTopicReplicationFactor        int16         // offsets.topic.replication.factor
	OffsetsTopicNumPartitions            int           // offsets.topic.num.partitions
	OffsetsTopicSegmentBytes             int           // offsets.topic.segment.bytes
	OffsetsTopicCompressionCodec         int           // offsets.topic.compression.codec
	GroupCoordinatorCachedBufferMaxBytes int           // group.coordinator.cached.buffer.max.bytes
	OffsetMetadataMaxBytes               int           // offset.metadata.max.bytes
	OffsetsRetention                     time.Duration // offsets.retention.minutes
	OffsetsRetentionCheckInterval        time.Duration // offsets.retention.check.interval.ms
	GroupMinSessionTimeout               time.Duration // group.min.session.timeout.ms
	GroupMaxSessionTimeout               time.Duration // group.max.session.timeout.ms
	GroupInitialRebalanceDelay           time.Duration // group.initial.rebalance.delay.ms
	GroupMaxSize                         int           // group.max.size

	GroupConsumerMaxSize                  int           // group.consumer.max.size
	GroupConsumerAssignors                []string      // group.consumer.assignors, as short names such as "uniform"
	GroupConsumerMigrationPolicy          string        // group.consumer.migration.policy, in lower case
	GroupConsumerRegexRefreshInterval     time.Duration // group.consumer.regex.refresh.interval.ms
	GroupShareMaxSize                     int           // group.share.max.size
	GroupShareInitializeRetryInterval     time.Duration // group.share.initialize.retry.interval.ms
	GroupStreamsMaxSize                   int           // group.streams.max.size
	GroupStreamsDescriptionPlugin         string        // group.streams.topology.description.plugin.class
	DeadLetterQueueAutoCreateTopicsEnable bool          // errors.deadletterqueue.auto.create.topics.enable
	DeadLetterQueueTopicNamePrefix        string        // errors.deadletterqueue.topic.name.prefix
}

func groupCoordinatorSettings(v values) GroupCoordinatorSettings {
	return GroupCoordinatorSettings{
		GroupCoordinatorThreads:              v.int("group.coordinator.threads"),
		GroupCoordinatorBackgroundThreads:    v.int("group.coordinator.background.threads"),
		GroupCoordinatorAppendLinger:         v.duration("group.coordinator.append.linger.ms", time.Millisecond),
		OffsetsCommitTimeout:                 v.duration("offsets.commit.timeout.ms", time.Millisecond),
		OffsetsTopicReplicationFactor:        v.int16("offsets.topic.replication.factor"),
		OffsetsTopicNumPartitions:            v.int("offsets.topic.num.partitions"),
		OffsetsTopicSegmentBytes:             v.int("offsets.topic.segment.bytes"),
		OffsetsTopicCompressionCodec:         v.int("offsets.topic.compression.codec"),
		GroupCoordinatorCachedBufferMaxBytes: v.int("group.coordinator.cached.buffer.max.bytes"),
		OffsetMetadataMaxBytes:               v.int("offset.metadata.max.bytes"),
		OffsetsRetention:                     v.duration("offsets.retention.minutes", time.Minute),
		OffsetsRetentionCheckInterval:        v.duration("offsets.retention.check.interval.ms", time.Millisecond),
		GroupMinSessionTimeout:               v.duration("group.min.session.timeout.ms", time.Millisecond),
		GroupMaxSessionTimeout:               v.duration("group.max.session.timeout.ms", time.Millisecond),
		GroupInitialRebalanceDelay:           v.duration("group.initial.rebalance.delay.ms", time.Millisecond),
		GroupMaxSize:                         v.int("group.max.size"),

		GroupConsumerMaxSize:                  v.int("group.consumer.max.size"),
		GroupConsumerAssignors:                consumerAssignors(v),
		GroupConsumerMigrationPolicy:          strings.ToLower(v.text("group.consumer.migration.policy")),
		GroupConsumerRegexRefreshInterval:     v.duration("group.consumer.regex.refresh.interval.ms", time.Millisecond),
		GroupShareMaxSize:                     v.int("group.share.max.size"),
		GroupShareInitializeRetryInterval:     v.duration("group.share.initialize.retry.interval.ms", time.Millisecond),
		GroupStreamsMaxSize:                   v.int("group.streams.max.size"),
		GroupStreamsDescriptionPlugin:         v.text("group.streams.topology.description.plugin.class"),
		DeadLetterQueueAutoCreateTopicsEnable: v.bool("errors.deadletterqueue.auto.create.topics.enable"),
		DeadLetterQueueTopicNamePrefix:        v.text("errors.deadletterqueue.topic.name.prefix"),
	}
}

// consumerAssignors returns the configured consumer assignors. It converts Kafka's class names to short names.
func consumerAssignors(v values) []string {
	var names []string
	for _, name := range v.list("group.consumer.assignors") {
		if class, ok := strings.CutPrefix(name, "org.apache.kafka.coordinator.group.assignor."); ok {
			name = strings.ToLower(strings.TrimSuffix(class, "Assignor"))
		}
		names = append(names, name)
	}
	return names
}
