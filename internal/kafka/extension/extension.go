// Package extension lists Moldau's private extensions to the Kafka protocol and to the KRaft records.
//
// Moldau adds no API keys and no API versions. An extension is a tagged field (KIP-482), which Apache Kafka and its
// clients skip, or a special value in an existing field. The tag numbers are far above Kafka's own, which count from 0.
// A number must be unique within the structure that carries it, and it must never change or be reused.
//
// Declare every new extension here. The subpackages define the payloads that both brokers and clients read. Package rpc
// lists the private calls, which are the fields that replace the meaning of their request.
package extension

// These tagged fields are exchanged between clients and brokers. A broker includes a tagged field in a response only if
// the request contains the same tag.
const (
	// DiagnosticsTag carries data for the diagnosis of consumer lag in DescribeGroups, DescribeProducers, ListOffsets,
	// OffsetFetch and DescribeShareGroupOffsets. AbortedTimestampsTag can accompany it in a ListOffsets response.
	// Package observed defines the payloads.
	DiagnosticsTag       = 20_000
	AbortedTimestampsTag = 20_003

	// KeptCommitTag carries the prepared state of a transactional ID's last kept transaction that was committed
	// (KIP-939) in DescribeTransactions. The payload is text: the producer ID, a colon, and the epoch.
	KeptCommitTag = 20_160

	// CleanerStatusTag carries the compaction status of partitions in DescribeLogDirs. Package cleanertag defines the
	// payload.
	CleanerStatusTag = 0x4d43

	// ScrubTag starts a broker's scrub in AlterReplicaLogDirs, and carries its results in DescribeLogDirs. Package
	// scrubtag defines the payloads.
	ScrubTag = 20_070

	// HistoryTag carries a broker's recent traffic and consumer lag in DescribeCluster. Package historytag defines the
	// payloads.
	HistoryTag = 20_001

	// OperationTag carries a call to the active controller, and its result, in ListPartitionReassignments and
	// AlterPartitionReassignments. Package operations defines the calls.
	OperationTag = 20_002

	// ServicesTag carries the URLs of a broker's HTTP services in DescribeCluster, and LoginTokenTag a token with which
	// the client logs in to them. Package servicetag defines the payloads.
	ServicesTag   = 20_150
	LoginTokenTag = 20_151

	// NodeReportTag carries the facts about a node that 'moldau doctor' checks in DescribeCluster. Package nodetag
	// defines the payloads.
	NodeReportTag = 20_050
	// StoreTag carries most private calls in DescribeCluster (package rpc), and the status of tiered partitions in
	// DescribeLogDirs (package storetag). In Metadata, it holds the name of a read-only topic's mirror.
	StoreTag = 20_080
)

// These tagged fields are exchanged between nodes.
const (
	// RelayTag is the tagged field of DescribeCluster in which an HTTP service forwards a request to another broker and
	// receives the response. It requires the CLUSTER_ACTION permission.
	RelayTag = 20_000

	// RepairFetchTag is an empty tagged field of Fetch, with which a broker copies records to repair its own replica.
	// It requires the CLUSTER_ACTION permission. Any replica responds, with verified batches up to its log end offset.
	RepairFetchTag = 20_071

	// IdleWaitTag is a tagged field of a follower's Fetch request. It holds a time in milliseconds as JSON, which
	// replaces MaxWaitMs while no partition of the fetch session changes.
	IdleWaitTag = 20_170

	// EndLongPollTag is an empty tagged field of ApiVersions. A node that returns it ends a follower's long poll as
	// soon as the next request arrives on the same connection.
	EndLongPollTag = 20_171

	// SuccessorTag is a tagged field of a partition in AlterPartition. It holds the ID of an in-sync replica as JSON. A
	// leader whose replica is damaged uses it to ask for the election of that replica.
	SuccessorTag = 20_072

	// TransactionListingTag is a tagged field of ListTransactions. It carries a transaction coordinator's state, which
	// is used to detect hanging transactions. Package txn defines the payload.
	TransactionListingTag = 10_000

	// LogReportTag is a tagged field of BrokerHeartbeat. It carries the last leader epoch and the end offset of
	// partition logs, so that the controller can elect the most complete replica. Package logreport defines the
	// payloads.
	LogReportTag = 0x4d4c

	// LoadReportTag is a tagged field of BrokerHeartbeat. The controller uses it to request a broker's disk usage,
	// partition sizes and traffic, and the broker to send them. Package loadreport defines the payload.
	LoadReportTag = 20_031
	// NodeDirectoriesTag is a tagged field of BrokerRegistration and ControllerRegistration. It lists the IDs of all
	// directories of the node as JSON, so that the controller can tell a decommissioned node from a new one.
	NodeDirectoriesTag = 20_020

	// LivenessTag is a tagged field of BrokerHeartbeat. It turns the request into a poll that a controller responds to
	// when it wants a sign of life from the sender. Package liveness defines the payloads.
	LivenessTag = 20_060

	// FetchMinPriorityTag is a tagged field of Fetch requests for the metadata log. A broker sets it to tell the
	// controller that the broker's metadata log directory is full.
	FetchMinPriorityTag = 20_000

	// ControllerStateTag is a tagged field of DescribeCluster on a controller listener. It carries the controller's
	// identity and its view of the quorum. Package probe defines the payload.
	ControllerStateTag = 20_040

	// RestoreTag, StoreViewTag and MirrorTag are tagged fields of AllocateProducerIds. They carry the private calls
	// metadata.RestoreStep, metadata.ReportStoreView and metadata.ChangeMirror.
	RestoreTag   = 20_090
	StoreViewTag = 20_091
	MirrorTag    = 20_180

	// DisklessTag is a tagged field of DescribeCluster that carries a private call about diskless topics, and its
	// result. Package diskless defines the payloads.
	DisklessTag = 20_190

	// UserTag is a tagged field of Envelope. It holds the user for whom a service has sent the forwarded request.
	// Package usertag defines the payload.
	UserTag = 20_110
)

