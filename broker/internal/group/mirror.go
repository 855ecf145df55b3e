package group

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/group/offset"
	"moldau.dev/moldau/broker/internal/group/share"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// ErrUsedLocally indicates that ImportMirrored has left out offsets because the group also consumes in this cluster.
var ErrUsedLocally = errors.New("the group has also consumed in this cluster, and has other offsets here")

// offsetsPerWrite keeps the records of one write below the maximum size of a batch, even with long metadata.
const offsetsPerWrite = 200

// ImportMirrored stores the offsets that a mirror has read from its source, for a group that this broker coordinates.
// It skips the topics that are no longer mirrored. It does not change the offsets that local members are using, and
// does not move back an offset that a local client has committed, except after a failback. For
// kafka.UnknownOffset, it only renews the retention of the offset that it has stored before.
func (s *Service) ImportMirrored(ctx context.Context, saved Saved) error {
	isTooLong := func(o SavedOffset) bool { return len(o.Metadata) > math.MaxInt16 }
	if len(saved.Group) > math.MaxInt16 || slices.ContainsFunc(saved.Offsets, isTooLong) {
		return kerr.OffsetMetadataTooLarge // The record could not be read again.
	}
	if saved.IsShare {
		return s.importShareOffsets(ctx, saved)
	}
	var conflict error
	err := s.rewriteOffsets(ctx, saved, func(e *offsetEdit) bool {
		if e.next.Offset == kafka.UnknownOffset {
			if !e.old.IsMirrored {
				return false
			}
			e.next.Offset, e.next.LeaderEpoch, e.next.Metadata = e.old.Offset, e.old.LeaderEpoch, e.old.Metadata
		}
		isSame := e.exists && e.old.Offset == e.next.Offset
		// After a truncation, the source's offset takes precedence, because a client that is still running can commit
		// its position among the discarded records. An equal offset is always replaced, because of its metadata.
		wasTruncated := e.topic.EmptyAtMs == 0
		isLocal := e.exists && !e.old.IsMirrored && e.old.CommitTimestamp >= e.topic.SinceMs && !wasTruncated
		switch {
		case e.topic.State != mirrortag.Mirroring:
			return false
		case !isSame && (e.isInUse || isLocal && e.old.Offset > e.next.Offset):
			conflict = ErrUsedLocally
			return false
		}
		// Write an unchanged offset again from time to time, so that most of its retention remains after a failover.
		isFresh := e.old.IsMirrored && e.next.CommitTimestamp-e.old.CommitTimestamp < time.Hour.Milliseconds()
		return !isSame || !isFresh || e.old.Metadata != e.next.Metadata || e.old.LeaderEpoch != e.next.LeaderEpoch
	})
	if err != nil {
		return err
	}
	return conflict
}

// offsetEdit is a proposed change of one committed offset.
type offsetEdit struct {
	topic           metadata.MirroredTopic
	old, next       offset.Committed
	exists, isInUse bool
}

