package metrics

// id names a row of the table.
type id int

// The metrics, in the order in which they are shown.
const (
	buildInfo id = iota
	nodeInfo
	brokerState
	requestHandlerIdle
	networkProcessorIdle
	diskReadBytes
	diskWriteBytes

	messagesIn
	bytesIn
	bytesRejected
	invalidSchemaRecords
	bytesOut
	replicationBytesOut
	replicationBytesIn
	totalProduceRequests
	failedProduceRequests
	totalFetchRequests
	failedFetchRequests

	requests
	errorsOfRequests
	totalTime
	localTime
	remoteTime
	responseQueueTime
	responseSendTime
	throttleTime
	requestBytes
	responseBytes
	requestsInFlight
	memoryPoolUsed
	memoryPoolAvailable

	connectionCount
	connectionCreation
	connectionClose
	connectionsBySoftware
	connectionsClosed
	connectionsRefused
	acceptorBlocked
	successfulAuthentication
	failedAuthentication
	successfulReauthentication
	failedReauthentication
	authenticationNoReauth
	expiredConnectionsKilled
	certificateExpiry
	httpRejections

	produceByteRate
	produceThrottleTime
	fetchByteRate
	fetchThrottleTime
	requestTimeShare
	requestThrottleTime
	mutationTokens
	mutationThrottleTime
	throttled

	leaderCount
	partitionCount
	offlineReplicaCount
	underReplicatedPartitions
	underMinISRPartitionCount
	atMinISRPartitionCount
	reassigningPartitions
	isrShrinks
	isrExpands
	maxLag
	consumerLag
	leaderReplicationRate
	followerReplicationRate
	alterLogDirsRate
	producerIDCount
	purgatorySize
	fetchSessions
	fetchSessionPartitions
	fetchSessionEvictions

	aclCount
	authorizations
	auditLines

	logSize
	logStartOffset
	logEndOffset
	numLogSegments
	lastStableOffsetLag
	underReplicated
	underMinISR
	atMinISR
	replicasCount
	inSyncReplicasCount
	partitionCurrentOffset
	partitionOldestOffset
	partitionLeader
	partitionLeaderIsPreferred

	logFlush
	remainingLogsToRecover
	offlineLogDirectoryCount
	logDirectoryOffline
	logDirSize
	logDirTotal
	logDirUsable
	logDirShort
	logDirUnclean

	cleanerMaxDirty
	cleanerSinceLastRun
	uncleanablePartitions
	uncleanableBytes
	cleanerMaxDelay
	cleanerCleanTime
	cleanerBufferUtilization
	cleanerRecopy
	cleanerDeadThreads
	openFiles

	totalShareFetchRequests
	failedShareFetchRequests
	totalShareAcknowledgementRequests
	failedShareAcknowledgementRequests
	shareSessions
	shareSessionPartitions
	shareSessionEvictions
	recordAcknowledgements
	sharePartitionLoadTime
	shareStateWrites
	deadLetters
	deadLetterProduces
	failedDeadLetterProduces
	deadLettersDropped
	inFlightMessages
	inFlightBatches
	acquisitionLockTimeouts

	transactionLoadTimeMax
	transactionLoadTimeAvg
	transactionsCompleted
	transactionsEnding
	unknownDestinationQueueSize
	verificationFailures
	verificationTime
	partitionsWithLateTransactions
	hangingTransactionsEnded

	numGroups
	numGroupsPreparingRebalance
	numGroupsCompletingRebalance
	numGroupsStable
	numGroupsEmpty
	numGroupsDead
	groupCount
	consumerGroupCount
	consumerGroupRebalances
	shareGroupCount
	shareGroupRebalances
	streamsGroupCount
	streamsGroupRebalances
	numOffsets
	groupPartitions
	groupState
	groupMembers
	groupOffset
	groupLag
	groupLagSeconds

	activeControllerCount
	activeBrokerCount
	fencedBrokerCount
	globalTopicCount
	globalPartitionCount
	offlinePartitionsCount
	preferredReplicaImbalanceCount
	uncleanLeaderElections
	raftCurrentLeader
	raftCurrentEpoch
	raftHighWatermark
	raftLogEndOffset
	raftVoters
	raftCurrentState
	raftCurrentVote
	raftAppendRecordsRate
	raftFetchRecordsRate
	raftCommitLatencyAvg
	raftCommitLatencyMax
	raftElectionLatencyAvg
	raftElectionLatencyMax
	lastAppliedRecordLag
	metadataErrorCount
	lastAppliedRecordOffset
	metadataLag
	brokers
	brokerInfo
	topicPartitions

	clientInstances
	clientInfo
	clientPushesForwarded
	dropped
	numMetrics
)

