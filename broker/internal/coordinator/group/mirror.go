package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// ErrUsedLocally indicates that ImportMirrored has left out offsets because the group also consumes in this cluster.
var ErrUsedLocally = errors.New("the group has also consumed in this cluster, and has other offsets here")

// ErrRunsOnlyLocally indicates that the offsets of a share group have no conflict, but that the group must keep its
// settings, because it belongs to this cluster. The error wraps ErrUsedLocally.
var ErrRunsOnlyLocally = fmt.Errorf("%w, without a conflict", ErrUsedLocally)

// ErrNoLongerMirrored indicates that ImportMirrored has left out the offsets of a topic, for example because its
// failover has begun.
var ErrNoLongerMirrored = errors.New("a topic is no longer being copied")

// offsetsPerWrite keeps the records of one write below the maximum size of a batch, even with long metadata.
const offsetsPerWrite = 200

// ImportMirrored stores the offsets that a mirror has read from its source, for a group that this broker coordinates.
// For kafka.UnknownOffset, it only renews the retention of the offset that it has stored before. The error is
// ErrUsedLocally if it has kept a conflicting local offset, or else ErrNoLongerMirrored if it has skipped a topic.
func (s *Service) ImportMirrored(ctx context.Context, saved Saved) error {
	isTooLong := func(o SavedOffset) bool { return len(o.Metadata) > math.MaxInt16 }
	if len(saved.Group) > math.MaxInt16 || slices.ContainsFunc(saved.Offsets, isTooLong) {
		return kerr.OffsetMetadataTooLarge // The record could not be read again.
	}
	if saved.IsShare {
		return s.importShareOffsets(ctx, saved)
	}
	var conflict, skipped error
	err := s.rewriteOffsets(ctx, saved, func(e *offsetEdit) bool {
		if e.next.Offset == kafka.UnknownOffset {
			if !e.old.IsMirrored {
				return false
			}
			e.next.Offset = e.old.Offset
			e.next.LeaderEpoch = e.old.LeaderEpoch
			e.next.Metadata = e.old.Metadata
		}
		if e.topic.State != mirrortag.Mirroring {
			skipped = ErrNoLongerMirrored
			return false
		}
		isSame := e.exists && e.old.Offset == e.next.Offset
		if keepsLocal, isConflict := e.weighLocalOffset(); !isSame && keepsLocal {
			if isConflict {
				conflict = ErrUsedLocally
			}
			return false
		}
		// An equal offset stays the group's own if the group has used it here, or if the source has only a copy of it.
		// If it became a copy, a reset in the source would overwrite it, and after a promotion the group would seem
		// never to have run here.
		if isSame && e.isRecent() {
			e.next.IsMirrored = false
		} else if isSame && e.isOriginal() {
			e.next.IsMirrored = false
			e.next.CommitTimestamp = e.old.CommitTimestamp
		}
		// Write an unchanged offset again from time to time, so that most of its retention remains after a failover.
		isFresh := e.old.IsMirrored == e.next.IsMirrored &&
			e.next.CommitTimestamp-e.old.CommitTimestamp < time.Hour.Milliseconds()
		return !isSame || !isFresh || e.old.Metadata != e.next.Metadata || e.old.LeaderEpoch != e.next.LeaderEpoch
	})
	if err != nil {
		return err
	}
	return cmp.Or(conflict, skipped)
}

// offsetEdit is a proposed change of one committed offset.
type offsetEdit struct {
	topic           metadata.MirroredTopic
	old, next       offset.Committed
	exists, isInUse bool
	// These are the values of IsPassive, IsLogStart and IsLimited in the SavedOffset.
	isCopy, isLogStart, isLimited bool
}

// isOriginal reports whether the local offset is the group's own, and the source has only a copy.
func (e *offsetEdit) isOriginal() bool { return e.isCopy && e.exists && !e.old.IsMirrored }

// isRecent reports whether the group has committed the local offset since the topic began to follow the source.
func (e *offsetEdit) isRecent() bool {
	return e.exists && !e.old.IsMirrored && e.old.CommitTimestamp >= e.topic.SinceMs
}