// rewriteOffsets stores those of the offsets that accept approves. accept runs on the group's shard.
func (s *Service) rewriteOffsets(ctx context.Context, saved Saved, accept func(*offsetEdit) bool) error {
	for offsets := range slices.Chunk(saved.Offsets, offsetsPerWrite) {
		err := s.runtime.Write(ctx, s.runtime.PartitionOf(saved.Group), func(shard *Shard, now now) (result, error) {
			return shard.rewriteOffsets(now, saved.Group, offsets, accept)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Shard) rewriteOffsets(
	now time.Time, id string, offsets []SavedOffset, accept func(*offsetEdit) bool,
) (r result, _ error) {
	g, image := s.groups[id], s.modern.Image
	if modern, ok := g.(modernGroup); ok && !modern.Kind().CommitsOffsets {
		return r, kafka.Errorf(kerr.GroupIDNotFound, "The group is a share group in this cluster.")
	}
	var e offsetEdit
	var topic *metadata.Topic
	for _, o := range offsets {
		if topic == nil || topic.ID != o.TopicID {
			topic = image.TopicByID(o.TopicID)
			if topic == nil {
				return result{}, kerr.UnknownTopicID
			}
			e.topic, e.isInUse = image.MirroredTopic(topic.Name), g != nil && g.size() > 0 && g.subscribed(topic.Name)
		}
		key := offset.Key{Group: id, Topic: topic.Name, Partition: o.Partition}
		e.old, e.exists = s.offsets.Get(key)
		e.next = offset.Committed{
			Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata, TopicID: o.TopicID,
			CommitTimestamp: now.UnixMilli(), ExpireTimestamp: offset.NoExpiry, IsMirrored: true,
		}
		if accept(&e) {
			r.Records = append(r.Records, OffsetCommit{Key: key, Value: new(e.next)})
		}
	}
	return r, nil
}

func (o SavedOffset) partition() common.Partition {
	return common.Partition{TopicID: o.TopicID, Index: o.Partition}
}

// importShareOffsets sets the start offsets of a share group where they differ.
func (s *Service) importShareOffsets(ctx context.Context, saved Saved) error {
	var partitions []common.Partition
	for _, o := range saved.Offsets {
		partitions = append(partitions, o.partition())
	}
	current := s.ShareSummaries(ctx, saved.Group, common.NewAssignment(partitions))
	offsets := map[common.Partition]int64{}
	for _, o := range saved.Offsets {
		summary, ok := current[o.partition()]
		if !ok || summary.ErrorCode != 0 || summary.StartOffset != int64(o.Offset) {
			offsets[o.partition()] = int64(o.Offset)
		}
	}
	return s.alterMirroredShareOffsets(ctx, saved.Group, offsets)
}

// alterMirroredShareOffsets is like AlterShareOffsets, but skips the topics that have become writable.
func (s *Service) alterMirroredShareOffsets(ctx context.Context, id string, offsets map[common.Partition]int64) error {
	if len(offsets) == 0 {
		return nil
	}
	begin := func(g *share.Group, now now) (*share.Job, error) {
		maps.DeleteFunc(offsets, func(p common.Partition, _ int64) bool {
			topic := g.Env.Image.TopicByID(p.TopicID)
			return topic != nil && !g.Env.Image.MirroredTopic(topic.Name).State.IsReadOnly()
		})
		return g.AlterOffsets(now, offsets)
	}
	outcome, err := s.changeShareState(ctx, kmsg.AlterShareGroupOffsets, id, begin)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return ErrUsedLocally
	} else if err != nil {
		return err
	}
	return outcome.Err()
}

// LimitMirrored moves the offsets of all groups that this broker coordinates back to the given ends of read-only
// partitions. A group would otherwise skip the records that get these offsets later.
func (s *Service) LimitMirrored(ctx context.Context, ends []SavedOffset) error {
	limits := map[common.Partition]kafka.Offset{}
	for _, end := range ends {
		limits[end.partition()] = end.Offset
	}
	commits, commitsErr := s.SaveCommits(ctx)
	shares, sharesErr := s.SaveShareOffsets(ctx)
	errs := []error{commitsErr, sharesErr}
	for _, g := range append(commits, shares...) {
		beyond, starts := Saved{Group: g.Group}, map[common.Partition]int64{}
		for _, o := range g.Offsets {
			if limit, ok := limits[o.partition()]; ok && o.Offset > limit {
				o.Offset, o.LeaderEpoch = limit, kafka.NoLeaderEpoch
				beyond.Offsets, starts[o.partition()] = append(beyond.Offsets, o), int64(limit)
			}
		}
		if !g.IsShare {
			errs = append(errs, s.rewriteOffsets(ctx, beyond, func(e *offsetEdit) bool {
				return e.topic.State.IsReadOnly() && e.old.Offset > e.next.Offset
			}))
		} else if err := s.alterMirroredShareOffsets(ctx, g.Group, starts); errors.Is(err, ErrUsedLocally) {
			errs = append(errs, errors.New("a share group must go back to an earlier offset; stop its members"))
		} else {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
