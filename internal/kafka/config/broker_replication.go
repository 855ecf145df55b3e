package config

import (
	"time"
)

// replicationKeys are the keys of replication and leader election.
var replicationKeys = []Key{
	{
		Name: "controller.socket.timeout.ms", Type: Int, Default: int32(30000), Importance: Medium,
		Doc: "The timeout in milliseconds for requests between a controller and a broker.",
	},
	{
		Name: "default.replication.factor", Type: Int, Default: int32(1), Importance: Medium,
		Doc: "The default replication factor for new topics, including automatically created topics.",
	},
	{
		Name: "replica.lag.time.max.ms", Type: Long, Default: int64(30000),
		Doc: "The time in milliseconds after which a follower that has not caught up with the leader is removed from " +
			"the ISR.",
	},
	{
		Name: "replica.socket.timeout.ms", Type: Int, Default: int32(30000),
		Doc: "The time in milliseconds that a follower waits for a fetch response. " +
			"It must be at least replica.fetch.wait.max.ms. " +
			"For an idle fetch, the longer wait that is described there is added to this timeout.",
	},
	{
		Name: "replica.socket.receive.buffer.bytes", Type: Int, Default: int32(65536),
		Doc: "The size in bytes of the socket receive buffer for a follower's connections.",
	},
	{
		Name: "replica.fetch.max.bytes", Type: Int, Default: int32(1048576), Validator: atLeast(0), Importance: Medium,
		Doc: "The maximum number of bytes that a follower fetches per partition in one request. " +
			"The first batch is returned even if it is larger.",
	},
	{
		Name: "replica.fetch.wait.max.ms", Type: Int, Default: int32(500),
		Doc: "The time in milliseconds that a leader delays a follower's fetch while waiting for data. " +
			"It must not exceed replica.lag.time.max.ms. " +
			"An idle fetch waits this long times the number of brokers, up to 90 seconds, until a partition changes.",
	},
	{
		Name: "replica.fetch.backoff.ms", Type: Int, Default: int32(1000), Validator: atLeast(0), Importance: Medium,
		Doc: "The time in milliseconds that a follower waits before fetching a partition again after an error.",
	},
	{
		Name: "replica.fetch.min.bytes", Type: Int, Default: int32(1),
		Doc: "The minimum number of bytes in a response to a follower's fetch. " +
			"The leader waits up to replica.fetch.wait.max.ms for this much data, unless the high watermark changes. " +
			"A value above 1 turns off the longer wait of idle fetches.",
	},
	{
		Name:       "replica.fetch.response.max.bytes",
		Type:       Int,
		Default:    int32(10485760),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc: "The maximum number of bytes that a follower fetches for all partitions in one request. " +
			"The first batch is returned even if it is larger.",
	},
	{
		Name: "num.replica.fetchers", Type: Int, Default: int32(1), Validator: atLeast(1), Dynamic: ClusterWide,
		Doc: "The number of fetchers that replicate from each source broker. " +
			"More fetchers increase parallelism, and also the load on the network and the leader.",
	},
	{
		Name: "replica.high.watermark.checkpoint.interval.ms", Type: Long, Default: int64(5000),
		Doc: "The interval in milliseconds at which high watermarks are checkpointed to disk.",
	},
	{
		Name: "fetch.purgatory.purge.interval.requests", Type: Int, Default: int32(1000), Importance: Medium,
		Doc: "The number of completed requests after which the fetch purgatory is purged.",
	},
	{
		Name: "producer.purgatory.purge.interval.requests", Type: Int, Default: int32(1000), Importance: Medium,
		Doc: "The number of completed requests after which the produce purgatory is purged.",
	},
	{
		Name: "delete.records.purgatory.purge.interval.requests", Type: Int, Default: int32(1), Importance: Medium,
		Doc: "The number of completed requests after which the DeleteRecords purgatory is purged.",
	},
	{
		Name: "auto.leader.rebalance.enable", Type: Boolean, Default: true,
		Doc: "Whether the controller automatically moves leadership back to the preferred replica when that replica " +
			"is available.",
	},
	{
		Name: "leader.imbalance.check.interval.seconds", Type: Long, Default: int64(300), Validator: atLeast(1),
		Doc: "The interval in seconds at which the controller checks for partitions whose leader is not the " +
			"preferred replica.",
	},
	{
		Name:       "unclean.leader.election.interval.ms",
		Type:       Long,
		Default:    int64(300000),
		Validator:  atLeast(1),
		Importance: Medium,
		Internal:   true,
		Doc: "The interval in milliseconds at which the controller checks for leaderless partitions that allow an " +
			"unclean election.",
	},
	{
		Name: "unclean.leader.election.enable", Type: Boolean, Default: false, Dynamic: ClusterWide,
		Doc: "Whether an out-of-sync replica can be elected leader when no in-sync replica is available. " +
			"This restores availability but can lose records.",
	},
	{
		Name:       "security.inter.broker.protocol",
		Type:       String,
		Default:    "PLAINTEXT",
		Validator:  oneOf{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"},
		Importance: Medium,
		Doc: "The security protocol for communication between brokers. It selects the listener with the same name. " +
			"Do not set it together with inter.broker.listener.name.",
	},
	{
		Name: "inter.broker.listener.name", Type: String, Importance: Medium,
		Doc: "The listener for communication between brokers. " +
			"If not set, the listener named by security.inter.broker.protocol is used.",
	},
	{
		Name:       "replica.selector.class",
		Type:       String,
		Validator:  oneOfOrNull{RackAwareReplicaSelector},
		Importance: Medium,
		Doc: "The class that selects the replica from which a consumer fetches. " +
			"org.apache.kafka.common.replica.RackAwareReplicaSelector prefers a replica in the consumer's rack. " +
			"If not set, consumers fetch from the leader.",
	},
	{
		Name:       "follower.fetch.last.tiered.offset.enable",
		Type:       Boolean,
		Default:    false,
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "Whether a new follower starts replicating at the last tiered offset and skips the data that is already " +
			"in remote storage.",
	},
}

// ReplicationSettings holds the replication settings. Each field is named after its configuration key. Negative
// durations are not clamped to zero.
type ReplicationSettings struct {
	DefaultReplicationFactor               int           // default.replication.factor
	ReplicaLagTimeMax                      time.Duration // replica.lag.time.max.ms
	ReplicaSocketTimeout                   time.Duration // replica.socket.timeout.ms
	ReplicaFetchWaitMax                    time.Duration // replica.fetch.wait.max.ms
	ReplicaFetchMinBytes                   int           // replica.fetch.min.bytes
	ReplicaFetchMaxBytes                   int           // replica.fetch.max.bytes
	ReplicaFetchResponseMaxBytes           int           // replica.fetch.response.max.bytes
	ReplicaFetchBackoff                    time.Duration // replica.fetch.backoff.ms
	NumReplicaFetchers                     int           // num.replica.fetchers
	ReplicaHighWatermarkCheckpointInterval time.Duration // replica.high.watermark.checkpoint.interval.ms
	AutoLeaderRebalanceEnable              bool          // auto.leader.rebalance.enable
	LeaderImbalanceCheckInterval           time.Duration // leader.imbalance.check.interval.seconds
	UncleanLeaderElectionInterval          time.Duration // unclean.leader.election.interval.ms
	ReplicaSelectorClass                   string        // replica.selector.class
}

// RackAwareReplicaSelector is the value of replica.selector.class that lets consumers fetch from a replica in their own
// rack.
const RackAwareReplicaSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

func replicationSettings(v values) ReplicationSettings {
	return ReplicationSettings{
		DefaultReplicationFactor:     v.int("default.replication.factor"),
		ReplicaLagTimeMax:            v.duration("replica.lag.time.max.ms", time.Millisecond),
		ReplicaSocketTimeout:         v.duration("replica.socket.timeout.ms", time.Millisecond),
		ReplicaFetchWaitMax:          v.duration("replica.fetch.wait.max.ms", time.Millisecond),
		ReplicaFetchMinBytes:         v.int("replica.fetch.min.bytes"),
		ReplicaFetchMaxBytes:         v.int("replica.fetch.max.bytes"),
		ReplicaFetchResponseMaxBytes: v.int("replica.fetch.response.max.bytes"),
		ReplicaFetchBackoff:          v.duration("replica.fetch.backoff.ms", time.Millisecond),
		NumReplicaFetchers:           v.int("num.replica.fetchers"),
		ReplicaHighWatermarkCheckpointInterval: v.duration("replica.high.watermark.checkpoint.interval.ms",
			time.Millisecond),
		AutoLeaderRebalanceEnable:     v.bool("auto.leader.rebalance.enable"),
		LeaderImbalanceCheckInterval:  v.duration("leader.imbalance.check.interval.seconds", time.Second),
		UncleanLeaderElectionInterval: v.duration("unclean.leader.election.interval.ms", time.Millisecond),
		ReplicaSelectorClass:          v.text("replica.selector.class"),
	}
}