// weighLocalOffset decides between a local offset and a different one of the source.
//
// An offset that was committed before the topic began to follow the source is replaced, because the group has moved to
// the source. That is not the case if the source has only a copy, so the group keeps its progress then. The exception
// is a failback that has discarded what the group may have written after the copy was made. The group then
// goes back to the copy, as soon as the local log has reached it.
func (e *offsetEdit) weighLocalOffset() (keeps, isConflict bool) {
	isOwn := e.exists && !e.old.IsMirrored
	isRecent, isAhead := e.isRecent(), isOwn && e.old.Offset > e.next.Offset
	mustRewind := e.topic.RewindsGroups && !isRecent && !e.isLimited
	keepsProgress := isAhead && !mustRewind
	if e.isCopy && (e.isInUse || keepsProgress) {
		return true, false
	}
	// A copy is never ahead of its original, unless a mirror has raised it to the start of the log.
	isReset := e.isOriginal() && !isAhead && !e.isLogStart
	hasRecentProgress := isRecent && isAhead
	isConflict = e.isInUse || isReset || hasRecentProgress
	return isConflict, isConflict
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
			e.topic = image.MirroredTopic(topic.Name)
			e.isInUse = g != nil && g.size() > 0 && g.subscribed(topic.Name)
		}
		key := offset.Key{Group: id, Topic: topic.Name, Partition: o.Partition}
		e.old, e.exists = s.offsets.Get(key)
		e.isCopy = o.IsPassive
		e.isLogStart = o.IsLogStart
		e.isLimited = o.IsLimited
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

// localShareGroup is what this cluster knows about a share group that a mirror is about to change.
type localShareGroup struct {
	image     *metadata.Image
	origins   map[common.Partition]share.Origin
	isInUse   map[kafka.UUID]bool
	summaries map[common.Partition]ShareSummary
}

func (s *Service) readLocalShareGroup(ctx context.Context, saved Saved) (localShareGroup, error) {
	local := localShareGroup{isInUse: map[kafka.UUID]bool{}}
	errs := s.read(ctx, []kafka.TopicPartition{s.runtime.PartitionOf(saved.Group)}, func(_ int, shard *Shard) {
		local.image = shard.modern.Image
		g, err := find[*share.Group](shard, share.Kind, saved.Group)
		if err != nil {
			return
		}
		local.origins = g.Origins()
		for _, o := range saved.Offsets {
			topic := local.image.TopicByID(o.TopicID)
			local.isInUse[o.TopicID] = topic != nil && g.Subscribed(topic.Name)
		}
	})
	if errs[0] != nil {
		return local, s.clientError(kmsg.AlterShareGroupOffsets, errs[0])
	}
	local.summaries = s.shareSummariesOf(ctx, saved)
	for _, summary := range local.summaries {
		if err := kerr.ErrorForCode(summary.ErrorCode); kerr.IsRetriable(err) {
			return local, err
		}
	}
	return local, nil
}

// edit describes the change of a start offset like that of a committed offset, so that the same rules apply to both.
func (g *localShareGroup) edit(o SavedOffset) offsetEdit {
	summary, ok := g.summaries[o.partition()]
	origin := g.origins[o.partition()]
	e := offsetEdit{
		old: offset.Committed{
			Offset: kafka.Offset(summary.StartOffset), IsMirrored: origin.IsCopy, CommitTimestamp: origin.UsedAtMs,
		},
		next:    offset.Committed{Offset: o.Offset},
		exists:  ok && summary.ErrorCode == 0 && summary.StartOffset >= 0,
		isInUse: g.isInUse[o.TopicID], isCopy: o.IsPassive, isLogStart: o.IsLogStart, isLimited: o.IsLimited,
	}
	if topic := g.image.TopicByID(o.TopicID); topic != nil {
		e.topic = g.image.MirroredTopic(topic.Name)
	}
	completed := kafka.Offset(max(summary.DeliveryCompleteCount, 0))
	if e.old.Offset == o.Offset {
		e.old.Offset += completed // The group is ahead by the records that it has completed beyond its start offset.
	} else if e.isCopy && e.old.Offset < o.Offset {
		// A mirror copies the end of a partition whose records are all complete. Such a copy equals its original.
		e.old.Offset = min(o.Offset, e.old.Offset+completed)
	}
	return e
}

