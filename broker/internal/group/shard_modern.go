package group

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/group/consumer"
	"moldau.dev/moldau/broker/internal/group/offset"
	"moldau.dev/moldau/broker/internal/group/share"
	"moldau.dev/moldau/broker/internal/group/streams"
	"moldau.dev/moldau/internal/kafka"
)

// kinds are the types of groups beside the classic one.
var kinds = []*common.Kind{consumer.Kind, share.Kind, streams.Kind}

// kindOf returns the kind that has such records, or nil.
func kindOf(t common.RecordType) *common.Kind {
	for _, kind := range kinds {
		if _, ok := kind.Formats[t]; ok {
			return kind
		}
	}
	return nil
}

// replayModern applies a record to its group. Whatever else goes by that id gives way: compaction
// may have left a group's offsets before its first record, or taken the tombstone between two groups.
func (s *Shard) replayModern(r Modern) {
	kind := kindOf(r.Type)
	g, ok := s.groups[r.Group].(modernGroup)
	switch ok = ok && g.Kind() == kind; {
	case !ok && r.Value == nil:
		return
	case !ok:
		if g.Group = r.live; r.live == nil {
			g.Group = kind.New(kind, r.Group, s.modern)
		}
		coordinator.Set(s.journal, s.groups, r.Group, group(g))
	case r.Type == kind.Metadata && r.Value == nil:
		coordinator.Delete(s.journal, s.groups, r.Group)
		return
	}
	g.Replay(r.Record)
}

// decide runs f, which sees at once what it writes, and gives that as one batch. The shard is
// left as it was: it is the runtime that applies the batch, if it can be appended.
func (s *Shard) decide(f func() error) (result, error) {
	position := s.journal.End()
	defer func() {
		s.journal.Rollback(position)
		s.draft = result{}
	}()
	s.draft.Atomic = true
	if err := f(); err != nil {
		return result{}, err
	}
	return s.draft, nil
}

// write adds records to the decision that is being made.
func (s *Shard) write(records ...Record) {
	for _, r := range records {
		s.Replay(0, coordinator.NoProducer, r)
	}
	s.draft.Records = append(s.draft.Records, records...)
}

// afterwards has f told what becomes of the decision that is being made, unless it ends in an error.
func (s *Shard) afterwards(f func(now time.Time, err error)) {
	before := s.draft.Done
	s.draft.Done = func(now time.Time, err error) {
		if before != nil {
			before(now, err)
		}
		f(now, err)
	}
}

func (s *Shard) writeModern(r common.Record) {
	g, _ := s.groups[r.Group].(modernGroup)
	if kind := kindOf(r.Type); r.Type == kind.Metadata && r.Value != nil && s.rebalances != nil {
		s.rebalances[kind].Add(1)
	}
	s.write(Modern{Record: r, live: g.Group})
}

// find returns the group of that kind, whose Go type is G, or GROUP_ID_NOT_FOUND.
func find[G common.Group](s *Shard, kind *common.Kind, id string) (G, error) {
	var none G
	switch g, ok := s.groups[id].(modernGroup); {
	case ok && g.Kind() == kind:
		return g.Group.(G), nil
	case s.groups[id] == nil:
		return none, kafka.Errorf(kerr.GroupIDNotFound, "Group %s not found.", id)
	default:
		return none, kafka.Errorf(kerr.GroupIDNotFound, "Group %s is not a %s group.", id, kind.Type)
	}
}

// open is find for a heartbeat with that member epoch, within decide: who joins makes the group.
// It lasts if a record of it is written.
func open[G common.Group](s *Shard, kind *common.Kind, id string, memberEpoch int32) (G, error) {
	if g, ok := s.groups[id].(classicGroup); ok && memberEpoch == common.JoinEpoch && kind.Offsets && g.isEmpty() {
		s.write(g.tombstones()...)
	}
	switch {
	case s.groups[id] != nil:
	case memberEpoch == common.JoinEpoch:
		coordinator.Set(s.journal, s.groups, id, group(modernGroup{kind.New(kind, id, s.modern)}))
	case memberEpoch > 0:
		var none G
		return none, kafka.Errorf(kerr.GroupIDNotFound, "%s group %s not found.", strings.ToUpper(kind.Type[:1])+kind.Type[1:], id)
	}
	return find[G](s, kind, id)
}

func (s *Shard) eachModern(f func(common.Group)) {
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		if g, ok := s.groups[id].(modernGroup); ok {
			f(g.Group)
		}
	}
}

// expireModern handles a timer that a modern group has set.
func (s *Shard) expireModern(now time.Time, key coordinator.TimerKey) result {
	r, _ := s.decide(func() error {
		if g, ok := s.groups[key.ID].(modernGroup); ok {
			g.Expire(now, key)
		}
		// With its session a member is gone, unless that is taken back. Its other timer may have weeks to run.
		s.afterwards(func(_ time.Time, err error) {
			if key.Kind == common.SessionTimer && err == nil && !s.timers.Armed(key) {
				s.timers.Cancel(coordinator.TimerKey{ID: key.ID, Kind: common.RebalanceTimer, Member: key.Member})
			}
		})
		return nil
	})
	return r
}

// modernGroup makes a common.Group a group.
type modernGroup struct{ common.Group }

func (g modernGroup) groupType() Type { return Type(g.Kind().Type) }

func (g modernGroup) state() string { return g.State() }

func (g modernGroup) protocolType() string { return g.Kind().Type }

func (g modernGroup) size() int { return g.Size() }

func (g modernGroup) isEmpty() bool { return g.Size() == 0 }

func (g modernGroup) subscribed(topic string) bool { return g.Subscribed(topic) }

func (g modernGroup) expiry() offset.Expiry { return offset.Expiry{Applies: true, InUse: g.Subscribed} }

func (g modernGroup) validateCommit(c common.Commit) error {
	switch {
	case !g.Kind().Offsets:
		return kerr.GroupIDNotFound
	case c.MemberEpoch < 0 && g.isEmpty(): // A tool, or a consumer that assigns for itself.
		return nil
	case c.Transactional && c.MemberEpoch == -1 && c.MemberID == "" && c.InstanceID == nil: // Before KIP-447.
		return nil
	}
	return g.ValidateCommit(c)
}

func (g modernGroup) validateDelete() *kerr.Error {
	if shared, ok := g.Group.(*share.Group); !g.isEmpty() || ok && shared.HasState() { // See Service.deleteShareGroup.
		return kerr.NonEmptyGroup
	}
	return nil
}

func (g modernGroup) validateOffsetDelete() *kerr.Error {
	if !g.Kind().Offsets {
		return kerr.GroupIDNotFound
	}
	return nil
}

func (g modernGroup) tombstones() []Record {
	var records []Record
	for _, r := range g.Tombstones() {
		records = append(records, Modern{Record: r})
	}
	return records
}