// metrics is the table of all metrics but those of the Go runtime and the process,
// which are client_golang's.
var metrics = [numMetrics]metric{
	buildInfo: {"moldau_build_info", []string{"version", "revision", "goversion"}, gauge, "What this binary was built from; always 1."},
	nodeInfo:  {"moldau_node_info", []string{"cluster", "node", "roles"}, gauge, "Which node of which cluster this is; always 1."},
	brokerState: {
		"kafka.server:type=KafkaServer,name=BrokerState", nil, gauge,
		"0 not running, 1 starting, 2 recovering logs, 3 running, 6 controlled shutdown, 7 shutting down.",
	},

	requestHandlerIdle:   {"kafka.server:type=KafkaRequestHandlerPool,name=RequestHandlerAvgIdlePercent", nil, gauge, idleHelp},
	networkProcessorIdle: {"kafka.network:type=SocketServer,name=NetworkProcessorAvgIdlePercent", nil, gauge, idleHelp},
	diskReadBytes:        {"kafka.server:type=KafkaServer,name=linux-disk-read-bytes", nil, gauge, "Bytes that the process has read from disks. Linux only."},
	diskWriteBytes:       {"kafka.server:type=KafkaServer,name=linux-disk-write-bytes", nil, gauge, "Bytes that the process has written to disks. Linux only."},

	messagesIn:    topicMeter("MessagesIn", "Records appended."),
	bytesIn:       topicMeter("BytesIn", "Bytes appended, as producers sent them."),
	bytesRejected: topicMeter("BytesRejected", "Bytes of batches that were too large."),
	bytesOut:      topicMeter("BytesOut", "Bytes of records sent to consumers."),
	invalidSchemaRecords: {
		"moldau_schema_invalid_records_total",
		[]string{"topic"},
		counter,
		"Records that have failed the schema validation of their topic, refused or only counted. Without the label: of all topics.",
	},
	replicationBytesOut: {
		"kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesOutPerSec", nil, counter,
		"Bytes of records sent to followers.",
	},
	replicationBytesIn: {
		"kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesInPerSec", nil, counter,
		"Bytes of records that came from the leaders of partitions followed here.",
	},
	totalProduceRequests:  topicMeter("TotalProduceRequests", "Partitions in produce requests."),
	failedProduceRequests: topicMeter("FailedProduceRequests", "Partitions in produce requests that got an error."),
	totalFetchRequests:    topicMeter("TotalFetchRequests", "Partitions in fetch requests."),
	failedFetchRequests:   topicMeter("FailedFetchRequests", "Partitions in fetch requests that got an error."),

	requests: {"kafka.network:type=RequestMetrics,name=RequestsPerSec,request=*,version=*", nil, counter, "Requests that were answered, or needed no answer."},
	errorsOfRequests: {
		"kafka.network:type=RequestMetrics,name=ErrorsPerSec,request=*,error=*", nil, counter,
		"Error codes in responses, NONE among them. A response may have many, such as one per partition.",
	},
	totalTime:         requestTime("TotalTimeMs", "from when the request was read whole until the response was sent"),
	localTime:         requestTime("LocalTimeMs", "in which the request was handled by this broker"),
	remoteTime:        requestTime("RemoteTimeMs", "in which it waited: for replicas, for records, for the controller, for a rebalance"),
	responseQueueTime: requestTime("ResponseQueueTimeMs", "in which the response waited for the responses of earlier requests of the connection"),
	responseSendTime:  requestTime("ResponseSendTimeMs", "in which the response was written"),
	throttleTime:      requestTime("ThrottleTimeMs", "for which quotas muted the connection"),
	requestBytes:      {"kafka.network:type=RequestMetrics,name=RequestBytes,request=*", nil, histogram, "Sizes of requests."},
	responseBytes:     {"moldau_response_bytes", []string{"request"}, histogram, "Sizes of responses."},
	requestsInFlight:  {"moldau_requests_in_flight", nil, gauge, "Requests that were read and are not answered yet."},
	memoryPoolUsed:    {"kafka.network:type=SocketServer,name=MemoryPoolUsed", nil, gauge, "Bytes of requests in flight."},
	memoryPoolAvailable: {
		"kafka.network:type=SocketServer,name=MemoryPoolAvailable", nil, gauge,
		"Bytes that are left of queued.max.request.bytes; 2^63-1 without that bound.",
	},

	connectionCount:    {"kafka.server:type=socket-server-metrics,listener=*#connection-count", nil, gauge, "Open connections."},
	connectionCreation: {"kafka.server:type=socket-server-metrics,listener=*#connection-creation-total", nil, counter, "Connections that were accepted."},
	connectionClose:    {"kafka.server:type=socket-server-metrics,listener=*#connection-close-total", nil, counter, "Connections that were closed."},
	connectionsBySoftware: {
		"kafka.server:type=socket-server-metrics,clientSoftwareName=*,clientSoftwareVersion=*,listener=*#connections", nil, gauge,
		"Open connections by what the clients say they are; the commonest kinds, and others.",
	},
	connectionsClosed: {
		"moldau_connections_closed_total",
		[]string{"listener", "reason"},
		counter,
		"Connections that were closed, by why: client, idle, malformed, handler, io_error, shutdown, inter_broker, stalled.",
	},
	connectionsRefused: {"moldau_connections_refused_total", []string{"listener"}, counter, "Connections closed at the door by max.connections.per.ip, or since the process may not have more open files."},
	successfulAuthentication: {
		"kafka.server:type=socket-server-metrics,listener=*#successful-authentication-total", nil, counter, "Connections that were let in by TLS or SASL.",
	},
	failedAuthentication: {
		"kafka.server:type=socket-server-metrics,listener=*#failed-authentication-total", nil, counter, "TLS handshakes and SASL logins that failed.",
	},
	successfulReauthentication: {
		"kafka.server:type=socket-server-metrics,listener=*#successful-reauthentication-total", nil, counter, "SASL logins that renewed a session.",
	},
	failedReauthentication: {
		"kafka.server:type=socket-server-metrics,listener=*#failed-reauthentication-total", nil, counter, "SASL logins that were to renew a session, and failed.",
	},
	authenticationNoReauth: {
		"kafka.server:type=socket-server-metrics,listener=*#successful-authentication-no-reauth-total", nil, counter, "SASL logins of clients that are too old to renew a session.",
	},
	expiredConnectionsKilled: {
		"kafka.server:type=socket-server-metrics,listener=*#expired-connections-killed-count", nil, gauge, "Connections that were closed for a request after the end of their session.",
	},
	httpRejections: {
		"moldau_http_rejections_total",
		[]string{"resource", "action"},
		counter,
		"HTTP requests, connections and consumer instances that met a limit: rejected, or revoked in favor of " +
			"another client.",
	},
	certificateExpiry: {
		"moldau_certificate_expiry_timestamp_seconds",
		[]string{"listener", "store", "subject"},
		gauge,
		"When a certificate of the keystore or truststore in use expires, in seconds since 1970.",
	},
	produceByteRate: {
		"kafka.server:type=Produce,user=*,client-id=*#byte-rate", nil, gauge,
		"Bytes a second that count against a producer_byte_rate. Of each kind of quota, the 200 clients that are closest to theirs are shown.",
	},
	produceThrottleTime: {
		"kafka.server:type=Produce,user=*,client-id=*#throttle-time", nil, gauge,
		"Mean of the milliseconds for which the client was lately throttled by its Produce quota.",
	},
	fetchByteRate: {
		"kafka.server:type=Fetch,user=*,client-id=*#byte-rate", nil, gauge,
		"Bytes a second that count against a consumer_byte_rate.",
	},
	fetchThrottleTime: {
		"kafka.server:type=Fetch,user=*,client-id=*#throttle-time", nil, gauge,
		"Mean of the milliseconds for which the client was lately throttled by its Fetch quota.",
	},
	requestTimeShare: {
		"kafka.server:type=Request,user=*,client-id=*#request-time", nil, gauge,
		"Percent of a processor that count against a request_percentage.",
	},
	requestThrottleTime: {
		"kafka.server:type=Request,user=*,client-id=*#throttle-time", nil, gauge,
		"Mean of the milliseconds for which the client was lately throttled by its Request quota.",
	},
	mutationTokens: {
		"kafka.server:type=ControllerMutation,user=*,client-id=*#tokens", nil, gauge,
		"Partitions that a controller_mutation_rate allows at once; below 0 is a debt.",
	},
	mutationThrottleTime: {
		"kafka.server:type=ControllerMutation,user=*,client-id=*#throttle-time", nil, gauge,
		"Mean of the milliseconds for which the client was lately throttled by its ControllerMutation quota.",
	},
	throttled: {"moldau_quota_throttle_seconds_total", []string{"quota"}, counter, "Time for which all clients together were told to wait."},
	acceptorBlocked: {
		"moldau_acceptor_blocked_seconds_total",
		[]string{"listener"},
		counter,
		"Time for which a listener did not accept because of max.connections or max.connection.creation.rate.",
	},

	leaderCount:               replicaManager("LeaderCount", gauge, "Partitions that this broker leads."),
	partitionCount:            replicaManager("PartitionCount", gauge, "Partitions that this broker has a replica of."),
	offlineReplicaCount:       replicaManager("OfflineReplicaCount", gauge, "Replicas of this broker whose log directory is offline."),
	underReplicatedPartitions: replicaManager("UnderReplicatedPartitions", gauge, "Partitions led here with replicas that are not in sync."),
	underMinISRPartitionCount: replicaManager("UnderMinIsrPartitionCount", gauge, "Partitions led here with fewer replicas in sync than min.insync.replicas."),
	atMinISRPartitionCount:    replicaManager("AtMinIsrPartitionCount", gauge, "Partitions led here with exactly min.insync.replicas in sync."),
	reassigningPartitions:     replicaManager("ReassigningPartitions", gauge, "Partitions led here that are being reassigned."),
	isrShrinks:                replicaManager("IsrShrinksPerSec", counter, "Times that an in-sync replica set of a partition led here became smaller."),
	isrExpands:                replicaManager("IsrExpandsPerSec", counter, "Times that an in-sync replica set of a partition led here became larger."),
	maxLag: {
		"kafka.server:type=ReplicaFetcherManager,name=MaxLag,clientId=*", nil, gauge,
		"Committed records that the replica which lacks most has not got from its leader yet.",
	},
	leaderReplicationRate: {
		"kafka.server:type=LeaderReplication#byte-rate", nil, gauge,
		"Bytes a second that count against leader.replication.throttled.rate.",
	},
	followerReplicationRate: {
		"kafka.server:type=FollowerReplication#byte-rate", nil, gauge,
		"Bytes a second that count against follower.replication.throttled.rate.",
	},
	alterLogDirsRate: {
		"kafka.server:type=AlterLogDirsReplication#byte-rate", nil, gauge,
		"Bytes a second that are copied between log directories.",
	},
	consumerLag: {
		"kafka.server:type=FetcherLagMetrics,name=ConsumerLag,clientId=*,topic=*,partition=*", nil, gauge,
		"Committed records that a replica of this broker has not got from its leader yet.",
	},
	producerIDCount: replicaManager("ProducerIdCount", gauge, "Idempotent producers whose state is kept, counted once for each partition."),
	purgatorySize: {
		"kafka.server:type=DelayedOperationPurgatory,name=PurgatorySize,delayedOperation=*", nil, gauge,
		"Requests that wait: produces for replicas and disks, fetches for records.",
	},
	fetchSessions:          {"kafka.server:type=FetchSessionCache,name=NumIncrementalFetchSessions", nil, gauge, "Fetch sessions."},
	fetchSessionPartitions: {"kafka.server:type=FetchSessionCache,name=NumIncrementalFetchPartitionsCached", nil, gauge, "Partitions in fetch sessions."},
	fetchSessionEvictions: {
		"kafka.server:type=FetchSessionCache,name=IncrementalFetchSessionEvictionsPerSec", nil, counter,
		"Fetch sessions that lost their place to another one.",
	},

	aclCount:       {"kafka.server:type=plugins#acls-total-count", nil, gauge, "ACLs that the node's authorizer has."},
	authorizations: {"moldau_authorizations_total", []string{"result"}, counter, "Rights that requests needed, allowed or denied. Kafka has them as rates per minute."},
	auditLines:     {"moldau_audit_lines_total", []string{"to", "result"}, counter, "Lines of the audit trail for the file or the topic: written, or lost since the queue was full."},

	logSize:             partitionLog("Size", "Bytes of records on disk."),
	logStartOffset:      partitionLog("LogStartOffset", "First offset."),
	logEndOffset:        partitionLog("LogEndOffset", "Offset that the next record gets."),
	numLogSegments:      partitionLog("NumLogSegments", "Segments."),
	lastStableOffsetLag: partition("LastStableOffsetLag", "Records below the high watermark that readers of committed transactions cannot read yet."),
	underReplicated:     partition("UnderReplicated", "Whether replicas of a partition led here are not in sync."),
	underMinISR:         partition("UnderMinIsr", "Whether fewer replicas of a partition led here are in sync than min.insync.replicas."),

	atMinISR:                   partition("AtMinIsr", "Whether exactly min.insync.replicas replicas of a partition led here are in sync."),
	replicasCount:              partition("ReplicasCount", "Replicas of a partition led here."),
	inSyncReplicasCount:        partition("InSyncReplicasCount", "Replicas of a partition led here that are in sync."),
	partitionCurrentOffset:     exporterPartition("current_offset", "End of the committed records of a partition led here."),
	partitionOldestOffset:      exporterPartition("oldest_offset", "First offset of a partition led here."),
	partitionLeader:            exporterPartition("leader", "Node id of the leader, this node."),
	partitionLeaderIsPreferred: exporterPartition("leader_is_preferred", "Whether the leader is the first of the replicas."),

	logFlush: {"kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs", nil, histogram, "Time to sync a segment to disk."},
	remainingLogsToRecover: {
		"kafka.log:type=LogManager,name=remainingLogsToRecover", nil, gauge,
		"Logs that are still to be opened at the start.",
	},
	offlineLogDirectoryCount: {"kafka.log:type=LogManager,name=OfflineLogDirectoryCount", nil, gauge, "Log directories that are offline."},
	logDirectoryOffline:      {"kafka.log:type=LogManager,name=LogDirectoryOffline,logDirectory=*", nil, gauge, "Whether the log directory is offline."},
	logDirSize:               logDirectory("size_bytes", "Bytes of records in the log directory."),
	logDirTotal:              logDirectory("total_bytes", "Size of the file system that the log directory is on."),
	logDirUsable:             logDirectory("usable_bytes", "Free space of the file system that the log directory is on; 0 also while what is left is too little for a write."),
	logDirShort:              logDirectory("refuses_writes", "Whether the log directory takes no writes, since its disk is full or too many files are open. Reads go on, and writes again by themselves."),
	logDirUnclean:            logDirectory("unclean_start", "Whether the logs of the directory were recovered at this start, since it had not been shut down cleanly."),

	cleanerMaxDirty:          {"kafka.log:type=LogCleanerManager,name=max-dirty-percent", nil, gauge, "The largest part of a compacted log that is not compacted yet and could be."},
	cleanerSinceLastRun:      {"kafka.log:type=LogCleanerManager,name=time-since-last-run-ms", nil, gauge, "Time since the log cleaner last looked for a log to clean."},
	uncleanablePartitions:    {"kafka.log:type=LogCleanerManager,name=uncleanable-partitions-count,logDirectory=*", nil, gauge, "Partitions whose last cleaning has failed."},
	uncleanableBytes:         {"kafka.log:type=LogCleanerManager,name=uncleanable-bytes,logDirectory=*", nil, gauge, "Dirty bytes of the partitions whose last cleaning has failed."},
	cleanerMaxDelay:          {"kafka.log:type=LogCleaner,name=max-compaction-delay-secs", nil, gauge, "By how much max.compaction.lag.ms had passed at most when the log cleaner last looked."},
	cleanerCleanTime:         {"kafka.log:type=LogCleaner,name=max-clean-time-secs", nil, gauge, "How long the last cleaning took."},
	cleanerBufferUtilization: {"kafka.log:type=LogCleaner,name=max-buffer-utilization-percent", nil, gauge, "How much of its share of log.cleaner.dedupe.buffer.size the last cleaning filled with keys."},
	cleanerRecopy:            {"kafka.log:type=LogCleaner,name=cleaner-recopy-percent", nil, gauge, "How much of what the last cleaning read has stayed."},
	cleanerDeadThreads:       {"kafka.log:type=LogCleaner,name=DeadThreadCount", nil, gauge, "Always 0: an error ends one cleaning, and makes its partition uncleanable."},
	openFiles:                {"moldau_log_open_files", nil, gauge, "Files of logs that are open."},

	totalShareFetchRequests:            topicMeter("TotalShareFetchRequests", "Partitions in answers to share fetches."),
	failedShareFetchRequests:           topicMeter("FailedShareFetchRequests", "Partitions in share fetches that got an error."),
	totalShareAcknowledgementRequests:  topicMeter("TotalShareAcknowledgementRequests", "Partitions in requests with acknowledgements."),
	failedShareAcknowledgementRequests: topicMeter("FailedShareAcknowledgementRequests", "Partitions whose acknowledgements got an error."),
	shareSessions: {
		mbean: "kafka.server:type=ShareSessionCache,name=ShareSessionsCount", kind: gauge,
		help: "Share sessions; at most group.share.max.share.sessions.",
	},
	shareSessionPartitions: {
		mbean: "kafka.server:type=ShareSessionCache,name=SharePartitionsCount", kind: gauge,
		help: "Partitions in all share sessions.",
	},
	shareSessionEvictions: {
		mbean: "kafka.server:type=ShareSessionCache,name=ShareSessionEvictionsPerSec", kind: counter,
		help: "Share sessions that have ended with their connections, without being closed.",
	},
	recordAcknowledgements: {
		mbean: "kafka.server:type=ShareGroupMetrics,name=RecordAcknowledgementsPerSec,ackType=*", kind: counter,
		help: "Records that members of share groups have acknowledged.",
	},
	sharePartitionLoadTime: {
		mbean: "kafka.server:type=ShareGroupMetrics,name=PartitionLoadTimeMs", kind: histogram,
		help: "How long share partitions took to get their state from the share coordinator.",
	},
	shareStateWrites: {
		mbean: "kafka.server:type=share-coordinator-metrics#write-total", kind: counter,
		help: "Records that requests have had this share coordinator write.",
	},
	deadLetters: {
		mbean: "kafka.server:type=ShareGroupMetrics,name=DeadLetterQueueRecordCount", kind: gauge,
		help: "Records written to dead-letter queues, of all groups.",
	},
	deadLetterProduces: {
		mbean: "kafka.server:type=ShareGroupMetrics,name=DeadLetterQueueTotalProduceRequestsPerSec", kind: counter,
		help: "Attempts to write a batch to a dead-letter queue.",
	},
	failedDeadLetterProduces: {
		mbean: "kafka.server:type=ShareGroupMetrics,name=DeadLetterQueueFailedProduceRequestsPerSec", kind: counter,
		help: "Attempts to write a batch to a dead-letter queue that have failed.",
	},
	deadLettersDropped: {
		mbean: "moldau_share_dead_letters_dropped_total", kind: counter,
		help: "Records that were archived although their dead-letter queue does not take them. The log says why.",
	},
	inFlightMessages: {
		mbean: "kafka.server:type=SharePartitionMetrics,name=InFlightMessageCount,group=*,topic=*,partition=*", kind: gauge,
		help: "Offsets from the oldest record that a share group has not finished to the newest that it got.",
	},
	inFlightBatches: {
		mbean: "kafka.server:type=SharePartitionMetrics,name=InFlightBatchCount,group=*,topic=*,partition=*", kind: gauge,
		help: "Ranges in which the records in flight are kept.",
	},
	acquisitionLockTimeouts: {
		mbean: "kafka.server:type=SharePartitionMetrics,name=AcquisitionLockTimeoutPerSec,group=*,topic=*,partition=*", kind: counter,
		help: "Records whose locks have expired since the share partition was loaded.",
	},

	transactionLoadTimeMax: {
		mbean: "kafka.server:type=transaction-coordinator-metrics#partition-load-time-max", kind: gauge,
		help: "Milliseconds that it has taken at most to load a partition of __transaction_state, since the start.",
	},
	transactionLoadTimeAvg: {
		mbean: "kafka.server:type=transaction-coordinator-metrics#partition-load-time-avg", kind: gauge,
		help: "Milliseconds that it has taken on average to load a partition of __transaction_state, since the start.",
	},
	transactionsCompleted: {
		mbean: "moldau_transactions_completed_total", kind: counter, own: []string{"result"},
		help: "Transactions whose markers this coordinator has delivered, by commit and abort.",
	},
	transactionsEnding: {
		mbean: "moldau_transactions_ending", kind: gauge,
		help: "Transactions that are decided, and whose markers are on their way.",
	},
	unknownDestinationQueueSize: {
		mbean: "kafka.coordinator.transaction:type=TransactionMarkerChannelManager,name=UnknownDestinationQueueSize", kind: gauge,
		help: "Transaction markers that wait for their partition to get a leader.",
	},
	verificationFailures: {
		mbean: "kafka.server:type=AddPartitionsToTxnManager,name=VerificationFailureRate", kind: counter,
		help: "Partitions that a coordinator did not add to a transaction, or did not find in it.",
	},
	verificationTime: {
		mbean: "kafka.server:type=AddPartitionsToTxnManager,name=VerificationTimeMs", kind: histogram,
		help: "Milliseconds that the first batch of a transaction for a partition waits for the coordinator.",
	},
	partitionsWithLateTransactions: {
		mbean: "kafka.server:type=ReplicaManager,name=PartitionsWithLateTransactionsCount", kind: gauge,
		help: "Partitions led here in which a transaction has been open for five minutes longer than transaction.max.timeout.ms.",
	},
	hangingTransactionsEnded: {
		mbean: "moldau_transactions_hanging_ended_total", kind: counter,
		help: "Transactions that this leader has ended in a partition because no coordinator knew of them.",
	},

	numGroups:                    groupMetadata("NumGroups", "Groups."),
	numGroupsPreparingRebalance:  groupMetadata("NumGroupsPreparingRebalance", "Classic groups that wait for members to join."),
	numGroupsCompletingRebalance: groupMetadata("NumGroupsCompletingRebalance", "Classic groups that wait for the assignment."),
	numGroupsStable:              groupMetadata("NumGroupsStable", "Classic groups that are stable."),
	numGroupsEmpty:               groupMetadata("NumGroupsEmpty", "Classic groups without members."),
	numGroupsDead:                groupMetadata("NumGroupsDead", "Classic groups that are about to be gone."),
	groupCount:                   {"kafka.server:type=group-coordinator-metrics,protocol=*#group-count", nil, gauge, "Groups by protocol."},
	consumerGroupCount:           groupsByState("consumer"),
	consumerGroupRebalances:      groupRebalances("consumer"),
	shareGroupCount:              groupsByState("share"),
	shareGroupRebalances:         groupRebalances("share"),
	streamsGroupCount:            groupsByState("streams"),
	streamsGroupRebalances:       groupRebalances("streams"),
	numOffsets:                   groupMetadata("NumOffsets", "Committed offsets of the groups that are shown."),
	groupPartitions: {
		"kafka.server:type=group-coordinator-metrics,state=*#num-partitions", nil, gauge,
		"Partitions of __consumer_offsets that this broker coordinates: active, loading, or failed.",
	},
	groupState:   {"moldau_group_state", []string{"group", "state"}, gauge, "The state that the group is in; always 1."},
	groupMembers: {"moldau_group_members", []string{"group"}, gauge, "Members of the group."},
	groupOffset:  groupPartition("offset", "Committed offset; of a share group, the first that it is not done with."),
	groupLag:     groupPartition("lag", "Records between the committed offset and the high watermark, without those that a share group is done with."),
	groupLagSeconds: groupPartition("lag_seconds",
		"Age of the oldest record that is not committed, by its timestamp; 0 when there is none."),

	activeControllerCount:  kafkaController("ActiveControllerCount", "1 on the active controller, else 0."),
	activeBrokerCount:      kafkaController("ActiveBrokerCount", "Brokers that clients may use."),
	fencedBrokerCount:      kafkaController("FencedBrokerCount", "Brokers that are registered but kept from clients."),
	globalTopicCount:       kafkaController("GlobalTopicCount", "Topics of the cluster."),
	globalPartitionCount:   kafkaController("GlobalPartitionCount", "Partitions of the cluster."),
	offlinePartitionsCount: kafkaController("OfflinePartitionsCount", "Partitions of the cluster without a leader."),
	preferredReplicaImbalanceCount: kafkaController("PreferredReplicaImbalanceCount",
		"Partitions of the cluster that are not led by their first replica."),
	uncleanLeaderElections: {
		"kafka.controller:type=ControllerStats,name=UncleanLeaderElectionsPerSec", nil, counter,
		"Leaders that were elected although they were not in sync: records may be lost.",
	},
	raftCurrentLeader: raft("current-leader", "Node id of the active controller; -1 if none is known."),
	raftCurrentEpoch:  raft("current-epoch", "Epoch of the quorum."),
	raftHighWatermark: raft("high-watermark", "End of the committed metadata."),
	raftLogEndOffset:  raft("log-end-offset", "End of this node's metadata log."),
	raftVoters:        raft("number-of-voters", "Voters of the quorum."),
	raftCurrentState: {
		"kafka.server:type=raft-metrics,current-state=*#current-state", nil, gauge,
		"What this node is in the quorum: leader, candidate, prospective, follower, unattached or observer; always 1.",
	},
	raftCurrentVote:         raft("current-vote", "Node id that this node has voted for in this epoch; -1 for none."),
	raftAppendRecordsRate:   raft("append-records-rate", "Metadata records per second written as the leader"+sinceRead),
	raftFetchRecordsRate:    raft("fetch-records-rate", "Metadata records per second got from the leader"+sinceRead),
	raftCommitLatencyAvg:    raft("commit-latency-avg", "Milliseconds from writing metadata as the leader to its commit, on average"+sinceRead+orNaN),
	raftCommitLatencyMax:    raft("commit-latency-max", "Milliseconds from writing metadata as the leader to its commit, at most"+sinceRead+orNaN),
	raftElectionLatencyAvg:  raft("election-latency-avg", "Milliseconds that it took this node to be elected, on average"+sinceRead+orNaN),
	raftElectionLatencyMax:  raft("election-latency-max", "Milliseconds that it took this node to be elected, at most"+sinceRead+orNaN),
	lastAppliedRecordLag:    kafkaController("LastAppliedRecordLagMs", "Age in milliseconds of the newest metadata record that this controller has applied; 0 on the active one."),
	metadataErrorCount:      kafkaController("MetadataErrorCount", "Times that this controller has failed to work on the metadata."),
	lastAppliedRecordOffset: {"kafka.server:type=broker-metadata-metrics#last-applied-record-offset", nil, gauge, "Last offset of the metadata that this broker has applied."},
	metadataLag:             {"moldau_metadata_lag", nil, gauge, "Committed metadata records that this broker has not applied yet."},

	brokers:         {"kafka_brokers", nil, gauge, "Brokers of the cluster. The active controller tells it, so that it is there once."},
	brokerInfo:      {"kafka_broker_info", []string{"id", "address"}, gauge, "A broker of the cluster, as clients reach it; always 1. The active controller tells it."},
	topicPartitions: {"kafka_topic_partitions", []string{"topic"}, gauge, "Partitions of the topic. The active controller tells it."},

	clientInstances: {"kafka.server:type=client-metrics#instance-count", nil, gauge, "Clients that ask this broker for subscriptions to their metrics, or push them."},
	clientInfo: {
		"moldau_client_info",
		[]string{"client_id", "client_instance_id", "client_software_name", "client_software_version", "client_source_address", "principal"},
		gauge, "A client whose own metrics are shown, under names that begin with kafka_client_; always 1.",
	},
	clientPushesForwarded: {"moldau_client_pushes_forwarded_total", []string{"result"}, counter, "Pushes of clients' metrics for moldau.telemetry.otlp.url: sent or lost."},
	dropped: {
		"moldau_metrics_dropped",
		[]string{"what"},
		gauge,
		"Topics, partitions, groups and metrics of clients that have no series of their own, because of moldau.metrics.max.*.",
	},
}

