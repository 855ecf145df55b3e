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
	"moldau.dev/moldau/broker/internal/group/offset"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

type now = time.Time

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

// read runs op on what is committed of several partitions, and waits for all. What
// op sets for i must only be looked at if errs[i] is nil.
func (s *Service) read(ctx context.Context, tps []kafka.TopicPartition, op func(i int, shard *Shard)) (errs []error) {
	return coordinator.Each(ctx, len(tps), func(i int, done func(error)) {
		s.runtime.Read(tps[i], func(shard *Shard) { op(i, shard) }, done)
	})
}

// byPartition sorts group ids by the partition they live in.
func (s *Service) byPartition(ids []string) (tps []kafka.TopicPartition, idsOf [][]string) {
	for _, id := range ids {
		tp := s.runtime.PartitionOf(id)
		i := slices.Index(tps, tp)
		if i < 0 {
			i = len(tps)
			tps, idsOf = append(tps, tp), append(idsOf, nil)
		}
		idsOf[i] = append(idsOf[i], id)
	}
	return tps, idsOf
}

// atOnce is how many groups of one request are looked at in a row. Then it is the turn of
// others that wait for the same coordinator: this many take it a few milliseconds.
const atOnce = 10_000

// DescribeGroups serves the API; the empty group id is allowed, as ever.
func (s *Service) DescribeGroups(ctx context.Context, ids []string, version int16) []kmsg.DescribeGroupsResponseGroup {
	described := make([]kmsg.DescribeGroupsResponseGroup, 0, len(ids))
	for some := range slices.Chunk(ids, atOnce) {
		described = append(described, s.describeGroups(ctx, some, version)...)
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
			d.Group, d.ErrorCode = id, s.code(kmsg.DescribeGroups, err).Code
			described = append(described, d)
		}
	}
	return described
}

// Observe tells what the coordinator has seen of a group; nothing of one that does not exist.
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
		return observed.Group{}, s.code(kmsg.DescribeGroups, errs[0])
	}
	return seen, nil
}

// ListGroups lists the groups this broker coordinates, or gives the error when
// some of them are not loaded yet. Empty filters match everything.
func (s *Service) ListGroups(ctx context.Context, states, types []string) ([]kmsg.ListGroupsResponseGroup, *kerr.Error) {
	tps := s.runtime.Partitions()
	slices.SortFunc(tps, kafka.TopicPartition.Compare)
	found := make([][]kmsg.ListGroupsResponseGroup, len(tps))
	wanted := newFilter(states, types)
	errs := s.read(ctx, tps, func(i int, shard *Shard) { found[i] = shard.listGroups(wanted) })
	var list []kmsg.ListGroupsResponseGroup
	for i, err := range errs {
		switch {
		case err == nil:
			list = append(list, found[i]...)
		case errors.Is(err, kerr.NotCoordinator):
			// It has moved, and is listed by another broker.
		default:
			return nil, s.code(kmsg.ListGroups, err)
		}
	}
	return list, nil
}

// DeleteGroups deletes groups without members, with their offsets. ids must be
// distinct; the empty group id is allowed.
func (s *Service) DeleteGroups(ctx context.Context, ids []string) []kmsg.DeleteGroupsResponseGroup {
	answers := make([]kmsg.DeleteGroupsResponseGroup, 0, len(ids))
	for some := range slices.Chunk(ids, atOnce) {
		answers = append(answers, s.deleteGroups(ctx, some)...)
	}
	for i := range answers {
		if answers[i].ErrorCode == kerr.NonEmptyGroup.Code {
			s.deleteShareGroup(ctx, &answers[i])
		}
	}
	return answers
}

func (s *Service) deleteGroups(ctx context.Context, ids []string) []kmsg.DeleteGroupsResponseGroup {
	tps, idsOf := s.byPartition(ids)
	found := make([][]kmsg.DeleteGroupsResponseGroup, len(tps))
	errs := coordinator.Each(ctx, len(tps), func(i int, done func(error)) {
		s.runtime.Submit(tps[i], func(shard *Shard, _ now) (r result, err error) {
			found[i], r = shard.deleteGroups(idsOf[i])
			return r, nil
		}, done)
	})
	answers := make([]kmsg.DeleteGroupsResponseGroup, 0, len(ids))
	for i, err := range errs {
		if err == nil {
			answers = append(answers, found[i]...)
			continue
		}
		for _, id := range idsOf[i] {
			d := kmsg.NewDeleteGroupsResponseGroup()
			d.Group, d.ErrorCode = id, s.code(kmsg.DeleteGroups, err).Code
			answers = append(answers, d)
		}
	}
	return answers
}

// newCommit begins a commit to a group.
func (s *Service) newCommit(group string) *commit {
	return &commit{
		group: group, maxMetadata: s.opts.Config().OffsetMetadataMaxSize, at: time.Now(), expire: offset.NoExpiry,
		limit: s.opts.Log.MaxBatchSize(s.runtime.PartitionOf(group)),
	}
}

