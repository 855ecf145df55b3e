package controllers

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Fetch returns records of the metadata log to a node that replicates it (KIP-595). The long poll blocks the
// connection's goroutine, which is acceptable because there is only one such connection per broker.
func (h *Handlers) Fetch(
	ctx context.Context, rc *request.Context, req *kmsg.FetchRequest,
) (*kmsg.FetchResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster); err != nil {
		return nil, err
	}
	var wanted *kmsg.FetchRequestTopicPartition
	err := h.Quorum.CheckCluster(req.ClusterID)
	if err == nil {
		wanted, err = metadataPartition(req)
	}
	if err != nil {
		return rejectFetch(rc, req, err), nil
	}
	h.Inbound.Record(rc.Conn, peer.Process{Node: replicaOf(req), BrokerEpoch: peer.NoBrokerEpoch})
	o := quorum.FetchOptions{
		Node: replicaOf(req), DirectoryID: wanted.ReplicaDirectoryID,
		Epoch: kafka.LeaderEpoch(wanted.CurrentLeaderEpoch), Offset: kafka.Offset(wanted.FetchOffset),
		LastFetchedEpoch: kafka.LeaderEpoch(wanted.LastFetchedEpoch), HighWatermark: kafka.Offset(wanted.HighWatermark),
		MaxBytes: min(int(req.MaxBytes), h.FetchMaxBytes), MaxWait: time.Duration(req.MaxWaitMillis) * time.Millisecond,
		MinPriority: quorum.MinPriorityOf(req),
	}
	f := quorum.FetchResult{HighWatermark: kafka.UnknownOffset, Err: kerr.InvalidRequest}
	if o.Offset >= 0 && o.LastFetchedEpoch >= 0 && o.LastFetchedEpoch <= o.Epoch && o.MaxWait >= 0 {
		if err := h.Quorum.CheckFollower(o); err != nil {
			return rejectFetch(rc, req, err), nil
		}
		f = h.Quorum.Fetch(ctx, o)
	} else {
		f.Leader, f.Epoch = h.Quorum.Leader()
	}
	return h.fetchResponse(rc, req, &f), nil
}

// rejectFetch returns a Fetch response with only a top-level error. It omits the partitions, because an Apache Kafka
// broker shuts down if it receives INVALID_REQUEST for a partition.
func rejectFetch(rc *request.Context, req *kmsg.FetchRequest, err error) *kmsg.FetchResponse {
	resp := rc.Reject(req, err).(*kmsg.FetchResponse)
	resp.ErrorCode = protocol.Code(err)
	resp.SessionID = 0
	resp.Topics = nil
	return resp
}

const (
	// fetchReplicaState is the first version of Fetch that carries the replica ID in the ReplicaState field (KIP-903).
	fetchReplicaState = 15
	// fetchEndpoints is the first version of Fetch whose response includes the endpoint of the quorum leader (KIP-853).
	fetchEndpoints = 17
)

func replicaOf(req *kmsg.FetchRequest) kafka.NodeID {
	if req.Version >= fetchReplicaState {
		return kafka.NodeID(req.ReplicaState.ID)
	}
	return kafka.NodeID(req.ReplicaID)
}

// metadataPartition returns the request's entry for the metadata partition, which must be its only entry. The topic
// must be identified by ID, which requires version 13 or later (KIP-516).
func metadataPartition(req *kmsg.FetchRequest) (*kmsg.FetchRequestTopicPartition, error) {
	if len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 {
		if topic := &req.Topics[0]; topic.TopicID == kafka.MetadataTopicID && topic.Partitions[0].Partition == 0 {
			return &topic.Partitions[0], nil
		}
	}
	return nil, kafka.Errorf(kerr.InvalidRequest, "A controller serves only partition 0 of %s, with the topic ID %v.",
		kafka.ClusterMetadataTopic, kafka.UUID(kafka.MetadataTopicID))
}

func (h *Handlers) fetchResponse(
	rc *request.Context, req *kmsg.FetchRequest, f *quorum.FetchResult,
) *kmsg.FetchResponse {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	p := kmsg.NewFetchResponseTopicPartition()
	p.ErrorCode = protocol.Code(f.Err)
	p.HighWatermark = int64(f.HighWatermark)
	p.LogStartOffset = int64(f.LogStartOffset)
	p.RecordBatches = f.Records
	p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	if f.Records == nil {
		p.RecordBatches = []byte{}
	}
	if d := f.Diverging; d != nil {
		p.DivergingEpoch.Epoch = int32(d.Epoch)
		p.DivergingEpoch.EndOffset = int64(d.Offset)
	}
	if s := f.Snapshot; s != nil {
		p.SnapshotID.Epoch = int32(s.Epoch)
		p.SnapshotID.EndOffset = int64(s.Offset)
	}
	p.CurrentLeader.LeaderID = int32(kafka.NoNode)
	p.CurrentLeader.LeaderEpoch = int32(f.Epoch)
	// Report the leader only if its endpoint is known. Apache Kafka brokers shut down if they receive a leader without
	// an endpoint.
	if endpoint, ok := h.Endpoint(f.Leader, rc.Listener); ok {
		p.CurrentLeader.LeaderID = int32(f.Leader)
		if req.Version >= fetchEndpoints {
			leader := kmsg.NewFetchResponseBroker()
			leader.NodeID = int32(f.Leader)
			leader.Host = endpoint.Host
			leader.Port = int32(endpoint.Port)
			resp.Brokers = append(resp.Brokers, leader)
		}
	}
	topic := kmsg.NewFetchResponseTopic()
	topic.Topic = req.Topics[0].Topic
	topic.TopicID = req.Topics[0].TopicID
	topic.Partitions = append(topic.Partitions, p)
	resp.Topics = append(resp.Topics, topic)
	return resp
}
