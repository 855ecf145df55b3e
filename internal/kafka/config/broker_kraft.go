package config

import (
	"math"
	"time"
)

// kraftKeys are the configuration keys for node roles, controllers and the metadata log.
var kraftKeys = []Key{
	{
		Name: "process.roles", Type: List, Required: true, Validator: listOf{allowed: []string{"broker", "controller"}},
		Doc: "The roles of this node: broker, controller, or broker,controller for a combined node.",
	},
	{
		Name: "node.id", Type: Int, Required: true, Validator: atLeast(0),
		Doc: "The ID of this node. It must be unique in the cluster and must not change across restarts.",
	},
	{
		Name: "initial.broker.registration.timeout.ms", Type: Int, Default: int32(60000), Importance: Medium,
		Doc: "The maximum time in milliseconds that a starting broker tries to register with the controller quorum " +
			"before it fails. If this key is not set, the broker ignores the default and waits without a limit.",
	},
	{
		Name: "broker.heartbeat.interval.ms", Type: Int, Default: int32(2000), Importance: Medium,
		Doc: "The interval in milliseconds at which a broker sends heartbeats to the active controller.",
	},
	{
		Name: "broker.session.timeout.ms", Type: Int, Default: int32(9000), Importance: Medium,
		Doc: "The time in milliseconds without a heartbeat after which the controller fences a broker and moves its " +
			"partition leaderships. Setting it disables the faster detection of frozen brokers, unless " +
			"moldau.failure.detection.timeout.ms is set too.",
	},
	{
		Name: "controller.listener.names", Type: List, Required: true, Validator: listOf{},
		Doc: "A comma-separated list of the controller listener names. " +
			"Brokers use the first one to connect to the controllers.",
	},
	{
		Name: "sasl.mechanism.controller.protocol", Type: String, Default: "GSSAPI",
		Doc: "The SASL mechanism that this node uses to authenticate to the controllers.",
	},
	{
		Name:       "controller.performance.sample.period.ms",
		Type:       Long,
		Default:    int64(60000),
		Validator:  atLeast(100),
		Importance: Medium,
		Internal:   true,
		Doc:        "The interval in milliseconds at which the controller summarizes event processing times.",
	},
	{
		Name:       "controller.performance.always.log.threshold.ms",
		Type:       Long,
		Default:    int64(2000),
		Validator:  atLeast(0),
		Importance: Medium,
		Internal:   true,
		Doc:        "The processing time in milliseconds above which a controller event is always logged.",
	},
	{
		Name:       "server.max.startup.time.ms",
		Type:       Long,
		Default:    int64(math.MaxInt64),
		Validator:  atLeast(0),
		Importance: Medium,
		Internal:   true,
		Doc:        "The maximum time in milliseconds that startup may take before the node shuts down.",
	},
	{
		Name:      "metadata.log.max.record.bytes.between.snapshots",
		Type:      Long,
		Default:   int64(20971520),
		Validator: atLeast(1),
		Doc: "The number of bytes of new metadata records after which a snapshot is written. " +
			"If it is not set, the records must also be as large as the previous snapshot.",
	},
	{
		Name: "metadata.log.max.snapshot.interval.ms", Type: Long, Default: int64(3600000), Validator: atLeast(0),
		Doc: "The maximum time in milliseconds between metadata snapshots while the metadata is changing. " +
			"0 disables time-based snapshots.",
	},
	{
		Name: "metadata.log.dir", Type: String,
		Doc: "The directory of the metadata log. If not set, the first log directory is used.",
	},
	{
		Name: "metadata.log.segment.bytes", Type: Int, Default: int32(1073741824), Validator: atLeast(8388608),
		Doc: "The size in bytes at which a metadata log segment is rolled.",
	},
	{
		Name: "metadata.log.segment.ms", Type: Long, Default: int64(604800000),
		Doc: "The age in milliseconds at which a metadata log segment is rolled.",
	},
	{
		Name: "metadata.max.retention.bytes", Type: Long, Default: int64(104857600),
		Doc: "The maximum total size in bytes of the metadata log and its snapshots. " +
			"Only data covered by a newer snapshot is deleted, and a controller keeps its two newest snapshots. " +
			"A negative value means no limit.",
	},
	{
		Name: "metadata.max.retention.ms", Type: Long, Default: int64(604800000),
		Doc: "The time in milliseconds for which metadata log segments and snapshots are retained. " +
			"Only data covered by a newer snapshot is deleted. A negative value means no limit.",
	},
	{
		Name: "metadata.max.idle.interval.ms", Type: Int, Default: int32(500), Validator: atLeast(0), Importance: Low,
		Doc: "The interval in milliseconds at which an idle active controller writes a no-op record, so that " +
			"followers can observe progress. 0 disables no-op records.",
	},
	{
		Name: "internal.metadata.log.segment.bytes", Type: Int, Importance: Low, Internal: true,
		Doc: "Overrides metadata.log.segment.bytes and has no lower bound. For testing only.",
	},
	{
		Name:       "internal.metadata.max.batch.size.in.bytes",
		Type:       Int,
		Default:    int32(8388608),
		Importance: Low,
		Internal:   true,
		Doc:        "The maximum size in bytes of a batch of metadata records.",
	},
	{
		Name:       "internal.metadata.delete.delay.millis",
		Type:       Long,
		Default:    int64(60000),
		Importance: Low,
		Internal:   true,
		Doc:        "The delay in milliseconds before deleted metadata log files are removed from disk.",
	},
	{
		Name: "controller.quorum.voters", Type: List, Default: []string{}, Validator: quorumVoters{},
		Doc: "The static controller quorum, as a comma-separated list of id@host:port entries. " +
			"For a dynamic quorum, leave this empty and set controller.quorum.bootstrap.servers.",
	},
	{
		Name: "controller.quorum.bootstrap.servers", Type: List, Default: []string{}, Validator: bootstrapServers{},
		Doc: "A comma-separated list of host:port pairs used to discover the controller quorum. " +
			"If all of these controllers have empty log directories, they create a new cluster.",
	},
	{
		Name: "controller.quorum.election.timeout.ms", Type: Int, Default: int32(1000), Validator: atLeast(0),
		Doc: "The time in milliseconds that a candidate controller waits for votes before it starts a new election.",
	},
	{
		Name: "controller.quorum.fetch.timeout.ms", Type: Int, Default: int32(2000), Validator: atLeast(0),
		Doc: "The time in milliseconds without contact after which a follower starts an election and a leader resigns.",
	},
	{
		Name: "controller.quorum.election.backoff.max.ms", Type: Int, Default: int32(1000), Validator: atLeast(0),
		Doc: "The maximum backoff in milliseconds before a failed election is retried.",
	},
	{
		Name:       "controller.quorum.append.linger.ms",
		Type:       Int,
		Default:    int32(25),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc: "The time in milliseconds for which the active controller batches records before writing them " +
			"to disk.",
	},
	{
		Name:       "controller.quorum.request.timeout.ms",
		Type:       Int,
		Default:    int32(2000),
		Validator:  atLeast(0),
		Importance: Medium,
		Doc: "The timeout in milliseconds for requests between controllers. " +
			"A request that times out is retried.",
	},
	{
		Name:       "controller.quorum.retry.backoff.ms",
		Type:       Int,
		Default:    int32(20),
		Validator:  atLeast(0),
		Importance: Low,
		Doc:        "The backoff in milliseconds before a failed request between controllers is retried.",
	},
	{
		Name: "controller.quorum.auto.join.enable", Type: Boolean, Default: false, Importance: Low,
		Doc: "Whether a controller that is not a voter joins the quorum automatically. If the key is not set, a " +
			"controller joins only once, after it has started with an empty disk or its disk was replaced.",
	},
	{
		Name:       "controller.quorum.fetch.snapshot.max.bytes",
		Type:       Int,
		Default:    int32(1048576),
		Validator:  atLeast(1),
		Importance: Low,
		Doc:        "The maximum number of bytes of a metadata snapshot to fetch in one request.",
	},
	{
		Name:       "controller.quorum.fetch.max.bytes",
		Type:       Int,
		Default:    int32(1048576),
		Validator:  atLeast(1),
		Importance: Low,
		Doc:        "The maximum number of bytes of the metadata log to fetch in one request.",
	},
}

