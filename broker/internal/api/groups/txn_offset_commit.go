package groups

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// TxnOffsetCommit commits offsets as part of a transaction. Topics are identified by name, or by ID from version 6 on.
// Unknown partitions fail individually.
func (h *Handlers) TxnOffsetCommit(
	ctx context.Context, rc *request.Context, req *kmsg.TxnOffsetCommitRequest,
) (*kmsg.TxnOffsetCommitResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(req.TransactionalID)); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	image := h.Image()
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	known := *req
	known.Topics = nil
	var responseIndexes []int // responseIndexes maps each known topic to its index in resp.Topics.
	for _, t := range req.Topics {
		topic, err := topicOf(image, req.Version >= 6, t.Topic, t.TopicID)
		if topic != nil {
			t.Topic = topic.Name
			t.TopicID = topic.ID
		}
		if err != kerr.UnknownTopicID && rc.Authorize(kmsg.ACLOperationRead, request.Topic(t.Topic)) != nil {
			err = kerr.TopicAuthorizationFailed
		}
		if err == nil && len(t.Partitions) == 0 {
			continue
		}
		var rejected []kmsg.TxnOffsetCommitRequestTopicPartition
		t.Partitions, rejected = request.Split(t.Partitions, func(p *kmsg.TxnOffsetCommitRequestTopicPartition) bool {
			return err == nil && topic.Partition(p.Partition) != nil
		})
		if len(t.Partitions) > 0 {
			known.Topics = append(known.Topics, t)
			responseIndexes = append(responseIndexes, len(resp.Topics))
		}
		rt := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range rejected {
			rt.Partitions = append(rt.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{
				Partition: p.Partition, ErrorCode: cmp.Or(err, kerr.UnknownTopicOrPartition).Code,
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if len(known.Topics) == 0 {
		return resp, nil
	}
	for i, t := range h.commitVerified(ctx, rc, &known).Topics {
		for _, p := range t.Partitions {
			if req.Version < 2 && p.ErrorCode == kerr.CoordinatorLoadInProgress.Code {
				// Clients before TxnOffsetCommit version 2 do not handle COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
				p.ErrorCode = kerr.CoordinatorNotAvailable.Code
			}
			resp.Topics[responseIndexes[i]].Partitions = append(resp.Topics[responseIndexes[i]].Partitions, p)
		}
	}
	return resp, nil
}

// commitVerified commits offsets after verifying that the group's offsets partition is part of the transaction, and
// will therefore receive a transaction marker.
func (h *Handlers) commitVerified(
	ctx context.Context, rc *request.Context, req *kmsg.TxnOffsetCommitRequest,
) *kmsg.TxnOffsetCommitResponse {
	reject := func(err error) *kmsg.TxnOffsetCommitResponse {
		return protocol.ErrorResponse(req, err).(*kmsg.TxnOffsetCommitResponse)
	}
	switch {
	case req.Group == "":
		return reject(kerr.InvalidGroupID)
	case req.ProducerID < 0:
		return reject(kerr.InvalidProducerIDMapping)
	case req.ProducerEpoch < 0:
		return reject(kerr.InvalidProducerEpoch)
	}
	tp := h.Groups.PartitionOf(req.Group)
	w := txn.Write{
		Request:           rc.Transaction(req.TransactionalID, req.ProducerID, req.ProducerEpoch),
		SupportsAbortable: req.Version >= 4,
		Batches:           map[kafka.TopicPartition]txn.Batch{tp: {}},
	}
	verified := make(chan struct{})
	h.Transactions.Verify(ctx, &w, func() { close(verified) })
	<-verified
	switch b := w.Batches[tp]; {
	case errors.Is(b.Err, kerr.NotEnoughReplicas):
		// Return COORDINATOR_LOAD_IN_PROGRESS, so that the client retries without looking up the group coordinator
		// again.
		return reject(kerr.CoordinatorLoadInProgress)
	case b.Err != nil:
		return reject(coordinator.ResponseError(b.Err))
	default:
		return h.Groups.TxnOffsetCommit(ctx, req, b.Proof)
	}
}
