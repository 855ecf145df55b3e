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

// Handlers holds the handlers of all API groups, and the node information that ApiVersions needs.
type Handlers struct {
	Records      *records.Handlers
	Groups       *groups.Handlers
	Transactions *transactions.Handlers
	Topics       *topics.Handlers
	Configs      *configs.Handlers
	Cluster      *cluster.Handlers
	Clients      *clients.Handlers
	// Credentials serves the APIs for SCRAM credentials and delegation tokens.
	Credentials *credentials.Handlers
	// Controllers serves the APIs that only controller listeners offer.
	Controllers *controllers.Handlers

	// Forward sends a request to the active controller.
	Forward   request.Handler
	Image     func() *metadata.Image
	ClusterID string
	NodeID    kafka.NodeID
	// KRaftVersion returns the level of kraft.version, which the metadata image does not contain.
	KRaftVersion func() int16
	// UnstableVersions is the value of unstable.api.versions.enable.
	UnstableVersions bool
}

// Table returns all APIs of the node, for both broker and controller listeners. An API whose handler differs between
// the two listener types has one entry for each.
func Table(h Handlers) []API {
	versions := &apiVersions{image: h.Image, clusterID: h.ClusterID, nodeID: h.NodeID, kraftVersion: h.KRaftVersion}
	forwarded := &envelopeHandler{checkActive: h.Controllers.CheckActive}
	initProducerIDMax := protocol.TwoPhaseCommitVersion - 1
	if h.UnstableVersions {
		initProducerIDMax = protocol.TwoPhaseCommitVersion
	}
	table := []API{
		// Produce is advertised from version 0, because librdkafka otherwise assumes that the broker does not support
		// compression (KAFKA-18659).
		{
			Key:       kmsg.Produce,
			Min:       3,
			Max:       13,
			Listeners: Broker,
			Access:    ByHandler,
			Quota:     ProduceBytes,
			Raw:       h.Records.Produce,
		},
		{
			Key:           kmsg.Fetch,
			Min:           4,
			AdvertisedMin: 4,
			Max:           18,
			Listeners:     Broker,
			Access:        ByHandler,
			Quota:         FetchBytes,
			Raw:           h.Records.Fetch,
		},
		localAPI(kmsg.ListOffsets, 1, 11, Broker, ByHandler, RequestTime, request.Adapt(h.Records.ListOffsets)),
		localAPI(kmsg.Metadata, 0, 13, Broker, ByHandler, RequestTime, request.Adapt(h.Topics.Metadata)),
		remoteAPI(kmsg.CreateTopics, 2, 7, Broker|Controller, ByHandler, Mutations,
			request.Adapt(h.Topics.CreateTopics)),
		remoteAPI(kmsg.DeleteTopics, 1, 6, Broker|Controller, ByHandler, Mutations,
			request.Adapt(h.Topics.DeleteTopics)),
		remoteAPI(kmsg.CreatePartitions, 0, 3, Broker|Controller, ByHandler, Mutations,
			request.Adapt(h.Topics.CreatePartitions)),
		localAPI(kmsg.DescribeTopicPartitions, 0, 0, Broker, ByHandler, RequestTime,
			request.Adapt(h.Topics.DescribeTopicPartitions)),
		localAPI(kmsg.DescribeConfigs, 1, 4, Broker|Controller, ByHandler, RequestTime,
			request.Adapt(h.Configs.DescribeConfigs)),
		remoteAPI(kmsg.AlterConfigs, 0, 2, Broker|Controller, ByHandler, RequestTime,
			request.Adapt(h.Configs.AlterConfigs)),
		remoteAPI(kmsg.IncrementalAlterConfigs, 0, 1, Broker|Controller, ByHandler, RequestTime,
			request.Adapt(h.Configs.IncrementalAlterConfigs)),
		localAPI(kmsg.ListConfigResources, 0, 1, Broker, kmsg.ACLOperationDescribeConfigs, RequestTime,
			request.Adapt(h.Configs.ListConfigResources)),
		localAPI(kmsg.DescribeClientQuotas, 0, 1, Broker, kmsg.ACLOperationDescribeConfigs, RequestTime,
			request.Adapt(h.Configs.DescribeClientQuotas)),
		remoteAPI(kmsg.AlterClientQuotas, 0, 1, Broker|Controller, kmsg.ACLOperationAlterConfigs,
			RequestTime, h.Forward),
		{
			Key:          kmsg.GetTelemetrySubscriptions,
			Listeners:    Broker,
			Access:       Unrestricted,
			IsAdvertised: h.Clients.Enabled,
			Handle:       request.Adapt(h.Clients.GetTelemetrySubscriptions),
		},
		{
			Key:          kmsg.PushTelemetry,
			Listeners:    Broker,
			Access:       Unrestricted,
			IsAdvertised: h.Clients.Enabled,
			Handle:       request.Adapt(h.Clients.PushTelemetry),
		},
		localAPI(kmsg.DescribeCluster, 0, 2, Broker|Controller, ByHandler, RequestTime,
			request.Adapt(h.Cluster.DescribeCluster)),
		localAPI(kmsg.DescribeACLs, 1, 3, Broker|Controller, kmsg.ACLOperationDescribe, RequestTime,
			request.Adapt(h.Cluster.DescribeACLs)),
		remoteAPI(kmsg.CreateACLs, 1, 3, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.DeleteACLs, 1, 3, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		localAPI(kmsg.AlterReplicaLogDirs, 1, 2, Broker, kmsg.ACLOperationAlter, RequestTime,
			request.Adapt(h.Cluster.AlterReplicaLogDirs)),
		localAPI(kmsg.DescribeLogDirs, 1, 5, Broker, kmsg.ACLOperationDescribe, RequestTime,
			request.Adapt(h.Cluster.DescribeLogDirs)),
		remoteAPI(kmsg.DescribeQuorum, 0, 2, Broker|Controller, kmsg.ACLOperationDescribe, NoQuota, h.Forward),
		remoteAPI(kmsg.UpdateFeatures, 0, 2, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.UnregisterBroker, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.UnregisterController, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.ElectLeaders, 0, 2, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.AlterPartitionAssignments, 0, 1, Broker|Controller, kmsg.ACLOperationAlter,
			RequestTime, h.Forward),
		remoteAPI(kmsg.ListPartitionReassignments, 0, 0, Broker|Controller, kmsg.ACLOperationDescribe,
			RequestTime, h.Forward),
		remoteAPI(kmsg.OffsetCommit, 2, 10, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.OffsetCommit)),
		remoteAPI(kmsg.OffsetFetch, 1, 10, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.OffsetFetch)),
		localAPI(kmsg.FindCoordinator, 0, 6, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.FindCoordinator)),
		remoteAPI(kmsg.JoinGroup, 0, 9, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.JoinGroup)),
		remoteAPI(kmsg.Heartbeat, 0, 4, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.Heartbeat)),
		remoteAPI(kmsg.LeaveGroup, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.LeaveGroup)),
		remoteAPI(kmsg.SyncGroup, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.SyncGroup)),
		remoteAPI(kmsg.ConsumerGroupHeartbeat, 0, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.ConsumerGroupHeartbeat)),
		remoteAPI(kmsg.ConsumerGroupDescribe, 0, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.ConsumerGroupDescribe)),
		remoteAPI(kmsg.DescribeGroups, 0, 6, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.DescribeGroups)),
		remoteAPI(kmsg.ListGroups, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.ListGroups)),
		remoteAPI(kmsg.DeleteGroups, 0, 3, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.DeleteGroups)),
		remoteAPI(kmsg.OffsetDelete, 0, 0, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.OffsetDelete)),
		localAPI(kmsg.ApiVersions, 0, 5, Broker|Controller, Unrestricted, RequestTime,
			request.Adapt(versions.ApiVersions)),
		localAPI(kmsg.SASLHandshake, 0, 1, Broker|Controller, Unrestricted, RequestTime, rejectSASL),
		localAPI(kmsg.SASLAuthenticate, 0, 2, Broker|Controller, Unrestricted, RequestTime, rejectSASL),
		localAPI(kmsg.DescribeUserSCRAMCredentials, 0, 0, Broker|Controller, kmsg.ACLOperationDescribe, RequestTime,
			request.Adapt(h.Credentials.DescribeUserScramCredentials)),
		remoteAPI(kmsg.AlterUserSCRAMCredentials, 0, 0, Broker|Controller, kmsg.ACLOperationAlter,
			RequestTime, h.Forward),
		remoteAPI(kmsg.CreateDelegationToken, 1, 3, Broker|Controller, ByHandler, RequestTime,
			h.Credentials.CreateDelegationToken),
		remoteAPI(kmsg.RenewDelegationToken, 1, 2, Broker|Controller, Unrestricted, RequestTime,
			h.Credentials.RenewDelegationToken),
		remoteAPI(kmsg.ExpireDelegationToken, 1, 2, Broker|Controller, Unrestricted, RequestTime,
			h.Credentials.ExpireDelegationToken),
		localAPI(kmsg.DescribeDelegationToken, 1, 3, Broker|Controller, ByHandler, RequestTime,
			request.Adapt(h.Credentials.DescribeDelegationToken)),
		remoteAPI(kmsg.DeleteRecords, 0, 2, Broker, ByHandler, RequestTime, request.Adapt(h.Records.DeleteRecords)),
		remoteAPI(kmsg.InitProducerID, 0, initProducerIDMax, Broker, ByHandler, RequestTime,
			request.Adapt(h.Records.InitProducerID)),
		remoteAPI(kmsg.AddPartitionsToTxn, 0, 5, Broker, ByHandler, RequestTime,
			request.Adapt(h.Transactions.AddPartitionsToTxn)),
		remoteAPI(kmsg.AddOffsetsToTxn, 0, 4, Broker, ByHandler, RequestTime,
			request.Adapt(h.Transactions.AddOffsetsToTxn)),
		remoteAPI(kmsg.EndTxn, 0, 5, Broker, ByHandler, RequestTime, request.Adapt(h.Transactions.EndTxn)),
		remoteAPI(kmsg.WriteTxnMarkers, 1, 2, Broker, ByHandler, NoQuota,
			request.Adapt(h.Transactions.WriteTxnMarkers)),
		remoteAPI(kmsg.TxnOffsetCommit, 0, 6, Broker, ByHandler, RequestTime, request.Adapt(h.Groups.TxnOffsetCommit)),
		remoteAPI(kmsg.ShareGroupHeartbeat, 1, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.ShareGroupHeartbeat)),
		remoteAPI(kmsg.ShareGroupDescribe, 1, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.ShareGroupDescribe)),
		remoteAPI(kmsg.DescribeShareGroupOffsets, 0, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.DescribeShareGroupOffsets)),
		remoteAPI(kmsg.AlterShareGroupOffsets, 0, 0, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.AlterShareGroupOffsets)),
		remoteAPI(kmsg.DeleteShareGroupOffsets, 0, 0, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.DeleteShareGroupOffsets)),
		remoteAPI(kmsg.StreamsGroupHeartbeat, 0, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.StreamsGroupHeartbeat)),
		remoteAPI(kmsg.StreamsGroupDescribe, 0, 1, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.StreamsGroupDescribe)),
		remoteAPI(kmsg.StreamsGroupTopologyDescriptionUpdate, 0, 0, Broker, ByHandler, RequestTime,
			request.Adapt(h.Groups.StreamsGroupTopologyDescriptionUpdate)),
		remoteAPI(kmsg.DescribeTransactions, 0, 0, Broker, ByHandler, RequestTime,
			request.Adapt(h.Transactions.DescribeTransactions)),
		remoteAPI(kmsg.ListTransactions, 0, 2, Broker, ByHandler, RequestTime,
			request.Adapt(h.Transactions.ListTransactions)),
		localAPI(kmsg.OffsetForLeaderEpoch, 2, 4, Broker, ByHandler, RequestTime,
			request.Adapt(h.Records.OffsetForLeaderEpoch)),
		localAPI(kmsg.DescribeProducers, 0, 0, Broker, ByHandler, RequestTime,
			request.Adapt(h.Records.DescribeProducers)),
		{
			Key:           kmsg.ShareFetch,
			Min:           1,
			AdvertisedMin: 1,
			Max:           2,
			Listeners:     Broker,
			Access:        ByHandler,
			Quota:         FetchBytes,
			Raw:           h.Records.ShareFetch,
		},
		remoteAPI(kmsg.ShareAcknowledge, 1, 2, Broker, ByHandler, RequestTime,
			request.Adapt(h.Records.ShareAcknowledge)),
		remoteAPI(kmsg.InitializeShareGroupState, 0, 0, Broker, kmsg.ACLOperationClusterAction, RequestTime,
			h.Records.ShareState),
		remoteAPI(kmsg.ReadShareGroupState, 0, 0, Broker, kmsg.ACLOperationClusterAction, RequestTime,
			h.Records.ShareState),
		remoteAPI(kmsg.WriteShareGroupState, 0, 1, Broker, kmsg.ACLOperationClusterAction, RequestTime,
			h.Records.ShareState),
		remoteAPI(kmsg.DeleteShareGroupState, 0, 0, Broker, kmsg.ACLOperationClusterAction, RequestTime,
			h.Records.ShareState),
		remoteAPI(kmsg.ReadShareGroupStateSummary, 0, 1, Broker, kmsg.ACLOperationClusterAction, RequestTime,
			h.Records.ShareState),
		{
			Key:           kmsg.Fetch,
			Min:           4,
			AdvertisedMin: 4,
			Max:           18,
			Listeners:     Controller,
			Access:        ByHandler,
			Quota:         FetchBytes,
			Remote:        true,
			Handle:        request.Adapt(h.Controllers.Fetch),
		},
		remoteAPI(kmsg.FetchSnapshot, 0, 1, Controller, kmsg.ACLOperationClusterAction, NoQuota,
			request.Adapt(h.Controllers.FetchSnapshot)),
		remoteAPI(kmsg.BrokerRegistration, 0, 4, Controller, kmsg.ACLOperationClusterAction, RequestTime,
			controllers.IfActive(h.Controllers, (*channel.Local).RegisterRemoteBroker)),
		remoteAPI(kmsg.BrokerHeartbeat, 0, 2, Controller, kmsg.ACLOperationClusterAction, RequestTime,
			request.Adapt(h.Controllers.BrokerHeartbeat)),
		remoteAPI(kmsg.ControllerRegistration, 0, 0, Controller, kmsg.ACLOperationClusterAction, RequestTime,
			controllers.IfActive(h.Controllers, (*channel.Local).RegisterController)),
		remoteAPI(kmsg.AllocateProducerIDs, 0, 0, Controller, kmsg.ACLOperationClusterAction, RequestTime,
			controllers.IfActive(h.Controllers, (*channel.Local).AllocateProducerIDs)),
		remoteAPI(kmsg.AlterPartition, 2, 3, Controller, kmsg.ACLOperationClusterAction, NoQuota,
			controllers.IfActive(h.Controllers, (*channel.Local).AlterPartition)),
		remoteAPI(kmsg.AssignReplicasToDirs, 0, 0, Controller, kmsg.ACLOperationClusterAction, RequestTime,
			controllers.IfActive(h.Controllers, (*channel.Local).AssignReplicasToDirs)),
		remoteAPI(kmsg.AddRaftVoter, 0, 1, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.RemoveRaftVoter, 0, 0, Broker|Controller, kmsg.ACLOperationAlter, RequestTime, h.Forward),
		remoteAPI(kmsg.UpdateRaftVoter, 0, 0, Controller, kmsg.ACLOperationClusterAction, NoQuota,
			request.Adapt(h.Controllers.UpdateRaftVoter)),
		localAPI(kmsg.Key(protocol.RaftMessagesKey), 0, 0, Controller, kmsg.ACLOperationClusterAction, NoQuota,
			request.Adapt(h.Controllers.RaftMessages)),
		{
			Key:       kmsg.Envelope,
			Listeners: Controller,
			Access:    kmsg.ACLOperationClusterAction,
			Quota:     RequestTime,
			Remote:    true,
			Handle:    request.Adapt(forwarded.Envelope),
		},
	}
	versions.table = table
	forwarded.table = table
	return table
}

// localAPI returns the API table entry for a request that this node handles without waiting for other nodes. The entry
// supports and advertises the versions first to last.
func localAPI(
	key kmsg.Key, first, last int16, listeners Listener, access kmsg.ACLOperation, quota Quota, handle request.Handler,
) API {
	return API{
		Key:           key,
		Min:           first,
		AdvertisedMin: first,
		Max:           last,
		Listeners:     listeners,
		Access:        access,
		Quota:         quota,
		Handle:        handle,
	}
}

// remoteAPI is like localAPI, but for a handler that spends most of its time waiting. See API.Remote.
func remoteAPI(
	key kmsg.Key, first, last int16, listeners Listener, access kmsg.ACLOperation, quota Quota, handle request.Handler,
) API {
	api := localAPI(key, first, last, listeners, access, quota, handle)
	api.Remote = true
	return api
}
