package config

import (
	"time"
)

// serverKeys are the general configuration keys of a node.
var serverKeys = []Key{
	{
		Name: "broker.id", Type: Int, Default: int32(-1),
		Doc: "A deprecated alias of node.id. If both keys are set, they must have the same value.",
	},
	{
		Name: "message.max.bytes", Type: Int, Default: int32(1048588), Validator: atLeast(0), Dynamic: ClusterWide,
		Doc: "The maximum size in bytes of a record batch, after compression. " +
			"A topic can override it with max.message.bytes.",
	},
	{
		Name:       "max.decompressed.message.bytes",
		Type:       Int,
		Default:    int32(2147483639),
		Validator:  between{1, 2147483639},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum decompressed size in bytes of a record in a compressed batch. Larger records are rejected. " +
			"A topic can override it with the key of the same name.",
	},
	{
		Name: "num.io.threads", Type: Int, Default: int32(8), Validator: atLeast(1), Dynamic: ClusterWide,
		Doc: "The number of threads that Apache Kafka uses to process requests.",
	},
	{
		Name: "num.replica.alter.log.dirs.threads", Type: Int,
		Doc: "The maximum number of replicas that are moved between log directories concurrently. " +
			"If not set, it is the number of log directories.",
	},
	{
		Name: "background.threads", Type: Int, Default: int32(10), Validator: atLeast(1), Dynamic: ClusterWide,
		Doc: "The number of threads that Apache Kafka uses for background tasks.",
	},
	{
		Name: "request.timeout.ms", Type: Int, Default: int32(30000),
		Doc: "The timeout in milliseconds for requests from this node to other nodes. " +
			"A request that times out fails or is retried.",
	},
	{
		Name: "socket.connection.setup.timeout.ms", Type: Long, Default: int64(10000), Importance: Medium,
		Doc: "The initial timeout in milliseconds for connecting to another node. " +
			"It doubles after each consecutive failure.",
	},
	{
		Name: "socket.connection.setup.timeout.max.ms", Type: Long, Default: int64(30000), Importance: Medium,
		Doc: "The maximum timeout in milliseconds for connecting to another node.",
	},
	{
		Name:       "config.providers",
		Type:       List,
		Default:    []string{},
		Validator:  listOf{allowEmpty: true},
		Importance: Low,
		Dynamic:    ClusterWide,
		Doc: "A comma-separated list of config provider names. Each provider requires config.providers.<name>.class. " +
			"Other values can then contain references of the form ${name:path:key}.",
	},
	{
		Name: "authorizer.class.name", Type: String, Default: "", Validator: nonNull{}, Importance: Low,
		Doc: "The authorizer class. If empty, all operations are allowed. " +
			"Set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs.",
	},
	{
		Name: "early.start.listeners", Type: List, Validator: listOf{allowEmpty: true, allowNull: true},
		Doc: "The listeners that accept requests before the authorizer has loaded the ACLs. " +
			"If not set, these are the controller listeners.",
	},
	{
		Name: "broker.rack", Type: String, Importance: Medium,
		Doc: "The rack or availability zone of this broker. " +
			"It is used to spread replicas across racks and to let consumers fetch from their own rack.",
	},
	{
		Name: "controlled.shutdown.enable", Type: Boolean, Default: true, Importance: Medium,
		Doc: "Whether a broker transfers its partition leaderships to other brokers before it shuts down.",
	},
	{
		Name: "delete.topic.enable", Type: Boolean, Default: true,
		Doc: "Whether topics can be deleted.",
	},
	{
		Name:      "compression.type",
		Type:      String,
		Default:   "producer",
		Validator: oneOf{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"},
		Dynamic:   ClusterWide,
		Doc: "The default compression type of topics: producer keeps the producer's codec, uncompressed removes " +
			"compression, and a codec name recompresses batches with that codec.",
	},
	{
		Name:       "compression.gzip.level",
		Type:       Int,
		Default:    int32(-1),
		Validator:  gzipLevel{},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The gzip level that the broker uses to compress batches, from 1 (fastest) to 9 (smallest). " +
			"-1 uses the codec's default.",
	},
	{
		Name:       "compression.lz4.level",
		Type:       Int,
		Default:    int32(9),
		Validator:  between{1, 17},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc:        "The lz4 level that the broker uses to compress batches, from 1 (fastest) to 17 (smallest).",
	},
	{
		Name:       "compression.zstd.level",
		Type:       Int,
		Default:    int32(3),
		Validator:  between{-131072, 22},
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The zstd level that the broker uses to compress batches. " +
			"Higher levels are slower and produce smaller output.",
	},
	{
		Name:       "max.incremental.fetch.session.cache.slots",
		Type:       Int,
		Default:    int32(1000),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc: "The maximum number of incremental fetch sessions for consumers and followers. " +
			"0 disables fetch sessions.",
	},
	{
		Name: "fetch.max.bytes", Type: Int, Default: int32(57671680), Validator: atLeast(1024), Importance: Medium,
		Doc: "The maximum size in bytes of a fetch response. The first batch is returned even if it is larger.",
	},
	{
		Name:       "max.request.partition.size.limit",
		Type:       Int,
		Default:    int32(2000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc: "The maximum number of partitions in one DescribeTopicPartitions response. " +
			"The remaining partitions are returned in later pages.",
	},
	{
		Name: "unstable.api.versions.enable", Type: Boolean, Default: false, Internal: true,
		Doc: "Whether the node serves the API versions that Apache Kafka considers unstable. " +
			"The only one is version 6 of InitProducerId, which two-phase commit needs.",
	},
	{
		Name: "unstable.feature.versions.enable", Type: Boolean, Default: false, Internal: true,
		Doc: "Whether unstable feature versions are enabled. For testing only.",
	},
}

// ServerSettings holds the general server settings. Each field is named after its configuration key. Negative durations
// are not clamped to zero.
type ServerSettings struct {
	NumReplicaAlterLogDirsThreads        int           // num.replica.alter.log.dirs.threads; 0 if the key is not set.
	RequestTimeout                       time.Duration // request.timeout.ms
	SocketConnectionSetupTimeout         time.Duration // socket.connection.setup.timeout.ms
	SocketConnectionSetupTimeoutMax      time.Duration // socket.connection.setup.timeout.max.ms
	ControlledShutdownEnable             bool          // controlled.shutdown.enable
	DeleteTopicEnable                    bool          // delete.topic.enable
	MaxIncrementalFetchSessionCacheSlots int           // max.incremental.fetch.session.cache.slots
	FetchMaxBytes                        int           // fetch.max.bytes
	MaxRequestPartitionSizeLimit         int           // max.request.partition.size.limit
	UnstableAPIVersionsEnable            bool          // unstable.api.versions.enable
}

func serverSettings(v values) ServerSettings {
	return ServerSettings{
		NumReplicaAlterLogDirsThreads:        v.int("num.replica.alter.log.dirs.threads"),
		RequestTimeout:                       v.duration("request.timeout.ms", time.Millisecond),
		SocketConnectionSetupTimeout:         v.duration("socket.connection.setup.timeout.ms", time.Millisecond),
		SocketConnectionSetupTimeoutMax:      v.duration("socket.connection.setup.timeout.max.ms", time.Millisecond),
		ControlledShutdownEnable:             v.bool("controlled.shutdown.enable"),
		DeleteTopicEnable:                    v.bool("delete.topic.enable"),
		MaxIncrementalFetchSessionCacheSlots: v.int("max.incremental.fetch.session.cache.slots"),
		FetchMaxBytes:                        v.int("fetch.max.bytes"),
		MaxRequestPartitionSizeLimit:         v.int("max.request.partition.size.limit"),
		UnstableAPIVersionsEnable:            v.bool("unstable.api.versions.enable"),
	}
}
