package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// recordsTimeout is how long group offsets wait for the records that were written before them.
	recordsTimeout = 5 * time.Second
	// importTimeout limits the time for storing the offsets of a round.
	importTimeout = 10 * time.Second
	// offsetsPerCall keeps a call below its maximum size, even if the offsets have long metadata.
	offsetsPerCall = 2000
	// concurrentImports is the number of groups that a broker imports at the same time.
	concurrentImports = 64
)

// sourceGroup is a group of the source.
type sourceGroup struct {
	*client.Group
	// offsets is sorted. It is incomplete if err is set.
	offsets []kadm.Offset
	err     error
	// copies is as in client.Progress.
	copies kadm.TopicsSet
	// completed holds a share group's result of advanceShareGroups.
	completed map[string]int64
}

// readGroups returns the selected groups that have offsets or members, and the names of the groups that are not
// selected. Both are sorted by name.
func (s *syncer) readGroups(ctx context.Context) (groups []sourceGroup, unselected []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*sourceTimeout)
	defer cancel()
	listed, err := client.ListGroups(ctx, s.source.client)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the source's groups: %w", err)
	}
	delete(listed, "")
	for _, name := range sorts.SortedKeys(listed) {
		if !s.selectsGroup(name) {
			unselected = append(unselected, name)
			delete(listed, name)
		}
	}
	progress := client.FetchProgress(ctx, s.source.client, slices.Collect(maps.Values(listed))...)
	s.source.requireCoordinators(ctx, progress)
	completed := s.source.advanceShareGroups(ctx, listed, progress)
	for _, name := range sorts.SortedKeys(listed) {
		p, ok := progress[name]
		g := sourceGroup{Group: listed[name], err: p.Err, copies: p.Copies, completed: completed[name]}
		if !ok {
			g.err = kerr.CoordinatorNotAvailable
		}
		for _, o := range p.Offsets.Sorted() {
			if o.Err == nil && o.At >= 0 {
				g.offsets = append(g.offsets, o.Offset)
			} else if o.Err != nil && s.service.image().MirroredTopic(o.Topic).Mirror == s.name {
				g.err = o.Err
			}
		}
		if g.err != nil || len(g.offsets) > 0 || g.State != "Empty" {
			groups = append(groups, g)
		}
	}
	return groups, unselected, nil
}

// readEnds returns the source's high watermarks of all partitions in the state Mirroring.
func (r *round) readEnds(ctx context.Context) map[kafka.TopicPartition]*probe {
	ends := map[kafka.TopicPartition]*probe{}
	for topic, state := range r.service.image().TopicsOfMirror(r.name) {
		for id := range topic.Partitions() {
			if state.State == mirrortag.Mirroring {
				tp := kafka.TopicPartition{Topic: topic.Name, Partition: id}
				ends[tp] = r.topology.locate(&probe{tp: tp}, state.SourceID)
			}
		}
	}
	all := slices.Collect(maps.Values(ends))
	r.source.askLeaders(all, func(l leader, probes []*probe) { l.listOffsets(ctx, probes, replica.LatestTimestamp) })
	r.source.requireLeaders(ctx, all)
	return ends
}

// hasReached reports whether a partition is being copied, and has the records up to the end that the round has read.
func (r *round) hasReached(end *probe) bool {
	p := r.status.of(end.tp)
	return end.err == nil && p.Lag != mirrortag.UnknownLag && p.End >= int64(end.sourceEnd)
}

// awaitEnds sets r.status when the awaited topics have reached their ends, or after recordsTimeout. It waits for all
// topics if awaited is nil. It reports whether all partitions have reached their ends, apart from deleted ones.
func (r *round) awaitEnds(ctx context.Context, awaited func(string) bool) (isComplete bool) {
	for attempt := 0; ; attempt++ {
		r.status = r.service.gather(ctx, r.service.image(), StatusArgs{Mirror: r.name})
		isComplete, mustWait := true, false
		for tp, end := range r.ends {
			if halt := r.status.of(tp).Halt; !r.hasReached(end) && halt != mirrortag.Deleted {
				isComplete = false
				if !mustWait && end.err == nil && halt == "" && (awaited == nil || awaited(tp.Topic)) {
					mustWait = true
				}
			}
		}
		if !mustWait || time.Since(r.endsAt) > recordsTimeout || pause.For(ctx, pollPolicy.Delay(attempt)) != nil {
			return isComplete
		}
	}
}