// hasRunAsStandby reports whether the group has used a topic of this cluster since that began to follow its source.
func (g *localShareGroup) hasRunAsStandby() bool {
	usedAtMs := map[kafka.UUID]int64{}
	for p, origin := range g.origins {
		usedAtMs[p.TopicID] = max(usedAtMs[p.TopicID], origin.UsedAtMs)
	}
	for id, at := range usedAtMs {
		if topic := g.image.TopicByID(id); topic != nil {
			if state := g.image.MirroredTopic(topic.Name); state.State.IsReadOnly() && at >= state.SinceMs {
				return true
			}
		}
	}
	return false
}

// importShareOffsets sets the start offsets of a share group where they differ, and marks them as copies. If the source
// has only a copy of the group's own offset, that offset stays the group's own.
//
// The group keeps its settings if it has run in this standby, or if it takes none of the source's offsets.
func (s *Service) importShareOffsets(ctx context.Context, saved Saved) error {
	if len(saved.Offsets) == 0 {
		return nil
	}
	local, err := s.readLocalShareGroup(ctx, saved)
	if err != nil {
		return err
	}
	// The group's offsets may have been deleted, but its settings show that it belongs to this cluster.
	hasOnlySettings := len(local.origins) == 0 && len(local.image.GroupConfig(saved.Group)) > 0
	change := shareChange{offsets: map[common.Partition]int64{}}
	var conflict error
	hasCopies := false
	for _, o := range saved.Offsets {
		e := local.edit(o)
		keepsLocal, isConflict := e.weighLocalOffset()
		switch isSame := e.exists && e.old.Offset == o.Offset; {
		case isSame:
			keepsLocal = e.isInUse || e.isRecent()
		case isConflict:
			conflict = ErrUsedLocally
		case !keepsLocal:
			change.offsets[o.partition()] = int64(o.Offset)
		}
		isSettingsCopy := e.isCopy && hasOnlySettings
		if keepsLocal || e.isOriginal() || isSettingsCopy {
			continue
		}
		hasCopies = true
		if !e.old.IsMirrored {
			change.copies = append(change.copies, o.partition())
		}
	}
	isMirroring := func(state mirrortag.State) bool { return state == mirrortag.Mirroring }
	switch hasSkipped, err := s.applyShareChange(ctx, saved.Group, change, isMirroring); {
	case err != nil:
		return err
	case hasSkipped:
		return ErrNoLongerMirrored
	case conflict == nil && (!hasCopies || local.hasRunAsStandby()):
		return ErrRunsOnlyLocally
	}
	return conflict
}

// shareChange holds the start offsets that a mirror sets in a share group, and those that it marks as copies.
type shareChange struct {
	offsets map[common.Partition]int64
	copies  []common.Partition
}

// applyShareChange makes the change in the topics whose state it accepts, and reports whether it has skipped others.
// The error is ErrUsedLocally if an offset must change, but the group has members.
func (s *Service) applyShareChange(
	ctx context.Context, id string, c shareChange, accepts func(mirrortag.State) bool,
) (hasSkipped bool, _ error) {
	if len(c.offsets) == 0 && len(c.copies) == 0 {
		return false, nil
	}
	begin := func(g *share.Group, now now) (job *share.Job, err error) {
		isSkipped := func(p common.Partition) bool {
			topic := g.Env.Image.TopicByID(p.TopicID)
			skips := topic != nil && !accepts(g.Env.Image.MirroredTopic(topic.Name).State)
			hasSkipped = hasSkipped || skips
			return skips
		}
		maps.DeleteFunc(c.offsets, func(p common.Partition, _ int64) bool { return isSkipped(p) })
		c.copies = slices.DeleteFunc(c.copies, isSkipped)
		if len(c.offsets) > 0 {
			job, err = g.AlterOffsets(now, c.offsets)
		}
		if err == nil {
			g.MarkCopies(c.copies)
		}
		return job, err
	}
	outcome, err := changeShareState(ctx, s, kmsg.AlterShareGroupOffsets, id, begin)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return false, ErrUsedLocally
	} else if err != nil {
		return false, err
	}
	return hasSkipped, outcome.Err()
}

// alterMirroredShareOffsets is like AlterShareOffsets, but skips the topics that have become writable.
func (s *Service) alterMirroredShareOffsets(ctx context.Context, id string, offsets map[common.Partition]int64) error {
	_, err := s.applyShareChange(ctx, id, shareChange{offsets: offsets}, mirrortag.State.IsReadOnly)
	return err
}

