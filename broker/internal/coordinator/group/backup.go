package group

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// Saved holds the progress of one group, as a backup stores it.
type Saved struct {
	Group string
	// IsShare is true if the offsets are the start offsets of a share group.
	IsShare bool
	Offsets []SavedOffset
}

// SavedOffset is a group's position in one partition.
type SavedOffset struct {
	TopicID   kafka.UUID
	Partition int32
	Offset    kafka.Offset
	// LeaderEpoch and Metadata are those of a committed offset. Share groups have neither.
	LeaderEpoch kafka.LeaderEpoch
	Metadata    string
	// ShareState holds a share group's totals and the states of its records from Offset on. It is nil for a group whose
	// state is like Kafka's. During a back-off, millions of those records can be complete.
	ShareState *sharestate.State `json:"-"`
	// IsPassive is set by a mirror if the offset in its source is itself a copy from a mirror, which the group has not
	// used there.
	IsPassive bool `json:",omitempty"`
	// IsLogStart is set by a mirror if the offset is the start of the local log, so that it skips no record.
	IsLogStart bool `json:",omitempty"`
	// IsLimited is set by a mirror if it has lowered the offset to the end of the local log, which is still behind.
	IsLimited bool `json:",omitempty"`
}

// SaveCommits returns the committed offsets of all groups that this broker coordinates. It fails unless all their
// partitions of __consumer_offsets are loaded.
func (s *Service) SaveCommits(ctx context.Context) ([]Saved, error) {
	return collectGroups(ctx, s, func(shard *Shard, id string) (Saved, bool) {
		saved := Saved{Group: id}
		for _, name := range shard.offsets.Topics(id) {
			topic := shard.modern.Image.Topic(name)
			for partition, c := range shard.offsets.OfTopic(id, name) {
				// Skip the offsets of a deleted topic. Old brokers wrote offsets without a topic ID.
				if topic != nil && (c.TopicID.IsZero() || c.TopicID == topic.ID) {
					saved.Offsets = append(saved.Offsets, SavedOffset{
						TopicID: topic.ID, Partition: partition, Offset: c.Offset, LeaderEpoch: c.LeaderEpoch,
						Metadata: c.Metadata,
					})
				}
			}
		}
		return saved, len(saved.Offsets) > 0
	})
}

// SaveShareOffsets is like SaveCommits for the start offsets of share groups, which it reads from the share
// coordinators.
func (s *Service) SaveShareOffsets(ctx context.Context) (all []Saved, _ error) {
	type shareGroup struct {
		id         string
		partitions common.Assignment
	}
	groups, err := collectGroups(ctx, s, func(shard *Shard, id string) (shareGroup, bool) {
		g, err := find[*share.Group](shard, share.Kind, id)
		if err != nil {
			return shareGroup{}, false
		}
		return shareGroup{id, g.Initialized()}, true
	})
	// Read the groups concurrently, because a backup delays transaction commits meanwhile.
	summaries := make([]map[common.Partition]ShareSummary, len(groups))
	var reads sync.WaitGroup
	for i, g := range groups {
		reads.Go(func() { summaries[i] = s.ShareSummaries(ctx, g.id, g.partitions) })
	}
	reads.Wait()
	for i, g := range groups {
		saved := Saved{Group: g.id, IsShare: true}
		for p, summary := range summaries[i] {
			switch {
			case summary.ErrorCode == kerr.UnknownTopicOrPartition.Code: // The topic has been deleted.
			case summary.ErrorCode != 0:
				return nil, fmt.Errorf("read the offsets of the share group %q: %w",
					g.id, kafka.ResponseError(summary.ErrorCode, summary.ErrorMessage))
			case summary.StartOffset >= 0:
				o := SavedOffset{TopicID: p.TopicID, Partition: p.Index, Offset: kafka.Offset(summary.StartOffset)}
				if state := (sharestate.State{}).WithTags(&summary.UnknownTags); state.HasExtension() {
					o.ShareState = &state
				}
				saved.Offsets = append(saved.Offsets, o)
			}
		}
		all = append(all, saved)
	}
	return all, err
}

// collectGroups calls describe for the committed state of every group, and returns the results that it accepts.
func collectGroups[T any](ctx context.Context, s *Service, describe func(*Shard, string) (T, bool)) ([]T, error) {
	tps := s.runtime.Partitions()
	found := make([][]T, len(tps))
	for i, err := range s.read(ctx, tps, func(i int, shard *Shard) {
		for id := range shard.groups {
			if result, ok := describe(shard, id); ok {
				found[i] = append(found[i], result)
			}
		}
	}) {
		if err != nil {
			return nil, fmt.Errorf("read the groups in %v: %w", tps[i], err)
		}
	}
	return slices.Concat(found...), nil
}

// Restore stores the offsets of a group that this broker coordinates. It keeps any offset that the group has committed,
// so a repeated call is harmless. The retention period of the offsets starts again.
func (s *Service) Restore(ctx context.Context, saved Saved) error {
	if saved.IsShare {
		return s.restoreShareGroup(ctx, saved)
	}
	return s.runtime.Write(ctx, s.runtime.PartitionOf(saved.Group), func(shard *Shard, now now) (r result, _ error) {
		for _, o := range saved.Offsets {
			topic := shard.modern.Image.TopicByID(o.TopicID)
			if topic == nil {
				return result{}, kerr.UnknownTopicID
			}
			key := offset.Key{Group: saved.Group, Topic: topic.Name, Partition: o.Partition}
			if _, exists := shard.offsets.Get(key); !exists {
				r.Records = append(r.Records, OffsetCommit{Key: key, Value: &offset.Committed{
					Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata, TopicID: o.TopicID,
					CommitTimestamp: now.UnixMilli(), ExpireTimestamp: offset.NoExpiry,
				}})
			}
		}
		return r, nil
	})
}

func (s *Service) restoreShareGroup(ctx context.Context, saved Saved) error {
	offsets, tags := map[common.Partition]int64{}, map[common.Partition]kmsg.Tags{}
	for _, o := range saved.Offsets {
		offsets[o.partition()] = int64(o.Offset)
		if o.ShareState != nil {
			tags[o.partition()] = o.ShareState.Tags()
		}
	}
	begin := func(g *share.Group, now now) (*share.Job, error) {
		job, err := g.AlterOffsets(now, offsets)
		if job != nil {
			job.Tags = tags
		}
		return job, err
	}
	outcome, err := changeShareState(ctx, s, kmsg.AlterShareGroupOffsets, saved.Group, begin)
	if err != nil {
		return err
	}
	return outcome.Err()
}