// KRaftSettings holds the KRaft settings. Each field is named after its configuration key. Negative durations are not
// clamped to zero.
type KRaftSettings struct {
	InitialBrokerRegistrationTimeout          time.Duration // initial.broker.registration.timeout.ms
	BrokerHeartbeatInterval                   time.Duration // broker.heartbeat.interval.ms
	BrokerSessionTimeout                      time.Duration // broker.session.timeout.ms
	FailureDetectionTimeout                   time.Duration // moldau.failure.detection.timeout.ms
	AutoDemotionEnable                        bool          // moldau.demotion.auto.enable
	MetadataLogMaxRecordBytesBetweenSnapshots int64         // metadata.log.max.record.bytes.between.snapshots
	MetadataLogMaxSnapshotInterval            time.Duration // metadata.log.max.snapshot.interval.ms
	MetadataLogSegmentBytes                   int           // metadata.log.segment.bytes
	MetadataLogSegment                        time.Duration // metadata.log.segment.ms
	MetadataMaxRetentionBytes                 int64         // metadata.max.retention.bytes
	MetadataMaxRetention                      time.Duration // metadata.max.retention.ms
	MetadataMaxIdleInterval                   time.Duration // metadata.max.idle.interval.ms
	ControllerQuorumElectionTimeout           time.Duration // controller.quorum.election.timeout.ms
	ControllerQuorumRequestTimeout            time.Duration // controller.quorum.request.timeout.ms
	ControllerQuorumFetchMaxBytes             int           // controller.quorum.fetch.max.bytes
	ControllerQuorumFetchSnapshotMaxBytes     int           // controller.quorum.fetch.snapshot.max.bytes
	ControllerQuorumAutoJoinEnable            bool          // controller.quorum.auto.join.enable
}