// SaveOffsets returns the results of SaveCommits and SaveShareOffsets. After an error, they may be incomplete.
func (s *Service) SaveOffsets(ctx context.Context) ([]Saved, error) {
	commits, commitsErr := s.SaveCommits(ctx)
	shares, sharesErr := s.SaveShareOffsets(ctx)
	return append(commits, shares...), errors.Join(commitsErr, sharesErr)
}

// Subscribers returns the groups of this broker that have members for each of the topics, in no particular order.
func (s *Service) Subscribers(ctx context.Context, topics []string) (map[string][]string, error) {
	type subscription struct {
		group  string
		topics []string
	}
	found, err := collectGroups(ctx, s, func(shard *Shard, id string) (subscription, bool) {
		g := shard.groups[id]
		switch {
		case g.size() == 0, g.groupType() == Classic && g.protocolType() != "consumer":
			return subscription{}, false
		}
		isOther := func(topic string) bool { return !g.subscribed(topic) }
		return subscription{id, slices.DeleteFunc(slices.Clone(topics), isOther)}, true
	})
	groups := map[string][]string{}
	for _, f := range found {
		for _, topic := range f.topics {
			groups[topic] = append(groups[topic], f.group)
		}
	}
	return groups, err
}

// Limit is the highest offset that a group may keep in a read-only partition.
type Limit struct {
	TopicID   kafka.UUID
	Partition int32
	Offset    kafka.Offset
	// IsTruncated is true if the records from Offset on are about to be discarded. A share group then forgets which
	// records after its start offset it has acknowledged, because other records will get these offsets.
	IsTruncated bool `json:",omitempty"`
}

// LimitMirrored moves the offsets of all groups that this broker coordinates back to the limits. A group would
// otherwise skip the records that get these offsets later.
func (s *Service) LimitMirrored(ctx context.Context, all []Limit) error {
	limits := map[common.Partition]Limit{}
	for _, l := range all {
		limits[common.Partition{TopicID: l.TopicID, Index: l.Partition}] = l
	}
	groups, err := s.SaveOffsets(ctx)
	errs := []error{err}
	for _, g := range groups {
		beyond, starts := Saved{Group: g.Group}, map[common.Partition]int64{}
		for _, o := range g.Offsets {
			limit, ok := limits[o.partition()]
			isTruncatedShare := g.IsShare && limit.IsTruncated
			if ok && (o.Offset > limit.Offset || isTruncatedShare) {
				o.Offset = min(o.Offset, limit.Offset)
				o.LeaderEpoch = kafka.NoLeaderEpoch
				beyond.Offsets = append(beyond.Offsets, o)
				starts[o.partition()] = int64(o.Offset)
			}
		}
		if !g.IsShare {
			errs = append(errs, s.rewriteOffsets(ctx, beyond, func(e *offsetEdit) bool {
				e.next.IsMirrored = e.old.IsMirrored
				e.next.CommitTimestamp = e.old.CommitTimestamp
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

// RestoreMirrored stores the offsets that a group had before a failback deleted a topic to copy it again. It skips
// the partitions in which the group has an offset already, so a repeated call is harmless.
func (s *Service) RestoreMirrored(ctx context.Context, saved Saved) error {
	if !saved.IsShare {
		return s.rewriteOffsets(ctx, saved, func(e *offsetEdit) bool {
			e.next.IsMirrored = false
			e.next.CommitTimestamp = e.topic.SinceMs - 1 // The commit precedes the copy.
			return !e.exists || e.old.TopicID != e.next.TopicID
		})
	}
	current, offsets := s.shareSummariesOf(ctx, saved), map[common.Partition]int64{}
	for _, o := range saved.Offsets {
		if summary, ok := current[o.partition()]; !ok || summary.ErrorCode != 0 || summary.StartOffset < 0 {
			offsets[o.partition()] = int64(o.Offset)
		}
	}
	return s.alterMirroredShareOffsets(ctx, saved.Group, offsets)
}

func (s *Service) shareSummariesOf(ctx context.Context, saved Saved) map[common.Partition]ShareSummary {
	var partitions []common.Partition
	for _, o := range saved.Offsets {
		partitions = append(partitions, o.partition())
	}
	return s.ShareSummaries(ctx, saved.Group, common.NewAssignment(partitions))
}
