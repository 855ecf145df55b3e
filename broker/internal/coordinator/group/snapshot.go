package group

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Snapshot describes the groups that this broker coordinates, for metrics.
type Snapshot struct {
	// Groups holds the state of each group, sorted by group ID.
	Groups []Info
	// Active, Loading and Failed count the partitions of __consumer_offsets by state. Groups includes only the groups
	// of active partitions.
	Active, Loading, Failed int
}

// Info is the state of one group.
type Info struct {
	ID    string
	Type  Type
	State string
	// Members is the number of members.
	Members int
	// Offsets is the number of committed offsets.
	Offsets int
}

// Progress tells which topics a group reads, and how far it has read them.
type Progress struct {
	Group string
	// Offsets has an entry for each topic that the group reads, in the sense of package backlog. The entry holds the
	// committed offsets by partition, and may be empty.
	Offsets map[string]map[int32]kafka.Offset
	// Shared holds the partitions whose offsets the share coordinators have. It is empty except for a share group.
	Shared common.Assignment
}

// Snapshot returns the state of every group. It fails only if ctx is done.
func (s *Service) Snapshot(ctx context.Context) (Snapshot, error) {
	tps := s.runtime.Partitions()
	found := make([][]Info, len(tps))
	errs := s.read(ctx, tps, func(i int, shard *Shard) { found[i] = shard.infos() })
	if err := ctx.Err(); err != nil {
		return Snapshot{}, err
	}
	var snapshot Snapshot
	for i, err := range errs {
		switch {
		case err == nil:
			snapshot.Active++
			snapshot.Groups = append(snapshot.Groups, found[i]...)
		case errors.Is(err, kerr.CoordinatorLoadInProgress):
			snapshot.Loading++
		case errors.Is(err, kerr.NotCoordinator):
			// Skip a __consumer_offsets partition that has moved to another broker.
		default:
			snapshot.Failed++
		}
	}
	sorts.SortFunc(snapshot.Groups, func(a, b Info) int { return strings.Compare(a.ID, b.ID) })
	return snapshot, nil
}

// Rebalances returns the number of group epoch bumps on this broker for groups of type t. It returns 0 for Classic.
func (s *Service) Rebalances(t Type) int64 {
	for kind, n := range s.rebalances {
		if Type(kind.Type) == t {
			return n.Load()
		}
	}
	return 0
}

// Progress returns the progress of the groups, sorted by group. It skips groups that this broker no longer coordinates,
// and fails only if ctx is done.
func (s *Service) Progress(ctx context.Context, ids []string) ([]Progress, error) {
	tps, idsOf := s.byPartition(ids)
	found := make([][]Progress, len(tps))
	errs := s.read(ctx, tps, func(i int, shard *Shard) {
		for _, id := range idsOf[i] {
			found[i] = append(found[i], shard.progress(time.Now(), id))
		}
	})
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var all []Progress
	for i, err := range errs {
		if err == nil {
			all = append(all, found[i]...)
		}
	}
	sorts.SortFunc(all, func(a, b Progress) int { return strings.Compare(a.Group, b.Group) })
	return all, nil
}

func (s *Shard) infos() []Info {
	infos := make([]Info, 0, len(s.groups))
	for id, g := range s.groups {
		infos = append(infos, Info{
			ID:      id,
			Type:    g.groupType(),
			State:   g.state(),
			Members: g.size(),
			Offsets: s.offsets.Len(id),
		})
	}
	return infos
}

func (s *Shard) progress(now time.Time, id string) Progress {
	p := Progress{Group: id, Offsets: map[string]map[int32]kafka.Offset{}}
	if g, err := find[*share.Group](s, share.Kind, id); err == nil {
		p.Shared = g.Initialized()
		for topicID := range p.Shared.Topics() {
			if topic := s.modern.Image.TopicByID(topicID); topic != nil {
				p.Offsets[topic.Name] = nil
			}
		}
		return p
	}
	if g, ok := s.groups[id]; ok && g.size() > 0 {
		for _, topic := range g.Observe(now).Topics {
			p.Offsets[topic] = nil
		}
	}
	for _, k := range s.offsets.Keys(id) {
		if c, ok := s.offsets.Get(k); ok {
			if p.Offsets[k.Topic] == nil {
				p.Offsets[k.Topic] = map[int32]kafka.Offset{}
			}
			p.Offsets[k.Topic][k.Partition] = c.Offset
		}
	}
	return p
}
