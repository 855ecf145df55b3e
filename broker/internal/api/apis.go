package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/clients"
	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/configs"
	"moldau.dev/moldau/broker/internal/api/controllers"
	"moldau.dev/moldau/broker/internal/api/credentials"
	"moldau.dev/moldau/broker/internal/api/groups"
	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/api/transactions"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handlers are the handlers of every group of APIs, and what ApiVersions tells
// of the node.
type Handlers struct {
	Data    *records.Handlers
	Groups  *groups.Handlers
	Txns    *transactions.Handlers
	Topics  *topics.Handlers
	Configs *configs.Handlers
	Cluster *cluster.Handlers
	Clients *clients.Handlers
	// Credentials are the users of SCRAM, and delegation tokens.
	Credentials *credentials.Handlers
	// Controllers serve the listeners of controllers.
	Controllers *controllers.Handlers

	// Forward hands a request to the active controller.
	Forward   request.Handler
	Image     func() *metadata.Image
	ClusterID string
	NodeID    kafka.NodeID
	// KRaftVersion is the level of kraft.version, which is no part of the Image.
	KRaftVersion func() int16
}

// Table lists every API of the node. Both kinds of listeners are served from it. An API
// that is another one there has a row for each.
func Table(h Handlers) []API {
	versions := &apiVersions{image: h.Image, clusterID: h.ClusterID, nodeID: h.NodeID, kraftVersion: h.KRaftVersion}
	forwarded := &envelopes{active: h.Controllers.CheckActive}
	table := []API{
		// librdkafka takes a broker that does not offer version 0 of Produce for
		// one that cannot compress (KAFKA-18659).
		{Key: kmsg.Produce, Min: 3, Max: 13, Listeners: Broker, Access: ByHandler, Quota: ProduceBytes, Raw: h.Data.Produce},
		{Key: kmsg.Fetch, Min: 4, AdvertisedMin: 4, Max: 18, Listeners: Broker, Access: ByHandler, Quota: FetchBytes, Raw: h.Data.Fetch},
		row(kmsg.ListOffsets, 1, 11, Broker, ByHandler, RequestTime, request.Adapt(h.Data.ListOffsets)),
		row(kmsg.Metadata, 0, 13, Broker, ByHandler, RequestTime, request.Adapt(h.Topics.Metadata)),
		remote(kmsg.CreateTopics, 2, 7, Broker|Controller, ByHandler, Mutations, request.Adapt(h.Topics.CreateTopics)),
		remote(kmsg.DeleteTopics, 1, 6, Broker|Controller, ByHandler, Mutations, request.Adapt(h.Topics.DeleteTopics)),
		remote(kmsg.CreatePartitions, 0, 3, Broker|Controller, ByHandler, Mutations, request.Adapt(h.Topics.CreatePartitions)),
		row(kmsg.DescribeTopicPartitions, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Topics.DescribeTopicPartitions)),
		row(kmsg.DescribeConfigs, 1, 4, Broker|Controller, ByHandler, RequestTime, request.Adapt(h.Configs.DescribeConfigs)),
		remote(kmsg.AlterConfigs, 0, 2, Broker|Controller, ByHandler, RequestTime, request.Adapt(h.Configs.AlterConfigs)),
		remote(kmsg.IncrementalAlterConfigs, 0, 1, Broker|Controller, ByHandler, RequestTime, request.Adapt(h.Configs.IncrementalAlterConfigs)),
		row(kmsg.ListConfigResources, 0, 1, Broker, kmsg.ACLOperationDescribeConfigs, RequestTime, request.Adapt(h.Configs.ListConfigResources)),
		row(kmsg.DescribeClientQuotas, 0, 1, Broker, kmsg.ACLOperationDescribeConfigs, RequestTime, request.Adapt(h.Configs.DescribeClientQuotas)),
		remote(kmsg.AlterClientQuotas, 0, 1, Broker|Controller, kmsg.ACLOperationAlterConfigs, RequestTime, h.Forward),
		{Key: kmsg.GetTelemetrySubscriptions, Listeners: Broker, Access: Anybody, Advertised: h.Clients.Wanted, Handle: request.Adapt(h.Clients.GetTelemetrySubscriptions)},
		{Key: kmsg.PushTelemetry, Listeners: Broker, Access: Anybody, Advertised: h.Clients.Wanted, Handle: request.Adapt(h.Clients.PushTelemetry)},
		row(kmsg.DescribeCluster, 0, 2, Broker|Controller, ByHandler, RequestTime, request.Adapt(h.Cluster.DescribeCluster)),
		row(kmsg.DescribeACLs, 1, 3, Broker|Controller, kmsg.ACLOperationDescribe, RequestTime, request.Adapt(h.Cluster.DescribeACLs)),
		remote(kmsg.CreateACLs, 1, 3, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.DeleteACLs, 1, 3, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		row(kmsg.AlterReplicaLogDirs, 1, 2, Broker, kmsg.ACLOperationAlter, RequestTime, request.Adapt(h.Cluster.AlterReplicaLogDirs)),
		row(kmsg.DescribeLogDirs, 1, 5, Broker, kmsg.ACLOperationDescribe, RequestTime, request.Adapt(h.Cluster.DescribeLogDirs)),
		remote(kmsg.DescribeQuorum, 0, 2, Broker|Controller, kmsg.ACLOperationDescribe, NoQuota, h.Forward),
		remote(kmsg.UpdateFeatures, 0, 2, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.UnregisterBroker, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.UnregisterController, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.ElectLeaders, 0, 2, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.AlterPartitionAssignments, 0, 1, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.ListPartitionReassignments, 0, 0, Broker|Controller, kmsg.ACLOperationDescribe, RequestTime, h.Forward),
		remote(kmsg.OffsetCommit, 2, 10, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.OffsetCommit)),
		remote(kmsg.OffsetFetch, 1, 10, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.OffsetFetch)),
		row(kmsg.FindCoordinator, 0, 6, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.FindCoordinator)),
		remote(kmsg.JoinGroup, 0, 9, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.JoinGroup)),
		remote(kmsg.Heartbeat, 0, 4, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.Heartbeat)),
		remote(kmsg.LeaveGroup, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.LeaveGroup)),
		remote(kmsg.SyncGroup, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.SyncGroup)),
		remote(kmsg.ConsumerGroupHeartbeat, 0, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.ConsumerGroupHeartbeat)),
		remote(kmsg.ConsumerGroupDescribe, 0, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.ConsumerGroupDescribe)),
		remote(kmsg.DescribeGroups, 0, 6, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.DescribeGroups)),
		remote(kmsg.ListGroups, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.ListGroups)),
		remote(kmsg.DeleteGroups, 0, 3, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.DeleteGroups)),
		remote(kmsg.OffsetDelete, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.OffsetDelete)),
		row(kmsg.ApiVersions, 0, 5, Broker|Controller, Anybody, RequestTime, request.Adapt(versions.ApiVersions)),
		row(kmsg.SASLHandshake, 0, 1, Broker|Controller, Anybody, RequestTime, refuseLogin),
		row(kmsg.SASLAuthenticate, 0, 2, Broker|Controller, Anybody, RequestTime, refuseLogin),
		row(kmsg.DescribeUserSCRAMCredentials, 0, 0, Broker|Controller, kmsg.ACLOperationDescribe, RequestTime, request.Adapt(h.Credentials.DescribeUserScramCredentials)),
		remote(kmsg.AlterUserSCRAMCredentials, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remote(kmsg.CreateDelegationToken, 1, 3, Broker|Controller, ByHandler, RequestTime, h.Credentials.CreateDelegationToken),
		remote(kmsg.RenewDelegationToken, 1, 2, Broker|Controller, Anybody, RequestTime, h.Credentials.RenewDelegationToken),
		remote(kmsg.ExpireDelegationToken, 1, 2, Broker|Controller, Anybody, RequestTime, h.Credentials.ExpireDelegationToken),
		row(kmsg.DescribeDelegationToken, 1, 3, Broker|Controller, ByHandler, RequestTime, request.Adapt(h.Credentials.DescribeDelegationToken)),
		remote(kmsg.DeleteRecords, 0, 2, Broker, ByHandler, RequestTime, request.Adapt(h.Data.DeleteRecords)),
		remote(kmsg.InitProducerID, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Data.InitProducerID)),
		remote(kmsg.AddPartitionsToTxn, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Txns.AddPartitionsToTxn)),
		remote(kmsg.AddOffsetsToTxn, 0, 4, Broker, ByHandler, RequestTime, request.Adapt(h.Txns.AddOffsetsToTxn)),
		remote(kmsg.EndTxn, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Txns.EndTxn)),
		remote(kmsg.WriteTxnMarkers, 1, 2, Broker, ByHandler, NoQuota, request.Adapt(h.Txns.WriteTxnMarkers)),
		remote(kmsg.TxnOffsetCommit, 0, 6, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.TxnOffsetCommit)),
		remote(kmsg.ShareGroupHeartbeat, 1, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.ShareGroupHeartbeat)),
		remote(kmsg.ShareGroupDescribe, 1, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.ShareGroupDescribe)),
		remote(kmsg.DescribeShareGroupOffsets, 0, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.DescribeShareGroupOffsets)),
		remote(kmsg.AlterShareGroupOffsets, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.AlterShareGroupOffsets)),
		remote(kmsg.DeleteShareGroupOffsets, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.DeleteShareGroupOffsets)),
		remote(kmsg.StreamsGroupHeartbeat, 0, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.StreamsGroupHeartbeat)),
		remote(kmsg.StreamsGroupDescribe, 0, 1, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.StreamsGroupDescribe)),
		remote(kmsg.DescribeTransactions, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Txns.DescribeTransactions)),
		remote(kmsg.ListTransactions, 0, 2, Broker, ByHandler, RequestTime, request.Adapt(h.Txns.ListTransactions)),
		row(kmsg.OffsetForLeaderEpoch, 2, 4, Broker, ByHandler, RequestTime, request.Adapt(h.Data.OffsetForLeaderEpoch)),
		row(kmsg.DescribeProducers, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Data.DescribeProducers)),
		{Key: kmsg.ShareFetch, Min: 1, AdvertisedMin: 1, Max: 2, Listeners: Broker, Access: ByHandler, Quota: FetchBytes, Raw: h.Data.ShareFetch},
		remote(kmsg.ShareAcknowledge, 1, 2, Broker, ByHandler, RequestTime, request.Adapt(h.Data.ShareAcknowledge)),
		remote(kmsg.InitializeShareGroupState, 0, 0, Broker, kmsg.ACLOperationClusterAction, RequestTime, h.Data.ShareState),
		remote(kmsg.ReadShareGroupState, 0, 0, Broker, kmsg.ACLOperationClusterAction, RequestTime, h.Data.ShareState),
		remote(kmsg.WriteShareGroupState, 0, 1, Broker, kmsg.ACLOperationClusterAction, RequestTime, h.Data.ShareState),
		remote(kmsg.DeleteShareGroupState, 0, 0, Broker, kmsg.ACLOperationClusterAction, RequestTime, h.Data.ShareState),
		remote(kmsg.ReadShareGroupStateSummary, 0, 1, Broker, kmsg.ACLOperationClusterAction, RequestTime, h.Data.ShareState),
		{Key: kmsg.Fetch, Min: 4, AdvertisedMin: 4, Max: 18, Listeners: Controller, Access: ByHandler, Quota: FetchBytes, Remote: true, Handle: request.Adapt(h.Controllers.Fetch)},
		remote(kmsg.FetchSnapshot, 0, 1, Controller, kmsg.ACLOperationClusterAction, NoQuota, request.Adapt(h.Controllers.FetchSnapshot)),
		remote(kmsg.BrokerRegistration, 0, 4, Controller, kmsg.ACLOperationClusterAction, RequestTime, controllers.Decide(h.Controllers, (*channel.Local).RegisterOther)),
		remote(kmsg.BrokerHeartbeat, 0, 2, Controller, kmsg.ACLOperationClusterAction, RequestTime,
			request.Adapt(h.Controllers.BrokerHeartbeat)),
		remote(kmsg.ControllerRegistration, 0, 0, Controller, kmsg.ACLOperationClusterAction, RequestTime, controllers.Decide(h.Controllers, (*channel.Local).RegisterController)),
		remote(kmsg.AllocateProducerIDs, 0, 0, Controller, kmsg.ACLOperationClusterAction, RequestTime, controllers.Decide(h.Controllers, (*channel.Local).AllocateProducerIDs)),
		remote(kmsg.AlterPartition, 2, 3, Controller, kmsg.ACLOperationClusterAction, NoQuota, controllers.Decide(h.Controllers, (*channel.Local).AlterPartition)),
		remote(kmsg.AssignReplicasToDirs, 0, 0, Controller, kmsg.ACLOperationClusterAction, RequestTime, controllers.Decide(h.Controllers, (*channel.Local).AssignReplicasToDirs)),
		remote(kmsg.AddRaftVoter, 0, 1, Broker|Controller, kmsg.ACLOperationAlter, NoQuota, h.Forward),
		remote(kmsg.RemoveRaftVoter, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, NoQuota, h.Forward),
		remote(kmsg.UpdateRaftVoter, 0, 0, Controller, kmsg.ACLOperationClusterAction, NoQuota, request.Adapt(h.Controllers.UpdateRaftVoter)),
		row(kmsg.Key(protocol.RaftMessagesKey), 0, 0, Controller, kmsg.ACLOperationClusterAction, NoQuota, request.Adapt(h.Controllers.RaftMessages)),
		{Key: kmsg.Envelope, Listeners: Controller, Access: kmsg.ACLOperationClusterAction, Quota: RequestTime, Remote: true, Handle: request.Adapt(forwarded.Envelope)},
	}
	versions.table, forwarded.table = table, table
	return table
}

// row is an API that advertises what it serves.
func row(key kmsg.Key, first, last int16, listeners Listener, access kmsg.ACLOperation, quota Quota, handle request.Handler) API {
	return API{Key: key, Min: first, AdvertisedMin: first, Max: last, Listeners: listeners, Access: access, Quota: quota, Handle: handle}
}

// remote is a row whose handler mostly waits for others.
func remote(key kmsg.Key, first, last int16, listeners Listener, access kmsg.ACLOperation, quota Quota, handle request.Handler) API {
	api := row(key, first, last, listeners, access, quota, handle)
	api.Remote = true
	return api
}
