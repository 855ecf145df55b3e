package client

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/backlog"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Progress holds the position of a group in each of its partitions.
type Progress struct {
	// Offsets holds the group's committed offsets. For a share group (KIP-932), it holds the share-partition start
	// offsets. An offset is -1 if the group has not started to consume the partition.
	Offsets kadm.OffsetResponses
	// Err is the error that prevented fetching the group's offsets. A group that does not exist has no offsets and no
	// error.
	Err error
	// Coordinator is the ID of the broker that has reported the offsets. It is valid if Err is nil.
	Coordinator int32

	// Copies holds the partitions whose offsets a mirror has copied from another cluster. Only Moldau reports them.
	Copies kadm.TopicsSet
	// Scope describes what Offsets covers. Only Moldau reports it.
	Scope observed.Scope

	shareLags map[string]map[int32]int64
}

// FetchProgress returns the progress of groups of any type, keyed by group name.
func FetchProgress(ctx context.Context, cl *kgo.Client, groups ...*Group) map[string]Progress {
	var committing, sharing []string
	for _, g := range groups {
		if g.Type == ShareGroup {
			sharing = append(sharing, g.Group)
		} else {
			committing = append(committing, g.Group)
		}
	}
	all := fetchCommits(ctx, cl, committing)
	maps.Copy(all, fetchShareOffsets(ctx, cl, sharing))
	return all
}

// fetchShareOffsets is like fetchCommits, for share groups.
func fetchShareOffsets(ctx context.Context, cl *kgo.Client, groups []string) map[string]Progress {
	all, req := map[string]Progress{}, kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	if len(groups) == 0 {
		return all
	}
	for _, name := range groups {
		g := kmsg.NewDescribeShareGroupOffsetsRequestGroup()
		g.GroupID = name
		observed.Put(&g.UnknownTags, true)
		req.Groups, all[name] = append(req.Groups, g), Progress{Err: kerr.CoordinatorNotAvailable}
	}
	for _, shard := range cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, g := range shard.Req.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
				all[g.GroupID] = Progress{Err: shard.Err}
			}
			continue
		}
		for _, g := range shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
			all[g.GroupID] = shareProgressOf(&g, shard.Meta.NodeID)
		}
	}
	return all
}

func shareProgressOf(g *kmsg.DescribeShareGroupOffsetsResponseGroup, coordinator int32) Progress {
	progress := Progress{
		Offsets: kadm.OffsetResponses{}, Err: ignoreGroupNotFound(kerr.ErrorForCode(g.ErrorCode)),
		Coordinator: coordinator, shareLags: map[string]map[int32]int64{},
	}
	progress.Scope, _ = observed.Get[observed.Scope](&g.UnknownTags)
	for _, t := range g.Topics {
		progress.shareLags[t.Topic] = map[int32]int64{}
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				p.StartOffset = -1
			}
			progress.Offsets.Add(kadm.OffsetResponse{
				Offset: kadm.Offset{Topic: t.Topic, Partition: p.Partition, At: p.StartOffset},
				Err:    kerr.ErrorForCode(p.ErrorCode),
			})
			progress.shareLags[t.Topic][p.Partition] = p.Lag
			if extension.Has(&p.UnknownTags, extension.MirroredOffsetTag) {
				progress.Copies.Add(t.Topic, p.Partition)
			}
		}
	}
	return progress
}

// fetchCommits is like kadm.Client.FetchManyOffsets, which drops the tagged fields. A group that the response lacks has
// an error.
func fetchCommits(ctx context.Context, cl *kgo.Client, groups []string) map[string]Progress {
	all, req := map[string]Progress{}, kmsg.NewPtrOffsetFetchRequest()
	if len(groups) == 0 {
		return all
	}
	for _, name := range groups {
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group = name
		observed.Put(&g.UnknownTags, true)
		req.Groups, all[name] = append(req.Groups, g), Progress{Err: kerr.CoordinatorNotAvailable}
	}
	for _, shard := range cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, g := range shard.Req.(*kmsg.OffsetFetchRequest).Groups {
				all[g.Group] = Progress{Err: shard.Err}
			}
			continue
		}
		for _, g := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups {
			all[g.Group] = progressOf(&g, shard.Meta.NodeID)
		}
	}
	return all
}

func progressOf(g *kmsg.OffsetFetchResponseGroup, coordinator int32) Progress {
	progress := Progress{
		Offsets: kadm.OffsetResponses{}, Err: ignoreGroupNotFound(kerr.ErrorForCode(g.ErrorCode)),
		Coordinator: coordinator,
	}
	progress.Scope, _ = observed.Get[observed.Scope](&g.UnknownTags)
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			progress.Offsets.Add(kadm.OffsetResponse{Err: kerr.ErrorForCode(p.ErrorCode), Offset: kadm.Offset{
				Topic: t.Topic, TopicID: t.TopicID, Partition: p.Partition, At: p.Offset, LeaderEpoch: p.LeaderEpoch,
				Metadata: *cmp.Or(p.Metadata, new(string)),
			}})
			if extension.Has(&p.UnknownTags, extension.MirroredOffsetTag) {
				progress.Copies.Add(t.Topic, p.Partition)
			}
		}
	}
	return progress
}

func ignoreGroupNotFound(err error) error {
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	return err
}

// Position returns the position of the group in a partition whose log has the given offsets. It returns an error if the
// group's offset could not be read.
func (p Progress) Position(
	topic string, partition int32, logStartOffset, highWatermark int64,
) (backlog.Position, error) {
	position := backlog.Position{Offset: -1, LogStartOffset: logStartOffset, HighWatermark: highWatermark}
	o, _ := p.Offsets.Lookup(topic, partition)
	lag, ok := p.Lag(topic, partition, highWatermark)
	if !ok {
		return position, cmp.Or(p.Err, o.Err)
	}
	position.Offset, position.Complete = o.At, max(0, highWatermark-o.At-lag)
	return position, nil
}

// Lag returns the lag as Kafka's tools define it, which includes deleted offsets. ok is false if the group has not
// started to consume the partition. Records that a share group has acknowledged out of order do not count (KIP-1226).
func (p Progress) Lag(topic string, partition int32, end int64) (lag int64, ok bool) {
	o, ok := p.Offsets.Lookup(topic, partition)
	if !ok || o.At < 0 {
		return 0, false
	}
	if lag, ok := p.shareLags[topic][partition]; ok && lag >= 0 {
		return lag, true
	}
	return max(0, end-o.At), true
}
