package group

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// kinds lists all group types except classic.
var kinds = []*common.Kind{consumer.Kind, share.Kind, streams.Kind}

// kindOf returns the group kind that uses the record type, or nil.
func kindOf(t common.RecordType) *common.Kind {
	for _, kind := range kinds {
		if _, ok := kind.Formats[t]; ok {
			return kind
		}
	}
	return nil
}

// replayModern applies a record of a consumer, share or streams group. It replaces any group of another type with the
// same ID.
//
// A compacted log can contain such a conflict for two reasons. A group's committed offsets may precede its other
// records, and replaying them creates a classic group. Compaction may also have removed the tombstone of an earlier
// group with the same ID.
func (s *Shard) replayModern(r Modern) {
	kind := kindOf(r.Type)
	g, ok := s.groups[r.Group].(modernGroup)
	switch ok = ok && g.Kind() == kind; {
	case !ok && r.Value == nil:
		return
	case !ok:
		g.Group = r.live
		if r.live == nil {
			g.Group = kind.New(kind, r.Group, s.modern)
		}
		coordinator.Set(s.journal, s.groups, r.Group, group(g))
	case r.Type == kind.Metadata && r.Value == nil:
		coordinator.Delete(s.journal, s.groups, r.Group)
		return
	}
	g.Replay(r.Record)
}

// decide runs f and returns the records that f wrote as one atomic batch. f sees its own writes immediately. decide
// then rolls them back, because the runtime replays the records when it appends the batch.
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

// write applies records to the in-memory state and adds them to the batch that the current operation will append to the
// log.
func (s *Shard) write(records ...Record) {
	for _, r := range records {
		s.Replay(0, coordinator.NoProducer, r)
	}
	s.draft.Records = append(s.draft.Records, records...)
}

// onComplete registers f to be called when the records of the current operation are committed or fail to be written. f
// is not called if the operation itself returns an error.
func (s *Shard) onComplete(f func(now time.Time, err error)) {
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

// find returns the group with the given ID and kind, or GROUP_ID_NOT_FOUND. G must be the kind's Go type.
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

// findOrCreate returns the group with the given ID and kind, and creates it if memberEpoch indicates a join. The new
// group persists only if a record is written for it. The method must run inside Shard.decide, which collects those
// records.
func findOrCreate[G common.Group](s *Shard, kind *common.Kind, id string, memberEpoch int32) (G, error) {
	g, ok := s.groups[id].(classicGroup)
	if ok && memberEpoch == common.JoinEpoch && kind.CommitsOffsets && g.isEmpty() {
		s.write(g.tombstones()...)
	}
	switch {
	case s.groups[id] != nil:
	case memberEpoch == common.JoinEpoch:
		coordinator.Set(s.journal, s.groups, id, group(modernGroup{kind.New(kind, id, s.modern)}))
	case memberEpoch > 0:
		var none G
		return none, kafka.Errorf(kerr.GroupIDNotFound, "%s group %s not found.",
			strings.ToUpper(kind.Type[:1])+kind.Type[1:], id)
	}
	return find[G](s, kind, id)
}

func (s *Shard) eachModern(f func(common.Group)) {
	for _, id := range sorts.SortedKeys(s.groups) {
		if g, ok := s.groups[id].(modernGroup); ok {
			f(g.Group)
		}
	}
}

// expireModern handles a timer of a consumer, share or streams group.
func (s *Shard) expireModern(now time.Time, key coordinator.TimerKey) result {
	r, _ := s.decide(func() error {
		if g, ok := s.groups[key.ID].(modernGroup); ok {
			g.Expire(now, key)
		}
		// Once the removal of an expired member is committed, cancel its rebalance timer, which could otherwise stay
		// armed for weeks.
		s.onComplete(func(_ time.Time, err error) {
			if key.Kind == common.SessionTimer && err == nil && !s.timers.IsArmed(key) {
				s.timers.Cancel(coordinator.TimerKey{ID: key.ID, Kind: common.RebalanceTimer, Member: key.Member})
			}
		})
		return nil
	})
	return r
}

// modernGroup adapts a common.Group to the group interface.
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
	case !g.Kind().CommitsOffsets:
		return kerr.GroupIDNotFound
	case c.MemberEpoch < 0 && g.isEmpty():
		// The commit comes from an admin tool or from a consumer with manually assigned partitions.
		return nil
	case c.Transactional && c.MemberEpoch == -1 && c.MemberID == "" && c.InstanceID == nil:
		// Before KIP-447, transactional commits did not identify the member.
		return nil
	}
	return g.ValidateCommit(c)
}

func (g modernGroup) validateDelete() *kerr.Error {
	shared, ok := g.Group.(*share.Group)
	switch {
	case !g.isEmpty(), ok && shared.HasState():
		// A share group cannot be deleted while it has share partition state. On this error, Service.deleteShareGroup
		// deletes that state and retries.
		return kerr.NonEmptyGroup
	}
	return nil
}

func (g modernGroup) validateOffsetDelete() *kerr.Error {
	if !g.Kind().CommitsOffsets {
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
