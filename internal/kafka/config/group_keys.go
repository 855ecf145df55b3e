package config

// groupKeys are the configuration keys that can be set on a group.
var groupKeys = []Key{
	{
		Name: "consumer.session.timeout.ms", Type: Int, Default: int32(45000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.consumer.session.timeout.ms"},
		Doc: "The time in milliseconds without a heartbeat after which a member is removed from the consumer group.",
	},
	{
		Name: "consumer.heartbeat.interval.ms", Type: Int, Default: int32(5000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.consumer.heartbeat.interval.ms"},
		Doc: "The interval in milliseconds at which members of the consumer group send heartbeats.",
	},
	{
		Name: "consumer.assignment.interval.ms", Type: Int, Default: int32(1000), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.consumer.assignment.interval.ms"},
		Doc: "The minimum time in milliseconds between two assignment computations for the consumer group.",
	},
	{
		Name: "consumer.assignor.offload.enable", Type: Boolean, Default: true, Importance: Medium, Synonyms: []string{"group.consumer.assignor.offload.enable"}, Internal: true,
		Doc: "Whether assignments for the consumer group are computed on background threads.",
	},
	{
		Name: "share.session.timeout.ms", Type: Int, Default: int32(45000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.share.session.timeout.ms"},
		Doc: "The time in milliseconds without a heartbeat after which a member is removed from the share group.",
	},
	{
		Name: "share.heartbeat.interval.ms", Type: Int, Default: int32(5000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.share.heartbeat.interval.ms"},
		Doc: "The interval in milliseconds at which members of the share group send heartbeats.",
	},
	{
		Name: "share.record.lock.duration.ms", Type: Int, Default: int32(30000), Validator: atLeast(1000), Importance: Medium, Synonyms: []string{"group.share.record.lock.duration.ms"},
		Doc: "The time in milliseconds for which a member holds the acquisition lock on a delivered record.",
	},
	{
		Name: "share.delivery.count.limit", Type: Int, Default: int32(5), Validator: atLeast(2), Importance: Medium, Synonyms: []string{"group.share.delivery.count.limit"},
		Doc: "The maximum number of delivery attempts for a record.",
	},
	{
		Name: "share.partition.max.record.locks", Type: Int, Default: int32(2000), Validator: atLeast(100), Importance: Medium, Synonyms: []string{"group.share.partition.max.record.locks"},
		Doc: "The maximum number of in-flight (delivered but unacknowledged) records per partition.",
	},
	{
		Name: "share.auto.offset.reset", Type: String, Default: "latest", Validator: offsetReset{}, Importance: Medium,
		Doc: "The start position of the share group in a partition that it has not read yet: latest, earliest, or by_duration: followed by an ISO 8601 duration, such as by_duration:PT1H.",
	},
	{
		Name: "share.isolation.level", Type: String, Default: "read_uncommitted", Validator: oneOf{"read_committed", "read_uncommitted"}, Importance: Medium,
		Doc: "The isolation level of the share group. read_committed excludes records of open and aborted transactions, and read_uncommitted includes them.",
	},
	{
		Name: "share.renew.acknowledge.enable", Type: Boolean, Default: true, Importance: Medium,
		Doc: "Whether members can renew the acquisition lock on a record.",
	},
	{
		Name: "share.assignment.interval.ms", Type: Int, Default: int32(1000), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.share.assignment.interval.ms"},
		Doc: "The minimum time in milliseconds between two assignment computations for the share group.",
	},
	{
		Name: "share.assignor.offload.enable", Type: Boolean, Default: true, Importance: Medium, Synonyms: []string{"group.share.assignor.offload.enable"}, Internal: true,
		Doc: "Whether assignments for the share group are computed on background threads.",
	},
	{
		Name: "streams.session.timeout.ms", Type: Int, Default: int32(45000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.streams.session.timeout.ms"},
		Doc: "The time in milliseconds without a heartbeat after which a member is removed from the streams group.",
	},
	{
		Name: "streams.heartbeat.interval.ms", Type: Int, Default: int32(5000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.streams.heartbeat.interval.ms"},
		Doc: "The interval in milliseconds at which members of the streams group send heartbeats.",
	},
	{
		Name: "streams.num.standby.replicas", Type: Int, Default: int32(0), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.streams.num.standby.replicas"},
		Doc: "The number of standby replicas for each task.",
	},
	{
		Name: "streams.initial.rebalance.delay.ms", Type: Int, Default: int32(3000), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.streams.initial.rebalance.delay.ms"},
		Doc: "The time in milliseconds that the streams group, if empty, waits for more members before its first rebalance.",
	},
	{
		Name: "streams.assignment.interval.ms", Type: Int, Default: int32(1000), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.streams.assignment.interval.ms"},
		Doc: "The minimum time in milliseconds between two assignment computations for the streams group.",
	},
	{
		Name: "streams.assignor.offload.enable", Type: Boolean, Default: true, Importance: Medium, Synonyms: []string{"group.streams.assignor.offload.enable"}, Internal: true,
		Doc: "Whether assignments for the streams group are computed on background threads.",
	},
	{
		Name: "streams.task.offset.interval.ms", Type: Int, Default: int32(60000), Validator: atLeast(1), Importance: Medium, Synonyms: []string{"group.streams.task.offset.interval.ms"}, Internal: true,
		Doc: "The interval in milliseconds at which members report their task offsets.",
	},
	{
		Name: "streams.num.warmup.replicas", Type: Int, Default: int32(2), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.streams.num.warmup.replicas"}, Internal: true,
		Doc: "The maximum number of warm-up replicas, which restore a task's state on another member before the task moves there.",
	},
	{
		Name: "streams.rack.aware.assignment.tags", Type: List, Default: []string{}, Validator: listOf{allowEmpty: true}, Importance: Low, Synonyms: []string{"group.streams.rack.aware.assignment.tags"},
		Doc: "A comma-separated list of the client tags across which standby tasks are distributed.",
	},
	{
		Name: "streams.acceptable.recovery.lag", Type: Long, Default: int64(10000), Validator: atLeast(0), Importance: Medium, Synonyms: []string{"group.streams.acceptable.recovery.lag"}, Internal: true,
		Doc: "The maximum lag, in records, at which a task replica counts as caught up.",
	},
	{
		Name: "streams.assignor.name", Type: String, Importance: Medium, Synonyms: []string{"group.streams.assignors"},
		Doc: "The task assignor of the streams group. It must be listed in the broker's group.streams.assignors.",
	},
	{
		Name: "errors.deadletterqueue.topic.name", Type: String, Default: "", Importance: Medium,
		Doc: "The dead-letter topic for records that the share group could not process. If empty, these records are skipped.",
	},
	{
		Name: "errors.deadletterqueue.copy.record.enable", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether the original record is copied to the dead-letter topic. If false, only a reference to the record is written.",
	},
}
