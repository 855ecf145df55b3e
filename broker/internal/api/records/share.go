package records

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/share"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// ShareState serves the five share group state APIs, which brokers send to a share coordinator.
func (h *Handlers) ShareState(ctx context.Context, _ *request.Context, req kmsg.Request) kmsg.Response {
	return h.Shares.Coordinator().Serve(ctx, req)
}

// ShareAcknowledge acknowledges records that a share group member has acquired (KIP-932).
func (h *Handlers) ShareAcknowledge(
	ctx context.Context, rc *request.Context, req *kmsg.ShareAcknowledgeRequest,
) (*kmsg.ShareAcknowledgeResponse, error) {
	shareReq := &share.Request{Epoch: req.ShareSessionEpoch, Renews: req.IsRenewAck}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			shareReq.Partitions = append(shareReq.Partitions,
				toRequestPartition(t.TopicID, p.Partition, p.AcknowledgementBatches))
		}
	}
	got, err := h.serveShareRequest(ctx, rc, req.GroupID, req.MemberID, shareReq)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
	resp.AcquisitionLockTimeoutMillis = int32(got.LockDuration / time.Millisecond)
	var hints []node
	for _, outcomes := range groupByTopic(got.Outcomes) {
		t := kmsg.ShareAcknowledgeResponseTopic{TopicID: outcomes[0].TopicID}
		for i, o := range outcomes {
			p := kmsg.ShareAcknowledgeResponseTopicPartition{
				Partition:    o.Partition.Partition,
				ErrorCode:    protocol.Code(o.AcknowledgeErr),
				ErrorMessage: protocol.Message(o.AcknowledgeErr),
			}
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = h.shareLeader(rc, &outcomes[i], &hints)
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
	for _, n := range hints {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{
			NodeID: int32(n.id),
			Host:   n.host,
			Port:   n.port,
			Rack:   n.rack,
		})
	}
	return resp, nil
}

type acknowledgementBatch interface {
	kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch |
		kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
}

func toRequestPartition[B acknowledgementBatch](
	topicID kafka.UUID, partition int32, batches []B,
) share.RequestPartition {
	n := share.RequestPartition{Partition: share.Partition{TopicID: topicID, Partition: partition}}
	for _, batch := range batches {
		b := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(batch)
		n.Acknowledgements = append(n.Acknowledgements, sharepartition.Acknowledgement{
			FirstOffset: kafka.Offset(b.FirstOffset), LastOffset: kafka.Offset(b.LastOffset), Types: b.AcknowledgeTypes,
		})
	}
	return n
}

// serveShareRequest checks the client's permission on the group and passes the request to the share service, which
// authorizes each topic through a callback.
func (h *Handlers) serveShareRequest(
	ctx context.Context, rc *request.Context, group, member *string, req *share.Request,
) (*share.Response, error) {
	if group != nil {
		if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(*group)); err != nil {
			return nil, err
		}
	}
	if group != nil && member != nil {
		req.Member = share.Member{Group: *group, ID: *member}
	}
	var last string
	var lastErr error
	req.Authorize = func(topic string) error {
		if topic != last {
			last = topic
			lastErr = rc.Authorize(kmsg.ACLOperationRead, request.Topic(topic))
		}
		return lastErr
	}
	got, err := h.Shares.Serve(ctx, req)
	if err == nil && rc.Rack() != "" {
		h.exemptShareConsumer(ctx, rc, got)
	}
	return got, err
}

// groupByTopic sorts outcomes by topic ID and splits them into one slice per topic.
func groupByTopic(all []share.Outcome) (topics [][]share.Outcome) {
	slices.SortStableFunc(all, func(a, b share.Outcome) int { return bytes.Compare(a.TopicID[:], b.TopicID[:]) })
	for first, i := 0, 1; i <= len(all); i++ {
		if i == len(all) || all[i].TopicID != all[first].TopicID {
			topics = append(topics, all[first:i])
			first = i
		}
	}
	return topics
}

// shareLeader returns the CurrentLeader field for one partition in a ShareFetch or ShareAcknowledge response. If the
// client contacted the wrong broker, it returns the leader's ID and epoch, and adds the leader's endpoint to hints. If
// the partition has no error, it returns zeros, as Kafka does.
//
// Differs from Kafka: if a partition in a ShareFetch or ShareAcknowledge response has an error that does not concern
// its leader, the leader ID is -1 instead of 0. Otherwise franz-go would switch to broker 0 and stop reading the
// partition after a single late acknowledgement.
func (h *Handlers) shareLeader(rc *request.Context, o *share.Outcome, hints *[]node) (id, leaderEpoch int32) {
	err := errors.Join(o.FetchErr, o.AcknowledgeErr)
	if err == nil {
		return 0, 0
	}
	if rc.Rack() != "" {
		// Metadata may have named a follower as the leader of the current epoch. The Java client would ignore a hint
		// with that epoch, and keep asking the follower. Without a hint, it uses its next Metadata response.
		return -1, -1
	}
	leader, epoch, ok := h.leaderHint(o.Name, rc)
	hasLeaderChanged := errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.FencedLeaderEpoch)
	if !ok || !hasLeaderChanged {
		return -1, -1
	}
	if !slices.ContainsFunc(*hints, func(n node) bool { return n.id == leader.id }) {
		*hints = append(*hints, leader)
	}
	return int32(leader.id), int32(epoch)
}