// FormerISRTag is a tagged field of PartitionRecord and PartitionChangeRecord. It lists the replicas that have left
// both the ISR and the eligible leader replicas since the leader last synced its log to disk. After a power failure,
// these replicas may have the only copy of acknowledged records (ADR 9).
const FormerISRTag = 0x4d46

// MoveReasonTag is a tagged field of PartitionRecord and PartitionChangeRecord. It marks a reassignment that the
// balancer started, and tells why (ADR 11).
const MoveReasonTag = 20_030

// UserCreatedTag is a tagged field of UserScramCredentialRecord. It holds the time at which the user got its first
// credential, so that a user who was deleted and created again can be told from the earlier one.
const UserCreatedTag = 20_111

// MirroredOffsetTag marks offsets that a mirror has copied from another cluster. It is an empty tagged field of a
// committed offset in __consumer_offsets and in an OffsetFetch response, and of a start offset in a
// DescribeShareGroupOffsets response for all topics. In the record ShareGroupStatePartitionMetadata, it holds the
// share.Origin of partitions.
const MirroredOffsetTag = 20_181

// ShareStateTag is a tagged field of the records in __share_group_state, and of the requests that read and write them.
// It holds a share partition's state for retries and expiry. Package sharestate defines the payload.
const ShareStateTag = 20_200

// RemoteSegmentTag is a tagged field of the records in __remote_log_metadata. Package remotemeta defines the payloads.
const RemoteSegmentTag = 20_081

// DisklessFeature is a feature in the registration of a broker that can serve diskless topics (ADR 25). It is never
// finalized, so it does not keep Apache Kafka from reading the metadata.
const DisklessFeature = "moldau.diskless.version"

// StoreViewFeature is like DisklessFeature, for a broker that reports its object store with StoreViewTag.
const StoreViewFeature = "moldau.store.view.version"

// DelayFeature is like DisklessFeature, for a broker that can serve delay topics (ADR 26).
const DelayFeature = "moldau.delay.version"

// DemotionFeature is like DisklessFeature, for a broker that reports symptoms (ADR 30).
const DemotionFeature = "moldau.demotion.version"

// The 2⁵⁶ producer IDs from FirstDelayProducerID on are reserved for the deliveries from delay topics (ADR 26).
const (
	FirstDelayProducerID = 0x5d << 56
	NumDelayProducerIDs  = 1 << 56
)

// IsDelayProducer reports whether a producer ID is reserved for the deliveries from delay topics.
func IsDelayProducer[ID ~int64](id ID) bool {
	return id&^(NumDelayProducerIDs-1) == FirstDelayProducerID
}

// AddressTokenPrefix is a prefix of the client software version in ApiVersions (KIP-511). It indicates that the field
// holds a token that identifies an end user's IP address. Moldau's HTTP services send this token when they connect on
// behalf of a user, so that ACLs and the audit log use the user's address.
const AddressTokenPrefix = "for-"

// TicketMechanism is the SASL mechanism with which the HTTP services of a broker log in as a user who has presented a
// login token or a certificate (ADR 22). Brokers do not list it among their mechanisms.
const TicketMechanism = "MOLDAU-TICKET"

// UserSeparator divides the client software version in ApiVersions into the version itself and the user for whom a
// service has opened the connection. Package usertag defines the encoding.
const UserSeparator = "-for-user-"

// BackgroundSuffix ends the client software name in ApiVersions if the connection belongs to the background work of a
// node (ADR 23). A broker then serves it after other connections, and does not count it as a producer. The broker
// ignores the suffix unless the client may work for other users, as for UserSeparator.
const BackgroundSuffix = "-background"

// WarmupClientTag is a client tag in StreamsGroupHeartbeat (KIP-1071). With the value "true", a member states that it
// reports its task offsets and task end offsets. If all members of a group have the tag, the coordinator assigns
// warm-up tasks even if the group configuration does not set streams.num.warmup.replicas.
const WarmupClientTag = "moldau.warmup"

// SessionTimeoutClientTag is a client tag in StreamsGroupHeartbeat with which a member shortens its own session
// timeout. The value is in milliseconds. The member must send heartbeats often enough, whatever interval it is told.
const SessionTimeoutClientTag = "moldau.session.timeout.ms"

// RankClientTag is a client tag in StreamsGroupHeartbeat. If all members of a group have it, and the tasks cannot be
// divided evenly, the members whose values come first in byte order get the remainder.
const RankClientTag = "moldau.rank"
