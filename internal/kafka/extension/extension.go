// Package extension lists Moldau's private extensions to the Kafka protocol and to the KRaft records.
//
// Moldau adds no API keys and no API versions. An extension is a tagged field (KIP-482), which Apache Kafka and its
// clients skip, or a special value in an existing field. The tag numbers are far above Kafka's own, which count from 0.
// A number must be unique within the structure that carries it, and it must never change or be reused.
//
// Declare every new extension here. The subpackages define the payloads that both brokers and clients read.
package extension

// These tagged fields are exchanged between clients and brokers. A broker sets one in a response only if the request
// has it.
const (
	// DiagnosticsTag carries data for the diagnosis of consumer lag in DescribeGroups, DescribeProducers and
	// ListOffsets. Package observed defines the payloads.
	DiagnosticsTag = 20_000

	// CleanerStatusTag carries the compaction status of partitions in DescribeLogDirs. Package cleanertag defines the
	// payload.
	CleanerStatusTag = 0x4d43
)

// These tagged fields are exchanged between nodes.
const (
	// RelayTag is the tagged field of DescribeCluster in which an HTTP service forwards a request to another broker and
	// receives the response. It requires the CLUSTER_ACTION permission.
	RelayTag = 20_000

	// TransactionListingTag carries, in ListTransactions, the state of a transaction coordinator for the detection of
	// hanging transactions. Package txn defines the payload.
	TransactionListingTag = 10_000

	// LogReportTag carries, in BrokerHeartbeat, the last epoch and the end offset of logs, so that the controller can
	// elect the most complete replica. Package logreport defines the payloads.
	LogReportTag = 0x4d4c

	// FetchMinPriorityTag is a tagged field of Fetch. A broker sets it when it fetches the metadata log, to tell the
	// controller that the disk holding its own copy of that log is full.
	FetchMinPriorityTag = 20_000
)

// FormerISRTag is the tagged field of PartitionRecord and PartitionChangeRecord that lists the replicas which have left
// the ISR and the eligible leader replicas since the leader last synced its log. After a power failure they may have
// the only copy of acknowledged records (ADR 9).
const FormerISRTag = 0x4d46

// AddressTokenPrefix marks a client software version (KIP-511) as a token that stands for an end user's IP address. An
// HTTP service sends such a token when it connects on behalf of a user, so that ACLs and the audit log see the user's
// address.
const AddressTokenPrefix = "for-"
