package group

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

type now = time.Time

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

// read runs op on the committed state of several __consumer_offsets partitions and waits for all of them. If errs[i] is
// not nil, the caller must not use anything that op produced for tps[i].
func (s *Service) read(ctx context.Context, tps []kafka.TopicPartition, op func(i int, shard *Shard)) (errs []error) {
	return coordinator.WaitAll(ctx, len(tps), func(i int, done func(error)) {
		s.runtime.Read(tps[i], func(shard *Shard) { op(i, shard) }, done)
	})
}

// byPartition groups the group IDs by their partition of __consumer_offsets.
func (s *Service) byPartition(ids []string) (tps []kafka.TopicPartition, idsOf [][]string) {
	for _, id := range ids {
		tp := s.runtime.PartitionOf(id)
		i := slices.Index(tps, tp)
		if i < 0 {
			i = len(tps)
			tps = append(tps, tp)
			idsOf = append(idsOf, nil)
		}
		idsOf[i] = append(idsOf[i], id)
	}
	return tps, idsOf
}

// groupsPerChunk is the number of groups that one request processes before other requests can use the event loop. A
// chunk takes a few milliseconds.
const groupsPerChunk = 10_000

// DescribeGroups describes classic groups. The empty group ID is allowed for backward compatibility.
func (s *Service) DescribeGroups(ctx context.Context, ids []string, version int16) []kmsg.DescribeGroupsResponseGroup {
	described := make([]kmsg.DescribeGroupsResponseGroup, 0, len(ids))
	for chunk := range slices.Chunk(ids, groupsPerChunk) {
		described = append(described, s.describeGroups(ctx, chunk, version)...)
	}
	return described
}

func (s *Service) describeGroups(ctx context.Context, ids []string, version int16) []kmsg.DescribeGroupsResponseGroup {
	tps, idsOf := s.byPartition(ids)
	found := make([][]kmsg.DescribeGroupsResponseGroup, len(tps))
	errs := s.read(ctx, tps, func(i int, shard *Shard) { found[i] = shard.describeGroups(idsOf[i], version) })
	described := make([]kmsg.DescribeGroupsResponseGroup, 0, len(ids))
	for i, err := range errs {
		if err == nil {
			described = append(described, found[i]...)
			continue
		}
		for _, id := range idsOf[i] {
			d := kmsg.NewDescribeGroupsResponseGroup()
			d.Group = id
			d.ErrorCode = s.clientError(kmsg.DescribeGroups, err).Code
			described = append(described, d)
		}
	}
	return described
}

// Observe returns a group's recent events and commits, for diagnostics. The result is empty if the group does not
// exist.
func (s *Service) Observe(ctx context.Context, id string) (observed.Group, error) {
	var seen observed.Group
	errs := s.read(ctx, []kafka.TopicPartition{s.runtime.PartitionOf(id)}, func(_ int, shard *Shard) {
		now := time.Now()
		if g, ok := shard.groups[id]; ok {
			seen = g.Observe(now)
		}
		seen.Commits = shard.offsets.Observe(now, id)
	})
	if errs[0] != nil {
		return observed.Group{}, s.clientError(kmsg.DescribeGroups, errs[0])
	}
	return seen, nil
}

// ListGroups lists the groups that this broker coordinates. It returns an error if any partition is still loading. An
// empty filter matches every group.
func (s *Service) ListGroups(
	ctx context.Context, states, types []string,
) ([]kmsg.ListGroupsResponseGroup, *kerr.Error) {
	tps := s.runtime.Partitions()
	sorts.SortFunc(tps, kafka.TopicPartition.Compare)
	found := make([][]kmsg.ListGroupsResponseGroup, len(tps))
	wanted := newFilter(states, types)
	errs := s.read(ctx, tps, func(i int, shard *Shard) { found[i] = shard.listGroups(wanted) })
	var list []kmsg.ListGroupsResponseGroup
	for i, err := range errs {
		switch {
		case err == nil:
			list = append(list, found[i]...)
		case errors.Is(err, kerr.NotCoordinator):
			// Skip this __consumer_offsets partition, because it has moved to another broker.
		default:
			return nil, s.clientError(kmsg.ListGroups, err)
		}
	}
	return list, nil
}