// copyGroups stores the offsets of the groups. It returns the number of groups that have received offsets, and reports
// whether no offset was left out for a temporary reason.
func (r *round) copyGroups(ctx context.Context) (copied int, isCurrent bool) {
	isCurrent = true
	failed := map[string]error{}
	var changed []group.Saved
	for _, g := range r.groups {
		r.checkRedelivery(&g)
		saved, isWhole := r.translateOffsets(&g)
		isCurrent = isCurrent && isWhole
		if h := r.shareGroups[saved.Group]; h != nil {
			// Only an import can show that the group belongs to the source. Without offsets, an earlier doubt remains.
			wasInDoubt := h.isOwnedHere || h.hasFailed || h.isCopy
			h.isOwnedHere = wasInDoubt && len(saved.Offsets) == 0
		}
		if g.err != nil {
			failed[saved.Group] = g.err
		} else if len(saved.Offsets) > 0 {
			copied++
		}
		if g.err == nil && !slices.Equal(saved.Offsets, r.imported[saved.Group]) {
			changed = append(changed, saved)
			r.imported[saved.Group] = saved.Offsets
		}
	}
	maps.Copy(failed, r.service.importGroups(ctx, ImportArgs{Groups: changed}))
	for name, h := range r.shareGroups {
		h.isOwnedHere = h.isOwnedHere || errors.Is(failed[name], group.ErrRunsOnlyLocally)
		h.hasFailed = failed[name] != nil && !h.isOwnedHere
	}
	for _, name := range sorts.SortedKeys(failed) {
		err := failed[name]
		delete(r.imported, name)
		if errors.Is(err, group.ErrRunsOnlyLocally) {
			continue
		}
		if errors.Is(err, group.ErrNoLongerMirrored) {
			isCurrent = false
			continue
		}
		p := problem{mirrortag.Problem{
			Group: name, Message: fmt.Sprintf("offsets of the group %s are not copied: %s", name, messageOf(err)),
			Hint: hintIfDenied(err, "DESCRIBE on the group"),
		}, effectOf(err)}
		if errors.Is(err, group.ErrUsedLocally) {
			p.effect = concernsConsumers
			p.Hint = "if the group has moved here, use the flag --exclude-group of " +
				"'moldau mirrors alter'; otherwise stop its consumers in this cluster and delete it here"
		}
		r.problems = append(r.problems, p)
		isCurrent = isCurrent && p.effect != delays
	}
	return copied, isCurrent
}

// translateOffsets returns a group's offsets in the partitions that are being copied, limited to the local logs.
// isWhole is false if a partition was left out for a temporary reason.
func (r *round) translateOffsets(g *sourceGroup) (saved group.Saved, isWhole bool) {
	saved = group.Saved{Group: g.Group.Group, IsShare: g.Type == client.ShareGroup}
	isWhole = true
	for _, o := range g.offsets {
		tp := kafka.TopicPartition{Topic: o.Topic, Partition: o.Partition}
		end := r.ends[tp]
		if end == nil {
			// A failover that has just begun must not report that the topic has the offsets of this round.
			if t := r.status.image.MirroredTopic(o.Topic); t.Mirror == r.name && t.State.IsReadOnly() {
				isWhole = false
			}
			r.outside[o.Topic] = true
			continue
		}
		p := r.status.of(tp)
		isLimited := o.At > p.End
		switch at := min(max(o.At, p.Start), p.End); {
		case p.Halt != "" && saved.IsShare:
			continue
		case p.Halt != "":
			o.At = int64(kafka.UnknownOffset) // This only keeps the local offset from expiring.
		case end.err != nil || p.Lag == mirrortag.UnknownLag:
			isWhole = false
			continue
		case at != o.At:
			o.At = at
			o.LeaderEpoch = int32(kafka.NoLeaderEpoch)
		}
		saved.Offsets = append(saved.Offsets, group.SavedOffset{
			TopicID: r.status.image.Topic(o.Topic).ID, Partition: o.Partition, Offset: kafka.Offset(o.At),
			LeaderEpoch: kafka.LeaderEpoch(o.LeaderEpoch), Metadata: o.Metadata, IsLogStart: o.At == p.Start,
			IsPassive: g.copies.Lookup(o.Topic, o.Partition), IsLimited: isLimited,
		})
	}
	return saved, isWhole
}

// ImportArgs are the arguments of ImportOffsets.
type ImportArgs struct {
	MetadataOffset kafka.Offset  `json:"metadataOffset"`
	Groups         []group.Saved `json:"groups"`
	// IsRestore is true for the offsets that local groups had before their topic was copied again.
	IsRestore bool `json:"restore,omitempty"`
}

