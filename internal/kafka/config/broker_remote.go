package config

import (
	"math"
)

// remoteKeys are the keys of tiered storage.
var remoteKeys = []Key{
	{
		Name: "remote.log.storage.system.enable", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether tiered storage is enabled on the broker.",
	},
	{
		Name: "remote.log.storage.manager.impl.prefix", Type: String, Default: "rsm.config.", Validator: nonEmptyText{}, Importance: Medium,
		Doc: "The prefix of the keys that are passed to the remote storage manager plug-in.",
	},
	{
		Name: "remote.log.metadata.manager.impl.prefix", Type: String, Default: "rlmm.config.", Validator: nonEmptyText{}, Importance: Medium,
		Doc: "The prefix of the keys that are passed to the remote log metadata manager plug-in.",
	},
	{
		Name: "remote.log.storage.manager.class.name", Type: String, Validator: nonEmptyText{}, Importance: Medium,
		Doc: "The class of the remote storage manager, which stores remote segments.",
	},
	{
		Name: "remote.log.storage.manager.class.path", Type: String, Importance: Medium,
		Doc: "The class path of the remote storage manager.",
	},
	{
		Name: "remote.log.metadata.manager.class.name", Type: String, Default: "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", Validator: nonEmptyText{}, Importance: Medium,
		Doc: "The class of the remote log metadata manager, which tracks remote segments.",
	},
	{
		Name: "remote.log.metadata.manager.class.path", Type: String, Importance: Medium,
		Doc: "The class path of the remote log metadata manager.",
	},
	{
		Name: "remote.log.metadata.manager.listener.name", Type: String, Validator: nonEmptyText{}, Importance: Medium,
		Doc: "The listener that the remote log metadata manager uses to connect to brokers.",
	},
	{
		Name: "remote.log.metadata.custom.metadata.max.bytes", Type: Int, Default: int32(128), Validator: atLeast(0), Importance: Low,
		Doc: "The maximum size in bytes of the custom metadata that a storage plug-in can attach to a segment.",
	},
	{
		Name: "remote.log.index.file.cache.total.size.bytes", Type: Long, Default: int64(1073741824), Validator: atLeast(1), Importance: Low, Dynamic: ClusterWide,
		Doc: "The size in bytes of the local disk cache for the indexes of remote segments.",
	},
	{
		Name: "remote.log.index.file.cache.ttl.ms", Type: Long, Default: int64(900000), Validator: atLeast(-1), Importance: Low, Internal: true,
		Doc: "The time in milliseconds for which an unused index of a remote segment stays cached. -1 means no limit.",
	},
	{
		Name: "remote.log.manager.thread.pool.size", Type: Int, Default: int32(2), Validator: atLeast(1), Importance: Medium,
		Doc: "The default size of the tiered storage thread pools.",
	},
	{
		Name: "remote.log.manager.copier.thread.pool.size", Type: Int, Default: int32(10), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The number of threads that copy segments to remote storage.",
	},
	{
		Name: "remote.log.manager.expiration.thread.pool.size", Type: Int, Default: int32(10), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The number of threads that delete expired segments from remote storage.",
	},
	{
		Name: "remote.log.manager.follower.thread.pool.size", Type: Int, Default: int32(2), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The number of threads with which followers track the segments that leaders have copied to remote storage.",
	},
	{
		Name: "remote.log.manager.task.interval.ms", Type: Long, Default: int64(30000), Validator: atLeast(1), Importance: Low,
		Doc: "The interval in milliseconds at which partitions are checked for segments to copy to or delete from remote storage.",
	},
	{
		Name: "remote.log.manager.task.retry.backoff.ms", Type: Long, Default: int64(500), Validator: atLeast(1), Importance: Low, Internal: true,
		Doc: "The initial backoff in milliseconds before a failed tiered storage task is retried.",
	},
	{
		Name: "remote.log.manager.task.retry.backoff.max.ms", Type: Long, Default: int64(30000), Validator: atLeast(1), Importance: Low, Internal: true,
		Doc: "The maximum backoff in milliseconds before a failed tiered storage task is retried.",
	},
	{
		Name: "remote.log.manager.task.retry.jitter", Type: Double, Default: 0.2, Validator: between{0, 0.5}, Importance: Low, Internal: true,
		Doc: "The random jitter applied to the retry backoff of tiered storage tasks, as a fraction from 0 to 0.5.",
	},
	{
		Name: "remote.log.reader.threads", Type: Int, Default: int32(10), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The number of threads that read from remote storage.",
	},
	{
		Name: "remote.log.reader.max.pending.tasks", Type: Int, Default: int32(100), Validator: atLeast(1), Importance: Medium,
		Doc: "The maximum number of queued reads from remote storage. Further fetches are rejected.",
	},
	{
		Name: "log.local.retention.ms", Type: Long, Default: int64(-2), Validator: atLeast(-2), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The time in milliseconds for which segments stay on local disk when tiered storage is enabled. -2 uses the overall retention time.",
	},
	{
		Name: "log.local.retention.bytes", Type: Long, Default: int64(-2), Validator: atLeast(-2), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The number of bytes per partition that stay on local disk when tiered storage is enabled. -2 uses the overall retention size.",
	},
	{
		Name: "log.remote.copy.lag.ms", Type: Long, Default: int64(0), Validator: atLeast(-1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The minimum age in milliseconds of a closed segment before it is copied to remote storage. -1 delays the copy until the segment reaches the local retention limit.",
	},
	{
		Name: "log.remote.copy.lag.bytes", Type: Long, Default: int64(-1), Validator: atLeast(-1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The minimum number of newer bytes in the log before a closed segment is copied to remote storage. -1 delays the copy until the segment reaches the local retention limit.",
	},
	{
		Name: "remote.log.manager.copy.max.bytes.per.second", Type: Long, Default: int64(math.MaxInt64), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The maximum rate in bytes per second at which segments are copied to remote storage.",
	},
	{
		Name: "remote.log.manager.copy.quota.window.num", Type: Int, Default: int32(11), Validator: atLeast(1), Importance: Medium,
		Doc: "The number of sample windows used to measure the remote copy quota.",
	},
	{
		Name: "remote.log.manager.copy.quota.window.size.seconds", Type: Int, Default: int32(1), Validator: atLeast(1), Importance: Medium,
		Doc: "The duration in seconds of each sample window for the remote copy quota.",
	},
	{
		Name: "remote.log.manager.fetch.max.bytes.per.second", Type: Long, Default: int64(math.MaxInt64), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The maximum rate in bytes per second at which data is read from remote storage.",
	},
	{
		Name: "remote.log.manager.fetch.quota.window.num", Type: Int, Default: int32(11), Validator: atLeast(1), Importance: Medium,
		Doc: "The number of sample windows used to measure the remote fetch quota.",
	},
	{
		Name: "remote.log.manager.fetch.quota.window.size.seconds", Type: Int, Default: int32(1), Validator: atLeast(1), Importance: Medium,
		Doc: "The duration in seconds of each sample window for the remote fetch quota.",
	},
	{
		Name: "remote.fetch.max.wait.ms", Type: Int, Default: int32(500), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The maximum time in milliseconds that a fetch waits for remote storage.",
	},
	{
		Name: "remote.list.offsets.request.timeout.ms", Type: Long, Default: int64(30000), Validator: atLeast(1), Importance: Medium, Dynamic: ClusterWide,
		Doc: "The maximum time in milliseconds that a ListOffsets request waits for remote storage.",
	},
}