// DeleteGroups deletes groups that have no members, together with their offsets. The IDs must be distinct. The empty
// group ID is allowed.
func (s *Service) DeleteGroups(ctx context.Context, ids []string) []kmsg.DeleteGroupsResponseGroup {
	responses := make([]kmsg.DeleteGroupsResponseGroup, 0, len(ids))
	for chunk := range slices.Chunk(ids, groupsPerChunk) {
		responses = append(responses, s.deleteGroups(ctx, chunk)...)
	}
	for i := range responses {
		if responses[i].ErrorCode == kerr.NonEmptyGroup.Code {
			s.deleteShareGroup(ctx, &responses[i])
		}
	}
	return responses
}

func (s *Service) deleteGroups(ctx context.Context, ids []string) []kmsg.DeleteGroupsResponseGroup {
	tps, idsOf := s.byPartition(ids)
	found := make([][]kmsg.DeleteGroupsResponseGroup, len(tps))
	errs := coordinator.WaitAll(ctx, len(tps), func(i int, done func(error)) {
		s.runtime.Submit(tps[i], func(shard *Shard, _ now) (r result, err error) {
			found[i], r = shard.deleteGroups(idsOf[i])
			return r, nil
		}, done)
	})
	responses := make([]kmsg.DeleteGroupsResponseGroup, 0, len(ids))
	for i, err := range errs {
		if err == nil {
			responses = append(responses, found[i]...)
			continue
		}
		for _, id := range idsOf[i] {
			d := kmsg.NewDeleteGroupsResponseGroup()
			d.Group = id
			d.ErrorCode = s.clientError(kmsg.DeleteGroups, err).Code
			responses = append(responses, d)
		}
	}
	return responses
}

// newCommit returns an empty offset commit for a group.
func (s *Service) newCommit(group string) *commit {
	return &commit{
		group: group, maxMetadata: s.opts.Config().OffsetMetadataMaxSize, at: time.Now(), expire: offset.NoExpiry,
		limit: s.opts.Log.MaxBatchSize(s.runtime.PartitionOf(group)),
	}
}

// store runs op, which writes the offset commit c. It returns INVALID_COMMIT_OFFSET_SIZE if the commit does not fit in
// one batch of __consumer_offsets.
//
// Differs from Kafka: an offset commit that does not fit in one batch fails with INVALID_COMMIT_OFFSET_SIZE. Kafka
// returns UNKNOWN_SERVER_ERROR.
func (s *Service) store(ctx context.Context, c *commit, op func(*Shard, now) (result, error)) error {
	if c.isTooLarge() {
		s.opts.Logger.Warn("Rejected an offset commit that exceeds the maximum batch size",
			"group", c.group, "max.message.bytes", c.limit,
			"hint", "commit fewer partitions at once, or raise max.message.bytes of "+kafka.ConsumerOffsetsTopic)
		return kerr.InvalidCommitOffsetSize
	}
	return s.runtime.Write(ctx, s.runtime.PartitionOf(c.group), op)
}

// OffsetCommit handles an OffsetCommit request. The caller must set each topic's name and, if known, its ID.
func (s *Service) OffsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	c := s.newCommit(req.Group)
	if req.RetentionTimeMillis != -1 {
		// Cap the retention time so that adding it to the commit time cannot overflow.
		c.expire = c.at.UnixMilli() + min(req.RetentionTimeMillis, math.MaxInt64/2)
	}
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewOffsetCommitResponseTopic()
		rt.Topic = t.Topic
		rt.TopicID = t.TopicID
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetCommitResponseTopicPartition()
			rp.Partition = p.Partition
			rp.ErrorCode = c.add(t.Topic, t.TopicID, p.Partition, p.Offset, p.LeaderEpoch, p.Metadata)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	err := s.store(ctx, c, func(shard *Shard, now now) (result, error) {
		return shard.commitOffsets(now, req, c.records)
	})
	if err != nil {
		return errorResponse[*kmsg.OffsetCommitResponse](s, req, err)
	}
	return resp
}