// ImportFailure tells why offsets of a group were not stored.
type ImportFailure struct {
	metadata.MirrorError
	IsUsedLocally   bool `json:"usedLocally,omitempty"`
	RunsOnlyLocally bool `json:"onlyLocally,omitempty"`
	IsTooLate       bool `json:"tooLate,omitempty"`
}

func (f ImportFailure) err() error {
	switch {
	case f.RunsOnlyLocally:
		return group.ErrRunsOnlyLocally
	case f.IsUsedLocally:
		return group.ErrUsedLocally
	case f.IsTooLate:
		return group.ErrNoLongerMirrored
	}
	return kafka.ResponseError(f.Code, f.Message)
}

// importGroups sends the offsets to the coordinators of their groups, and returns the failures by group.
func (s *Service) importGroups(ctx context.Context, all ImportArgs) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	groups := all.Groups
	if len(groups) > 0 && s.image().Topic(kafka.ConsumerOffsetsTopic) == nil {
		_ = s.opts.CreateTopic(ctx, kafka.ConsumerOffsetsTopic) // After a failure, no group has a coordinator.
	}
	image, failed, byBroker := s.image(), map[string]error{}, map[kafka.NodeID][]group.Saved{}
	for _, g := range groups {
		if p := image.Partition(s.opts.Groups.PartitionOf(g.Group)); p != nil && p.Leader != kafka.NoNode {
			byBroker[p.Leader] = append(byBroker[p.Leader], g)
		} else {
			failed[g.Group] = kerr.CoordinatorNotAvailable
		}
	}
	var mu sync.Mutex // mu guards failed.
	var calls errgroup.Group
	calls.SetLimit(peer.MaxIdleClients)
	for broker, groups := range byBroker {
		calls.Go(func() error {
			for _, chunk := range splitGroups(groups) {
				args := ImportArgs{image.Offset(), chunk, all.IsRestore}
				r := peer.CallEach(ctx, s.brokers, []kafka.NodeID{broker}, ImportOffsets, args, s.ImportOffsets)[0]
				mu.Lock()
				for _, g := range chunk {
					if err := cmp.Or(r.Err, r.Result[g.Group].err()); err != nil {
						failed[g.Group] = err
					}
				}
				mu.Unlock()
			}
			return nil
		})
	}
	_ = calls.Wait()
	return failed
}

// splitGroups divides the offsets into chunks of at most offsetsPerCall.
func splitGroups(groups []group.Saved) (chunks [][]group.Saved) {
	room := 0
	for _, g := range groups {
		for offsets := range slices.Chunk(g.Offsets, offsetsPerCall) {
			if len(offsets) > room {
				chunks = append(chunks, nil)
				room = offsetsPerCall
			}
			g.Offsets = offsets
			room -= len(offsets)
			chunks[len(chunks)-1] = append(chunks[len(chunks)-1], g)
		}
	}
	return chunks
}

// ImportOffsets stores mirrored offsets of groups that this broker coordinates, and returns the failures by group.
func (s *Service) ImportOffsets(ctx context.Context, args ImportArgs) (map[string]ImportFailure, error) {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	if _, err := s.imageAt(ctx, args.MetadataOffset); err != nil {
		return nil, unavailable(err)
	}
	errs, store := make([]error, len(args.Groups)), s.opts.Groups.ImportMirrored
	if args.IsRestore {
		store = s.opts.Groups.RestoreMirrored
	}
	var imports errgroup.Group
	imports.SetLimit(concurrentImports)
	for i, g := range args.Groups {
		imports.Go(func() error {
			for attempt := 0; ; attempt++ {
				errs[i] = store(ctx, g)
				isLoading := errors.Is(errs[i], kerr.CoordinatorLoadInProgress)
				if !isLoading || pause.For(ctx, pollPolicy.Delay(attempt)) != nil {
					return nil
				}
			}
		})
	}
	_ = imports.Wait()
	failed := map[string]ImportFailure{}
	for i, err := range errs {
		if err != nil {
			isUsed, isLocal := errors.Is(err, group.ErrUsedLocally), errors.Is(err, group.ErrRunsOnlyLocally)
			isTooLate := errors.Is(err, group.ErrNoLongerMirrored)
			if effectOf(err) == delays {
				err = unavailable(err)
			}
			failure := metadata.MirrorError{Code: protocol.Code(err), Message: protocol.Message(err)}
			failed[args.Groups[i].Group] = ImportFailure{failure, isUsed, isLocal, isTooLate}
		}
	}
	return failed, nil
}
