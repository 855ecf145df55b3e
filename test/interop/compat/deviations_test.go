//go:build e2e

package compat

import "regexp"

// deviation is where Moldau answers otherwise than Apache Kafka on purpose. The
// code that does has a comment that begins with "Differs from Kafka".
type deviation struct {
	// Regular expressions for the whole of the names.
	scenario, step, field string
	// Regular expressions for the values; "-" is a field that is not there.
	kafka, moldau string
	// reason says why it is better so for users.
	reason string
	used   bool
}

var deviations = []deviation{
	{
		scenario: "Files: .*", step: `.*-\d+(/.*index)?`, field: `.*index|file|surplus|entry 0|size`, kafka: "-|0 bytes|12 bytes|there|[0-9a-f]*|depends.*", moldau: "-|missing",
		reason: "a log that is shorter than index.interval.bytes has no index files: nobody needs them, and an idle partition costs two files less",
	},
	{
		scenario: "Files: .*", step: `.*-\d+(/.*snapshot)?`, field: `.*snapshot|file|version`, kafka: "-|there|1", moldau: "-|missing",
		reason: "where no producer has written there is no snapshot of producers",
	},
	{
		scenario: "Files: .*", step: `.*-\d+(/leader-epoch-checkpoint)?`, field: "leader-epoch-checkpoint|file|0|1|0 0", kafka: "-|there|8 bytes", moldau: "-|missing",
		reason: "the file comes with the first batch of an epoch, an empty log has none",
	},
	{
		scenario: "Files: what all scenarios have left", step: `(delete|delete-both|list-empty)-0(/leader-epoch-checkpoint)?`, field: `leader-epoch-checkpoint|0 \d`, kafka: "8 bytes|there", moldau: "4 bytes|-",
		reason: "an epoch of which no record is left is forgotten when the broker stops leading",
	},
	{
		scenario: "Files: deleted records", step: `deleted-0(/000000000000000000[02]0\.(log|index))?`, field: ".*", kafka: ".*", moldau: "-|missing",
		reason: "segments whose records were all deleted go at once, and not at the next check of retention",
	},
	{
		scenario: "Files: checkpoints", step: `(\.|cleaner-offset-checkpoint)`, field: "cleaner-offset-checkpoint|file|0", kafka: "-|there", moldau: "-|missing",
		reason: "the cleaner's is written when it has first cleaned a log",
	},
	{
		scenario: "Files: checkpoints", step: `(log-start|recovery-point|replication)-offset-checkpoint`, field: `\d+`, kafka: "there|-|missing", moldau: "there|-|missing",
		reason: "the last line has a checksum, in the form of a partition that there is none of: a flipped bit must not hide records",
	},
	{
		scenario: "Consumer groups: .*", step: "a group without settings.*", field: "HeartbeatIntervalMillis", kafka: "5000", moldau: "500",
		reason: "after a new assignment members are asked to come back sooner, so that partitions move in a second and not in ten",
	},
	{
		scenario: "ShareFetch: .*", step: ".*", field: `.*CurrentLeader\.Leader(ID|Epoch)`, kafka: "0", moldau: "-1",
		reason: "beside an error, franz-go takes zeros for the advice to go to broker 0, and reads the partition no more",
	},
	{
		scenario: "ShareFetch: extreme.*", step: "MaxBytes -.*: the request.*", field: `.*\.ErrorCode`,
		kafka: "UNKNOWN_SERVER_ERROR", moldau: "INVALID_REQUEST",
		reason: "a negative MaxBytes is the client's error, so Moldau returns INVALID_REQUEST",
	},
	{
		scenario: "ShareFetch: extreme.*", step: "unknown mode .*: the (request|next).*",
		field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka fails a request with an unknown acquire mode with UNKNOWN_SERVER_ERROR; " +
			"Moldau returns INVALID_REQUEST for each partition",
	},
	{
		scenario: "ShareFetch: extreme.*", step: "MaxBytes 150: the request.*", field: `.*\.Records`,
		kafka: ".*; 57 of 93 bytes of the batch at 8.*", moldau: "base 4, [^;]*; ",
		reason: "Moldau leaves out a last batch that MaxBytes has cut: none of its records is acquired",
	},
	{
		scenario: "ShareFetch: extreme.*", step: "BatchSize (0|-.*): the request.*", field: `.*\.AcquiredRecords.*`,
		kafka: ".*", moldau: ".*",
		reason: "with a BatchSize below 1 Kafka adds a range of acquired records that ends before it begins",
	},
	{
		scenario: "GetTelemetrySubscriptions.*", step: ".*", field: "DeltaTemporality", kafka: "true", moldau: "false",
		reason: "cumulative sums are what Prometheus takes, and stay true when a push is lost",
	},
	{
		scenario: "Produce: .*|InitProducerId: .*|Transactions: fencing.*|ShareFetch: (sessions|extreme|renewals).*",
		step:     ".*", field: `(.*\.)?ErrorMessage`, kafka: "null", moldau: "some words",
		reason: "Kafka has no message for this error, Moldau says what is wrong",
	},
	{
		scenario: "Produce: what is no batch, .*", step: "surplus.*|.*second cut", field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka acknowledges the first batch and drops the bytes after it without a word, or takes them for a broken batch; Moldau refuses the request with INVALID_RECORD",
	},
	{
		scenario: "Share groups: members.*", step: "the first joins", field: "HeartbeatIntervalMillis", kafka: "5000", moldau: "500",
		reason: "a member whose partitions are being initialized is asked to come back sooner, so that a new group begins after a second and not after five",
	},
	{
		scenario: "Share groups: members.*", step: ".* member id", field: "ErrorMessage", kafka: "null", moldau: "some words",
		reason: "Kafka has no message for this error, Moldau says what is wrong",
	},
	{
		scenario: "Share groups: members.*", step: "heartbeat 1, in epoch 3", field: "Assignment.*", kafka: ".*", moldau: ".*",
		reason: "a member that has missed an answer is told its partitions again: otherwise nobody reads them",
	},
	{
		scenario: "Streams groups: .*", step: ".*the answer was lost", field: "(Active|Standby|Warmup)Tasks.*", kafka: ".*", moldau: ".*",
		reason: "a member that reports other tasks than it is to have is told them again: otherwise nobody runs them after a lost answer",
	},
	{
		scenario: "Produce: what is no batch, .*", step: "length 49", field: `.*\.ErrorCode`, kafka: "CORRUPT_MESSAGE", moldau: "INVALID_RECORD",
		reason: "the bytes after the batch are an error of the client's, which sending again does not heal",
	},
	{
		scenario: "Produce: what is no batch, .*", step: "length huge", field: `.*\.ErrorCode`, kafka: "UNKNOWN_SERVER_ERROR", moldau: "CORRUPT_MESSAGE",
		reason: "an error of the client's is named, and not the server's",
	},
	{
		scenario: "Produce: what is no batch, .*", step: "null", field: ".*", kafka: "-|no answer", moldau: ".*",
		reason: "Kafka leaves the client without an answer, Moldau says INVALID_RECORD",
	},
	{
		scenario: "Every API and version, on the controller's listener.*", step: "Describe(UserSCRAMCredentials|DelegationToken) .*", field: `ErrorCode|ErrorMessage|Results.*`, kafka: ".*", moldau: ".*",
		reason: "Kafka's controllers offer these requests and fail at them, Moldau's answer as brokers do",
	},
	{
		scenario: "Produce: what is named twice", step: ".*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka drops one of the two batches without a word, Moldau appends and answers both",
	},
	{
		scenario: "Produce: .*", step: "(codec|gzip|snappy|lz4|zstd|a varint).*", field: `.*\.ErrorCode`, kafka: "UNKNOWN_SERVER_ERROR", moldau: "INVALID_RECORD|UNSUPPORTED_COMPRESSION_TYPE",
		reason: "an error of the client's is named, and not the server's",
	},
	{
		scenario: "Produce: offset deltas.*", step: ".*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka stores wrong offset deltas of uncompressed records, at which consumers fail, and answers UNKNOWN_SERVER_ERROR for compressed ones; Moldau counts them anew",
	},
	{
		scenario: "Produce: LogAppendTime from the client", step: ".*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka stores a largest time that no record has; Moldau refuses the batch as Kafka does on topics with LogAppendTime",
	},
	{
		scenario: "Produce: (idempotent producers|sequences wrap)", step: ".*", field: `.*\.LogAppendTime`, kafka: "epoch-10000", moldau: "-1",
		reason: "to a duplicate Kafka answers the batch's largest timestamp as the append time, although the topic has CreateTime; with Moldau the client keeps its records' own timestamps",
	},
	{
		scenario: "Every API.*", step: "(Produce|ShareGroupHeartbeat|ShareFetch|ShareAcknowledge) v.*", field: `(.*\.)?ErrorMessage`, kafka: "null", moldau: "some words",
		reason: "Kafka has no message for this error, Moldau says what is wrong",
	},
	{
		scenario: "Every API.*every byte.*", step: "(Fetch v[456], byte 16|ListOffsets v.*, byte [45]) is .*", field: `.*\.ErrorCode`, kafka: "UNKNOWN_.*", moldau: "INVALID_REQUEST",
		reason: "an isolation level that does not exist is named, whatever else is wrong",
	},
	{
		scenario: "Every API.*every byte.*", step: "(Fetch v1|FetchSnapshot v).*", field: ".*", kafka: ".*", moldau: "connection closed|-",
		reason: "a tagged field that does not have the size it claims is as broken as any other, and the connection closed; Kafka does not heed the size",
	},
	{
		scenario: "Every API.*every byte.*|Controllers: the metadata log", step: "(FetchSnapshot v.*|.* snapshot.*)", field: ".*", kafka: "UNKNOWN_SERVER_ERROR|null|-", moldau: ".*",
		reason: "what is wrong with the partition is named, SNAPSHOT_NOT_FOUND or the leader epoch; Kafka fails to encode its answer",
	},
	{
		scenario: "Every API.*", step: "(Create|Describe|Delete)ACLs v.*", field: ".*", kafka: "connection closed|-", moldau: ".*",
		reason: "UNKNOWN for a type, an operation or a permission is answered with an error; Kafka closes the connection",
	},
	{
		scenario: "Every API.*every byte.*", step: "DeleteTopics v6, .*", field: ".*Error(Code|Message)", kafka: "INVALID_REQUEST|some words", moldau: "REQUEST_TIMED_OUT|null",
		reason: "the time of the request was over when it came, which is said first",
	},
	{
		scenario: "Every API.*every byte.*", step: ".*", field: ".*ErrorMessage", kafka: "null", moldau: "some words",
		reason: "Kafka has no message for this error, Moldau says what is wrong",
	},
	{
		scenario: "CreateTopics|ElectLeaders", step: "a timeout of .*", field: ".*ErrorMessage", kafka: "null", moldau: "some words",
		reason: "Kafka has no message for this error, Moldau says what is wrong",
	},
	{
		scenario: "Every API.*", step: "DescribeLogDirs.*", field: `Dirs.*\.Size`, kafka: ".*", moldau: ".*",
		reason: "some logs hold other records, from scenarios in which the brokers differ on purpose",
	},
	{
		scenario: "Transactions: torn.*", step: "late-commit", field: "value", kafka: "first debit", moldau: "first",
		reason: "on Kafka a late EndTxn commits half of the next transaction, which its client aborts (KAFKA-17754); Moldau keeps it whole",
	},
	{
		scenario: "Transactions: torn.*", step: "late-write", field: "value", kafka: "aborted committed", moldau: "committed",
		reason: "on Kafka a late write of an aborted transaction is committed with the next; Moldau refuses it",
	},
	{
		scenario: "Transactions: torn.*", step: "late-offset", field: "value", kafka: "1", moldau: "2",
		reason: "on Kafka a late TxnOffsetCommit takes back the offset of the next transaction; Moldau refuses it",
	},
	{
		scenario: "DeleteRecords", step: "a partition twice.*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "each entry of the request has an answer, also where a partition is named twice",
	},
	{
		scenario: "DescribeProducers", step: "a partition twice", field: ".*", kafka: ".*", moldau: ".*",
		reason: "a partition that is named twice is answered once: it may remember thousands of producers, and a request name it a million times",
	},
	{
		scenario: "DescribeProducers", step: ".*", field: `.*\.ErrorMessage`, kafka: "null", moldau: "some words",
		reason: "Kafka has no message for this error, Moldau says what is wrong",
	},
	{
		scenario: "Fetch: limits", step: "(at most -1 bytes|.*, -1 of a partition).*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka answers UNKNOWN_SERVER_ERROR to negative limits, Moldau takes them for 0",
	},
	{
		scenario: "Fetch: isolation levels", step: "level (2|-1).*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "an error of the client's, INVALID_REQUEST, is named for every partition, and not UNKNOWN_SERVER_ERROR",
	},
	{
		scenario: "ListOffsets: every version.*", step: ".*level (2|-1),.*", field: `.*\.ErrorCode`, kafka: "UNKNOWN_SERVER_ERROR", moldau: "INVALID_REQUEST|UNSUPPORTED_VERSION",
		reason: "an error of the client's is named, and not the server's",
	},
	{
		scenario: "ListOffsets: errors", step: "a (topic|partition) twice.*", field: ".*", kafka: ".*", moldau: ".*",
		reason: "each entry of the request has an answer, also where a partition is named twice",
	},
	{
		scenario: "ApiVersions: every version", step: "versions, v-1", field: ".*", kafka: ".*", moldau: ".*",
		reason: "a negative version is no request of any client's, and the connection is closed as for any other nonsense",
	},
	{
		scenario: "Metadata: topics by id", step: "the zero id and no name.*", field: `.*ErrorCode|.*\.Topic`, kafka: `UNKNOWN_SERVER_ERROR|""`, moldau: "INVALID_REQUEST|null",
		reason: "an error of the client's is named, and not the server's",
	},
	{
		scenario: "DescribeTopicPartitions", step: "invalid", field: ".*", kafka: ".*", moldau: ".*",
		reason: "Kafka answers UNKNOWN_SERVER_ERROR for all topics if one name is empty, Moldau answers for each",
	},
	{
		scenario: "DescribeGroups and ListGroups", step: "describe a group twice.*", field: `Groups(\[1\].*)?`, kafka: ".*", moldau: "1|-",
		reason: "a group that is named twice is described once: a small request is not answered with a thousand copies of a large group",
	},
	{
		scenario: "IncrementalAlterConfigs", step: "an unknown operation.*", field: ".*Error(Code|Message)", kafka: "UNKNOWN_SERVER_ERROR|null", moldau: "INVALID_REQUEST|some words",
		reason: "an error of the client's is named, and not the server's",
	},
	{
		scenario: "AlterConfigs", step: "a resource twice", field: ".*", kafka: "-|no answer", moldau: ".*",
		reason: "Kafka leaves the client without an answer, Moldau says INVALID_REQUEST",
	},
	{
		scenario: "UpdateFeatures", step: ".*, v1", field: `Results.*ErrorMessage`, kafka: "some words", moldau: "null",
		reason: "there is no message where there is no error",
	},
}

func deviationOf(scenario, step, field, kafka, moldau string) *deviation {
	for i := range deviations {
		d := &deviations[i]
		if matches(d.scenario, scenario) && matches(d.step, step) && matches(d.field, field) && matches(d.kafka, kafka) && matches(d.moldau, moldau) {
			return d
		}
	}
	return nil
}

func matches(pattern, s string) bool {
	return regexp.MustCompile(`^(?s:` + pattern + `)$`).MatchString(s)
}