// TxnOffsetCommit handles a TxnOffsetCommit request. The caller must have verified the transaction.
func (s *Service) TxnOffsetCommit(
	ctx context.Context, req *kmsg.TxnOffsetCommitRequest, proof producerstate.VerificationResult,
) *kmsg.TxnOffsetCommitResponse {
	c := s.newCommit(req.Group)
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewTxnOffsetCommitResponseTopic()
		rt.Topic = t.Topic
		rt.TopicID = t.TopicID
		for _, p := range t.Partitions {
			rp := kmsg.NewTxnOffsetCommitResponseTopicPartition()
			rp.Partition = p.Partition
			rp.ErrorCode = c.add(t.Topic, t.TopicID, p.Partition, p.Offset, p.LeaderEpoch, p.Metadata)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	err := s.store(ctx, c, func(shard *Shard, _ now) (result, error) {
		return shard.commitTxnOffsets(req, proof, c.records)
	})
	if errors.Is(err, producerstate.ErrMayBeLate) {
		// Return an error that makes the client retry with the same coordinator. KafkaJS, which sends version 0 or 1 of
		// TxnOffsetCommit, retries only on UNKNOWN_TOPIC_OR_PARTITION.
		err = kerr.CoordinatorLoadInProgress
		if req.Version < 2 {
			err = kerr.UnknownTopicOrPartition
		}
		return protocol.ErrorResponse(req, err).(*kmsg.TxnOffsetCommitResponse)
	}
	if err != nil {
		return errorResponse[*kmsg.TxnOffsetCommitResponse](s, req, err)
	}
	return resp
}

// OffsetFetch returns the committed offsets of groups, in the layout of version 8. A nil topic list requests all of a
// group's offsets. Errors are reported per group. With requireStable, the response waits for commits in progress, and
// partitions with offsets in an open transaction return UNSTABLE_OFFSET_COMMIT (KIP-447).
func (s *Service) OffsetFetch(
	ctx context.Context, groups []kmsg.OffsetFetchRequestGroup, requireStable bool,
) []kmsg.OffsetFetchResponseGroup {
	responses := make([]kmsg.OffsetFetchResponseGroup, 0, len(groups))
	for chunk := range slices.Chunk(groups, groupsPerChunk) {
		responses = append(responses, s.fetchOffsets(ctx, chunk, requireStable)...)
	}
	return responses
}

func (s *Service) fetchOffsets(
	ctx context.Context, groups []kmsg.OffsetFetchRequestGroup, requireStable bool,
) []kmsg.OffsetFetchResponseGroup {
	tps := make([]kafka.TopicPartition, len(groups))
	for i := range groups {
		tps[i] = s.runtime.PartitionOf(groups[i].Group)
	}
	found := make([][]topicOffsets, len(groups))
	errs := coordinator.WaitAll(ctx, len(tps), func(i int, done func(error)) {
		var rejected error
		fetch := func(shard *Shard) {
			rejected = shard.validateFetch(&groups[i])
			if rejected == nil {
				found[i] = shard.lookUpOffsets(groups[i].Group, groups[i].Topics, requireStable)
			}
		}
		if !requireStable {
			s.runtime.Read(tps[i], fetch, func(err error) { done(cmp.Or(err, rejected)) })
			return
		}
		s.runtime.Submit(tps[i], func(shard *Shard, _ now) (result, error) {
			fetch(shard)
			return result{}, rejected
		}, done)
	})
	responses := make([]kmsg.OffsetFetchResponseGroup, len(groups))
	for i, err := range errs {
		switch {
		case err == nil:
			responses[i] = offsetFetchResponse(groups[i].Group, found[i])
			continue
		case errors.Is(err, kerr.RequestTimedOut), errors.Is(err, kerr.NotEnoughReplicas),
			errors.Is(err, kerr.UnknownTopicOrPartition):
			// Return NOT_COORDINATOR, because Java consumers older than 3.9 do not retry OffsetFetch after
			// COORDINATOR_NOT_AVAILABLE.
			err = kerr.NotCoordinator
		}
		responses[i] = kmsg.NewOffsetFetchResponseGroup()
		responses[i].Group = groups[i].Group
		responses[i].ErrorCode = s.clientError(kmsg.OffsetFetch, err).Code
	}
	return responses
}

// OffsetDelete handles an OffsetDelete request.
func (s *Service) OffsetDelete(ctx context.Context, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	var resp *kmsg.OffsetDeleteResponse
	err := error(kerr.InvalidGroupID)
	if req.Group != "" {
		err = s.runtime.Write(ctx, s.runtime.PartitionOf(req.Group), func(shard *Shard, _ now) (r result, err error) {
			resp, r, err = shard.deleteOffsets(req)
			return r, err
		})
	}
	if err != nil {
		return errorResponse[*kmsg.OffsetDeleteResponse](s, req, err)
	}
	return resp
}