func kraftSettings(v values) KRaftSettings {
	return KRaftSettings{
		InitialBrokerRegistrationTimeout: v.duration("initial.broker.registration.timeout.ms",
			time.Millisecond),
		BrokerHeartbeatInterval:                   v.duration("broker.heartbeat.interval.ms", time.Millisecond),
		BrokerSessionTimeout:                      v.duration("broker.session.timeout.ms", time.Millisecond),
		FailureDetectionTimeout:                   v.duration("moldau.failure.detection.timeout.ms", time.Millisecond),
		AutoDemotionEnable:                        v.bool("moldau.demotion.auto.enable"),
		MetadataLogMaxRecordBytesBetweenSnapshots: v.int64("metadata.log.max.record.bytes.between.snapshots"),
		MetadataLogMaxSnapshotInterval: v.duration("metadata.log.max.snapshot.interval.ms",
			time.Millisecond),
		MetadataLogSegmentBytes:   v.int("metadata.log.segment.bytes"),
		MetadataLogSegment:        v.duration("metadata.log.segment.ms", time.Millisecond),
		MetadataMaxRetentionBytes: v.int64("metadata.max.retention.bytes"),
		MetadataMaxRetention:      v.duration("metadata.max.retention.ms", time.Millisecond),
		MetadataMaxIdleInterval:   v.duration("metadata.max.idle.interval.ms", time.Millisecond),
		ControllerQuorumElectionTimeout: v.duration("controller.quorum.election.timeout.ms",
			time.Millisecond),
		ControllerQuorumRequestTimeout:        v.duration("controller.quorum.request.timeout.ms", time.Millisecond),
		ControllerQuorumFetchMaxBytes:         v.int("controller.quorum.fetch.max.bytes"),
		ControllerQuorumFetchSnapshotMaxBytes: v.int("controller.quorum.fetch.snapshot.max.bytes"),
		ControllerQuorumAutoJoinEnable:        v.bool("controller.quorum.auto.join.enable"),
	}
}