// store has a commit written, if it fits into one batch of __consumer_offsets.
//
// Differs from Kafka: it answers UNKNOWN_SERVER_ERROR to one that does not.
func (s *Service) store(ctx context.Context, c *commit, op func(*Shard, now) (result, error)) error {
	if c.tooLarge() {
		s.opts.Logger.Warn("Refused an offset commit that is larger than a batch may be", "group", c.group, "max.message.bytes", c.limit,
			"hint", "commit fewer partitions at once, or raise max.message.bytes of "+kafka.ConsumerOffsetsTopic)
		return kerr.InvalidCommitOffsetSize
	}
	return s.runtime.Write(ctx, s.runtime.PartitionOf(c.group), op)
}

// OffsetCommit serves the API. Every topic must have its name and, if it is
// known, its id.
func (s *Service) OffsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	c := s.newCommit(req.Group)
	if req.RetentionTimeMillis != -1 {
		// As long as anybody may mean: the sum must not overflow.
		c.expire = c.at.UnixMilli() + min(req.RetentionTimeMillis, math.MaxInt64/2)
	}
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewOffsetCommitResponseTopic()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetCommitResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p.Partition, c.add(t.Topic, t.TopicID, p.Partition, p.Offset, p.LeaderEpoch, p.Metadata)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	err := s.store(ctx, c, func(shard *Shard, now now) (result, error) { return shard.commitOffsets(now, req, c.records) })
	if err != nil {
		return refuse[*kmsg.OffsetCommitResponse](s, req, err)
	}
	return resp
}

// TxnOffsetCommit serves the API; the transaction has been verified.
func (s *Service) TxnOffsetCommit(ctx context.Context, req *kmsg.TxnOffsetCommitRequest, proof producerstate.Proof) *kmsg.TxnOffsetCommitResponse {
	c := s.newCommit(req.Group)
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewTxnOffsetCommitResponseTopic()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			rp := kmsg.NewTxnOffsetCommitResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p.Partition, c.add(t.Topic, t.TopicID, p.Partition, p.Offset, p.LeaderEpoch, p.Metadata)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	err := s.store(ctx, c, func(shard *Shard, _ now) (result, error) { return shard.commitTxnOffsets(req, proof, c.records) })
	if errors.Is(err, producerstate.ErrMayBeLate) {
		// It is to be sent again, to this coordinator. Of the clients that send version 0 or 1, kafkajs does on one error only.
		if err = kerr.CoordinatorLoadInProgress; req.Version < 2 {
			err = kerr.UnknownTopicOrPartition
		}
		return protocol.ErrorResponse(req, err).(*kmsg.TxnOffsetCommitResponse)
	}
	if err != nil {
		return refuse[*kmsg.TxnOffsetCommitResponse](s, req, err)
	}
	return resp
}

// OffsetFetch serves the groups of an OffsetFetch request, as of version 8: a
// group without topics (nil) is asked for all it has. An error stands at the
// group. With requireStable nothing may be about to change: the answer waits for
// what is being committed, and the offsets of open transactions are
// UNSTABLE_OFFSET_COMMIT (KIP-447).
func (s *Service) OffsetFetch(ctx context.Context, groups []kmsg.OffsetFetchRequestGroup, requireStable bool) []kmsg.OffsetFetchResponseGroup {
	answers := make([]kmsg.OffsetFetchResponseGroup, 0, len(groups))
	for some := range slices.Chunk(groups, atOnce) {
		answers = append(answers, s.fetchOffsets(ctx, some, requireStable)...)
	}
	return answers
}

func (s *Service) fetchOffsets(ctx context.Context, groups []kmsg.OffsetFetchRequestGroup, requireStable bool) []kmsg.OffsetFetchResponseGroup {
	tps := make([]kafka.TopicPartition, len(groups))
	for i := range groups {
		tps[i] = s.runtime.PartitionOf(groups[i].Group)
	}
	found := make([][]topicOffsets, len(groups))
	errs := coordinator.Each(ctx, len(tps), func(i int, done func(error)) {
		var refused error
		fetch := func(shard *Shard) {
			if refused = shard.validateFetch(&groups[i]); refused == nil {
				found[i] = shard.lookUp(groups[i].Group, groups[i].Topics, requireStable)
			}
		}
		if !requireStable {
			s.runtime.Read(tps[i], fetch, func(err error) { done(cmp.Or(err, refused)) })
			return
		}
		s.runtime.Submit(tps[i], func(shard *Shard, _ now) (result, error) {
			fetch(shard)
			return result{}, refused
		}, done)
	})
	answers := make([]kmsg.OffsetFetchResponseGroup, len(groups))
	for i, err := range errs {
		switch {
		case err == nil:
			answers[i] = fetched(groups[i].Group, found[i])
			continue
		case errors.Is(err, kerr.RequestTimedOut), errors.Is(err, kerr.NotEnoughReplicas), errors.Is(err, kerr.UnknownTopicOrPartition):
			// Consumers before 3.9 do not retry what the other APIs answer here.
			err = kerr.NotCoordinator
		}
		answers[i] = kmsg.NewOffsetFetchResponseGroup()
		answers[i].Group = groups[i].Group
		answers[i].ErrorCode = s.code(kmsg.OffsetFetch, err).Code
	}
	return answers
}

// OffsetDelete serves the API.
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
		return refuse[*kmsg.OffsetDeleteResponse](s, req, err)
	}
	return resp
}
