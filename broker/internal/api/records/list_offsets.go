package records

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// These are the isolation levels in the wire protocol.
const (
	readUncommitted = 0
	readCommitted   = 1
)

// checkIsolation returns INVALID_REQUEST for an unknown isolation level.
//
// Differs from Kafka: an unknown isolation level results in INVALID_REQUEST. Kafka returns UNKNOWN_SERVER_ERROR.
func checkIsolation(level int8) error {
	if level != readUncommitted && level != readCommitted {
		return kerr.InvalidRequest
	}
	return nil
}

// firstListOffsetsVersion maps each special timestamp to the first ListOffsets version that supports it.
var firstListOffsetsVersion = map[int64]int16{
	replica.LatestTimestamp:        1,
	replica.EarliestTimestamp:      1,
	replica.MaxTimestamp:           7,
	replica.EarliestLocalTimestamp: 8,
	replica.LatestTieredTimestamp:  9,
	replica.EarliestPendingUpload:  11,
}

// newLeaderWait is the maximum time that a ListOffsets request waits for newly elected leaders to learn their high
// watermarks. It covers all partitions of the request together.
const newLeaderWait = time.Second

// maxTimestamps is the maximum number of timestamps that one ListOffsets request can look up. The timestamps are in a
// tagged field that only Moldau supports (see observed.Offsets).
const maxTimestamps = 20_000

// ListOffsets looks up offsets by timestamp.
//
// Differs from Kafka: a new leader waits up to one second before ListOffsets returns OFFSET_NOT_AVAILABLE, because many
// tools do not retry. It usually needs only one fetch from each follower, or one fsync, to establish its high
// watermark. Also, a partition that is listed twice gets two results.
func (h *Handlers) ListOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.ListOffsetsRequest,
) (*kmsg.ListOffsetsResponse, error) {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	repeated := repeatedPartitions(req)
	deadline := time.Now().Add(newLeaderWait)
	reads := maxTimestamps
	var remote []remoteLookup
	for _, t := range req.Topics {
		if len(t.Partitions) == 0 {
			continue
		}
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = t.Topic
		authErr := rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(t.Topic))
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			result, err := noOffsetResult, authErr
			switch {
			case authErr != nil:
			case repeated[tp]:
				err = kerr.InvalidRequest
			default:
				result, err = h.listOffset(req, tp, &p)
			}
			if errors.Is(err, kerr.OffsetNotAvailable) && time.Now().Before(deadline) {
				rc.Wait(func() { h.Replicas.AwaitHighWatermark(ctx, tp, deadline) })
				result, err = h.listOffset(req, tp, &p)
			}
			if errors.Is(err, replica.ErrRemotePending) {
				remote = append(remote, remoteLookup{tp, queryOf(req, &p), len(resp.Topics), len(topic.Partitions)})
				err = nil
			}
			partition := h.offsetResponse(req.Version, tp, result, err)
			if offsets, requested := observed.Get[observed.Offsets](&p.UnknownTags); requested && err == nil {
				offsets = offsets[:min(len(offsets), reads)]
				reads -= len(offsets)
				h.Replicas.Timestamps(tp, offsets).Put(&partition.UnknownTags)
			}
			topic.Partitions = append(topic.Partitions, partition)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	if len(remote) > 0 {
		rc.Wait(func() { h.listRemoteOffsets(ctx, req, resp, remote) })
	}
	routing.ListOffsets.Complete(ctx, h.Router, rc, req, resp)
	return resp, nil
}

// remoteLookup is a query that needs the object store, and the position of its result in the response.
type remoteLookup struct {
	tp               kafka.TopicPartition
	query            replica.OffsetQuery
	topic, partition int
}

// parallelLookups is the number of partitions for which one request searches the object store at a time.
const parallelLookups = 8

func (h *Handlers) listRemoteOffsets(
	ctx context.Context, req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse, lookups []remoteLookup,
) {
	timeout := h.RemoteListOffsetsTimeout()
	if req.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = millis(req.TimeoutMillis)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(parallelLookups)
	for _, l := range lookups {
		group.Go(func() error {
			result, err := h.Replicas.ListRemoteOffset(ctx, l.tp, l.query)
			if err != nil && ctx.Err() != nil {
				err = kerr.RequestTimedOut
			}
			resp.Topics[l.topic].Partitions[l.partition] = h.offsetResponse(req.Version, l.tp, result, err)
			return nil
		})
	}
	_ = group.Wait() // The errors are in the response.
}

// noOffsetResult holds the offset, timestamp and leader epoch that ListOffsets returns for a partition with an error.
var noOffsetResult = replica.OffsetResult{Offset: kafka.UnknownOffset, Timestamp: -1, LeaderEpoch: kafka.NoLeaderEpoch}

func repeatedPartitions(req *kmsg.ListOffsetsRequest) map[kafka.TopicPartition]bool {
	seen := map[kafka.TopicPartition]bool{}
	repeated := map[kafka.TopicPartition]bool{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if seen[tp] {
				repeated[tp] = true
			}
			seen[tp] = true
		}
	}
	return repeated
}

func (h *Handlers) listOffset(
	req *kmsg.ListOffsetsRequest, tp kafka.TopicPartition, p *kmsg.ListOffsetsRequestTopicPartition,
) (replica.OffsetResult, error) {
	if first, special := firstListOffsetsVersion[p.Timestamp]; p.Timestamp < 0 && (!special || req.Version < first) {
		return noOffsetResult, kerr.UnsupportedVersion
	}
	if err := checkIsolation(req.IsolationLevel); err != nil {
		return noOffsetResult, err
	}
	return h.Replicas.ListOffset(tp, queryOf(req, p))
}

func queryOf(req *kmsg.ListOffsetsRequest, p *kmsg.ListOffsetsRequestTopicPartition) replica.OffsetQuery {
	query := replica.OffsetQuery{
		Timestamp:          p.Timestamp,
		CurrentLeaderEpoch: kafka.LeaderEpoch(p.CurrentLeaderEpoch),
		Replica:            kafka.NodeID(req.ReplicaID),
	}
	if req.IsolationLevel == readCommitted {
		query.Isolation = replica.ReadCommitted
	}
	return query
}

func (h *Handlers) offsetResponse(
	version int16, tp kafka.TopicPartition, result replica.OffsetResult, err error,
) kmsg.ListOffsetsResponseTopicPartition {
	resp := kmsg.NewListOffsetsResponseTopicPartition()
	resp.Partition = tp.Partition
	resp.Offset = int64(result.Offset)
	resp.Timestamp = result.Timestamp
	if version >= 4 {
		resp.LeaderEpoch = int32(result.LeaderEpoch)
	}
	if errors.Is(err, kerr.OffsetNotAvailable) && version < 5 {
		err = kerr.LeaderNotAvailable // Clients that use ListOffsets versions below 5 do not know OFFSET_NOT_AVAILABLE.
	}
	resp.ErrorCode = h.codeOf(kmsg.ListOffsets, tp, err)
	return resp
}
