package config

import (
	"math"
	"time"
)

// quotaKeys are the configuration keys for the sample windows over which quotas are measured.
var quotaKeys = []Key{
	{
		Name: "quota.window.num", Type: Int, Default: int32(11), Validator: atLeast(1), Importance: Low,
		Doc: "The number of sample windows used to measure client quotas.",
	},
	{
		Name: "replication.quota.window.num", Type: Int, Default: int32(11), Validator: atLeast(1), Importance: Low,
		Doc: "The number of sample windows used to measure replication quotas.",
	},
	{
		Name:       "alter.log.dirs.replication.quota.window.num",
		Type:       Int,
		Default:    int32(11),
		Validator:  atLeast(1),
		Importance: Low,
		Doc: "The number of sample windows used to measure the quota for moving replicas between log " +
			"directories.",
	},
	{
		Name: "controller.quota.window.num", Type: Int, Default: int32(11), Validator: atLeast(1), Importance: Low,
		Doc: "The number of sample windows used to measure controller mutation quotas.",
	},
	{
		Name: "quota.window.size.seconds", Type: Int, Default: int32(1), Validator: atLeast(1), Importance: Low,
		Doc: "The duration in seconds of each sample window for client quotas.",
	},
	{
		Name:       "replication.quota.window.size.seconds",
		Type:       Int,
		Default:    int32(1),
		Validator:  atLeast(1),
		Importance: Low,
		Doc:        "The duration in seconds of each sample window for replication quotas.",
	},
	{
		Name:       "alter.log.dirs.replication.quota.window.size.seconds",
		Type:       Int,
		Default:    int32(1),
		Validator:  atLeast(1),
		Importance: Low,
		Doc: "The duration in seconds of each sample window for the quota for moving replicas between log " +
			"directories.",
	},
	{
		Name:       "controller.quota.window.size.seconds",
		Type:       Int,
		Default:    int32(1),
		Validator:  atLeast(1),
		Importance: Low,
		Doc:        "The duration in seconds of each sample window for controller mutation quotas.",
	},
	{
		Name: "client.quota.callback.class", Type: Class, Importance: Low,
		Doc: "The class that determines the quota for a client. If not set, quotas apply by user and client ID.",
	},
}

// dynamicQuotaKeys are the replication throttle keys, which can be set only dynamically.
var dynamicQuotaKeys = []Key{
	{
		Name:       "leader.replication.throttled.rate",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum rate in bytes per second at which this broker sends data as a leader, for the replicas in " +
			"leader.replication.throttled.replicas.",
	},
	{
		Name:       "follower.replication.throttled.rate",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum rate in bytes per second at which this broker fetches data as a follower, for the replicas " +
			"in follower.replication.throttled.replicas.",
	},
	{
		Name:       "replica.alter.log.dirs.io.max.bytes.per.second",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum rate in bytes per second at which this broker copies replicas between its log " +
			"directories.",
	},
}

// QuotaSettings holds the values of the quota keys. Each field is named after its key.
type QuotaSettings struct {
	QuotaWindowNum                         int           // quota.window.num
	QuotaWindowSize                        time.Duration // quota.window.size.seconds
	ControllerQuotaWindowNum               int           // controller.quota.window.num
	ControllerQuotaWindowSize              time.Duration // controller.quota.window.size.seconds
	ReplicationQuotaWindowNum              int           // replication.quota.window.num
	ReplicationQuotaWindowSize             time.Duration // replication.quota.window.size.seconds
	AlterLogDirsReplicationQuotaWindowNum  int           // alter.log.dirs.replication.quota.window.num
	AlterLogDirsReplicationQuotaWindowSize time.Duration // alter.log.dirs.replication.quota.window.size.seconds
	LeaderReplicationThrottledRate         int64         // leader.replication.throttled.rate
	FollowerReplicationThrottledRate       int64         // follower.replication.throttled.rate
	ReplicaAlterLogDirsIOMaxBytesPerSecond int64         // replica.alter.log.dirs.io.max.bytes.per.second
}

func quotaSettings(v values) QuotaSettings {
	return QuotaSettings{
		QuotaWindowNum:                        v.int("quota.window.num"),
		QuotaWindowSize:                       v.duration("quota.window.size.seconds", time.Second),
		ControllerQuotaWindowNum:              v.int("controller.quota.window.num"),
		ControllerQuotaWindowSize:             v.duration("controller.quota.window.size.seconds", time.Second),
		ReplicationQuotaWindowNum:             v.int("replication.quota.window.num"),
		ReplicationQuotaWindowSize:            v.duration("replication.quota.window.size.seconds", time.Second),
		AlterLogDirsReplicationQuotaWindowNum: v.int("alter.log.dirs.replication.quota.window.num"),
		AlterLogDirsReplicationQuotaWindowSize: v.duration("alter.log.dirs.replication.quota.window.size.seconds",
			time.Second),
		LeaderReplicationThrottledRate:         v.int64("leader.replication.throttled.rate"),
		FollowerReplicationThrottledRate:       v.int64("follower.replication.throttled.rate"),
		ReplicaAlterLogDirsIOMaxBytesPerSecond: v.int64("replica.alter.log.dirs.io.max.bytes.per.second"),
	}
}