// sinceRead is of gauges that tell of a span of time. Apache Kafka has one of its own.
const (
	sinceRead = ", since the metrics were read before."
	orNaN     = " NaN if there was none."
)

func topicMeter(name, help string) metric {
	return metric{"kafka.server:type=BrokerTopicMetrics,name=" + name + "PerSec,topic=*", nil, counter, help + " Without the label: of all topics, deleted ones included."}
}

func requestTime(name, help string) metric {
	return metric{"kafka.network:type=RequestMetrics,name=" + name + ",request=*", nil, histogram, "Time " + help + "."}
}

func replicaManager(name string, k kind, help string) metric {
	return metric{"kafka.server:type=ReplicaManager,name=" + name, nil, k, help}
}

func partitionLog(name, help string) metric {
	return metric{"kafka.log:type=Log,name=" + name + ",topic=*,partition=*", nil, gauge, help}
}

func partition(name, help string) metric {
	return metric{"kafka.cluster:type=Partition,name=" + name + ",topic=*,partition=*", nil, gauge, help}
}

// exporterPartition is a metric of kafka_exporter that no other has the value of.
func exporterPartition(name, help string) metric {
	return metric{"kafka_topic_partition_" + name, []string{"topic", "partition"}, gauge, help}
}

// idleHelp is of metrics that in Apache Kafka are about threads, which there are none of.
const idleHelp = "Share of the machine's CPU time that this node has not used since the metrics were read before, from 0 to 1."

func logDirectory(name, help string) metric {
	return metric{"moldau_log_directory_" + name, []string{"logdirectory"}, gauge, help}
}

func groupMetadata(name, help string) metric {
	return metric{"kafka.coordinator.group:type=GroupMetadataManager,name=" + name, nil, gauge, help}
}

func groupsByState(groupType string) metric {
	return metric{"kafka.server:type=group-coordinator-metrics,state=*#" + groupType + "-group-count", nil, gauge, "Groups of the " + groupType + " protocol, by state."}
}

func groupRebalances(groupType string) metric {
	return metric{"kafka.server:type=group-coordinator-metrics#" + groupType + "-group-rebalance-count", nil, gauge, "New epochs of " + groupType + " groups since the start."}
}

func groupPartition(name, help string) metric {
	return metric{"moldau_group_" + name, []string{"group", "topic", "partition"}, gauge, help}
}

func kafkaController(name, help string) metric {
	return metric{"kafka.controller:type=KafkaController,name=" + name, nil, gauge, help}
}

func raft(name, help string) metric {
	return metric{"kafka.server:type=raft-metrics#" + name, nil, gauge, help}
}
