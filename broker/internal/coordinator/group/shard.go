package group

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

type result = coordinator.Result[Record]

// softResult is the result of a classic group operation that writes no record. Such an operation responds without
// waiting for the high watermark of __consumer_offsets, so stalled replication does not affect the members.
var softResult = result{Soft: true}

// Shard is the state machine of one partition of __consumer_offsets. It holds the groups that hash to the partition and
// their offsets, and implements coordinator.Shard.
type Shard struct {
	config  func() Config
	log     *slog.Logger
	journal *coordinator.Journal
	timers  *coordinator.Timers
	env     *classic.Env
	modern  *common.Env
	// newMemberID generates IDs for classic-protocol members of consumer groups.
	newMemberID func() string
	// rebalances counts group epoch bumps by group kind. It is shared by all shards and may be nil.
	rebalances map[*common.Kind]*atomic.Int64
	// draft collects the records and callbacks of the group operation that is running.
	draft result
	// hasMetadata is set once the shard has received its first cluster metadata update.
	hasMetadata bool

	// groups and offsets are the state that is stored in __consumer_offsets. If a write fails, the creation or deletion
	// of a classic group is rolled back. Membership changes of a classic group are not rolled back, because they take
	// effect before they are written.
	groups  map[string]group
	offsets *offset.Store
}

// newShard returns an empty shard. suffix generates the unique part of member IDs.
func newShard(config func() Config, log *slog.Logger, env coordinator.Env, suffix func() string) *Shard {
	c := config()
	s := &Shard{
		config:      config,
		log:         log,
		journal:     env.Journal,
		timers:      env.Timers,
		groups:      make(map[string]group),
		offsets:     offset.NewStore(env.Journal),
		newMemberID: newMemberID,
		env: &classic.Env{
			InitialRebalanceDelay: c.InitialRebalanceDelay,
			MaxSize:               c.MaxSize,
			Timers:                env.Timers,
			UniqueSuffix:          suffix,
			Logger:                log,
		},
	}
	s.modern = &common.Env{
		Journal:   env.Journal,
		Timers:    env.Timers,
		Logger:    log,
		Broker:    s.broker,
		Write:     s.writeModern,
		Downgrade: s.downgrade,
		Image:     metadata.EmptyImage(),
	}
	return s
}

func (s *Shard) broker() *config.Broker { return s.config().Broker }

// randomSuffix is a random UUID in the text form of RFC 9562.
func randomSuffix() string {
	var u [16]byte
	_, _ = rand.Read(u[:]) // crypto/rand.Read never fails.
	u[6] = u[6]&0x0f | 0x40
	u[8] = u[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// Replay implements coordinator.Shard.
func (s *Shard) Replay(at kafka.Offset, producer coordinator.Producer, r Record) {
	switch r := r.(type) {
	case OffsetCommit:
		if r.Value != nil && s.groups[r.Group] == nil {
			// Create a simple group, which has no members and only stores offsets.
			s.setClassic(classic.NewGroup(time.UnixMilli(r.Value.CommitTimestamp), r.Group, s.env))
		}
		s.offsets.Replay(at, producer, r.Key, r.Value)
	case Modern:
		s.replayModern(r)
	case Metadata:
		switch {
		case r.Value == nil:
			coordinator.Delete(s.journal, s.groups, r.Group)
		case r.live == nil:
			s.setClassic(classic.FromRecord(r.Group, r.Value, s.env))
		case !s.has(r.live):
			s.setClassic(r.live)
		}
	}
}

func (s *Shard) setClassic(g *classic.Group) {
	coordinator.Set(s.journal, s.groups, g.ID(), group(classicGroup{g}))
}

// has reports whether g is the group currently registered under its ID.
func (s *Shard) has(g *classic.Group) bool { return s.groups[g.ID()] == group(classicGroup{g}) }

// ReplayEndTransaction implements coordinator.Shard.
func (s *Shard) ReplayEndTransaction(producer coordinator.Producer, committed bool) {
	s.offsets.EndTransaction(producer.ID, committed)
}

// cleanUpTimer fires periodically to delete expired offsets and empty groups. It belongs to the shard rather than to a
// group.
const cleanUpTimer coordinator.TimerKind = -1

// Loaded implements coordinator.Shard.
func (s *Shard) Loaded(now time.Time) {
	s.scheduleCleanUp(now)
	for _, id := range sorts.SortedKeys(s.groups) {
		if g, ok := s.groups[id].(classicGroup); ok {
			g.StartSessions(now)
			// Ignore the result, because starting a rebalance in a group with members produces no record to write.
			g.RebalanceIfOverCapacity(now)
		}
	}
}

func (s *Shard) scheduleCleanUp(now time.Time) {
	s.timers.Set(coordinator.TimerKey{Kind: cleanUpTimer}, now, s.config().OffsetsRetentionCheckInterval)
}

// Unloaded implements coordinator.Shard.
func (s *Shard) Unloaded(now time.Time, err error) {
	for _, g := range s.groups {
		if g, ok := g.(classicGroup); ok {
			g.MarkDead(now, err)
		}
	}
}

// Follow implements coordinator.Shard. It deletes the committed offsets of deleted topics.
func (s *Shard) Follow(now time.Time, topics []metadata.TopicChange, image *metadata.Image) result {
	s.modern.Follow(topics, image)
	if !s.hasMetadata {
		// Start the members' session timers on the first metadata update rather than when the log is loaded, because
		// the session timeouts come from the cluster metadata.
		s.hasMetadata = true
		s.eachModern(func(g common.Group) { g.Loaded(now) })
	}
	deleted := make(map[string]kafka.UUID)
	for _, updateClassic := range topics {
		if updateClassic.New == nil {
			deleted[updateClassic.Old.Name] = updateClassic.Old.ID
		}
	}
	if len(deleted) == 0 {
		return result{}
	}
	r, _ := s.decide(func() error {
		s.eachModern(func(g common.Group) { g.TopicsDeleted(now, deleted) })
		return nil
	})
	return result{Records: append(offsetTombstones(s.offsets.KeysOfDeletedTopics(deleted)), r.Records...)}
}

// Expire implements coordinator.Shard.
func (s *Shard) Expire(now time.Time, key coordinator.TimerKey) result {
	if key.Kind == cleanUpTimer {
		s.scheduleCleanUp(now)
		return s.cleanUp(now)
	}
	if key.Kind >= common.SessionTimer {
		return s.expireModern(now, key)
	}
	g, ok := s.groups[key.ID].(classicGroup)
	if !ok {
		return result{}
	}
	r, _ := s.updateClassic(now, g.Group, func() *classic.Store { return g.Expire(now, key) })
	return r
}

// updateClassic runs f, which modifies a classic group, and returns the record to store. A classic group's in-memory
// state cannot be rolled back, so the group is reset if f panics. Its members must then rejoin, but its committed
// offsets and all other groups are unaffected.
func (s *Shard) updateClassic(now time.Time, g *classic.Group, f func() *classic.Store) (r result, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.log.Error("A group was reset because of a bug in Moldau; its members must rejoin", "group", g.ID(),
				"panic", cause, "stack", string(debug.Stack()))
			g.Reset(now)
			r = result{}
			err = kerr.UnknownMemberID
		}
	}()
	store := f()
	if store == nil {
		return softResult, nil
	}
	return result{
		Records: []Record{Metadata{Group: g.ID(), Value: store.Value, live: g}},
		Done: func(now time.Time, err error) {
			switch {
			case err != nil && !s.has(g):
				s.releaseIfRolledBack(g, err)
			case store.Done != nil && s.has(g):
				_, _ = s.updateClassic(now, g, func() *classic.Store {
					store.Done(now, err)
					return nil
				})
			}
		},
	}, nil
}

// releaseIfRolledBack fails the pending requests of a group that no longer exists because the record that created it
// was rolled back. Its members would otherwise wait forever.
func (s *Shard) releaseIfRolledBack(g *classic.Group, err error) {
	if err != nil && !s.has(g) {
		g.Release(err)
	}
}

// cleanUp deletes expired offsets, and deletes empty groups that have no offsets left (KIP-211).
//
// Differs from Kafka: a streams group whose ID starts with "_moldau-sql-" and its offsets do not expire. A SQL query
// could otherwise not continue after a long stop. The SQL service deletes the group together with the query.
func (s *Shard) cleanUp(now time.Time) result {
	var r result
	for _, id := range sorts.SortedKeys(s.groups) {
		g := s.groups[id]
		modern, isModern := g.(modernGroup)
		if isModern && !modern.Kind().CommitsOffsets {
			continue
		}
		if isModern && modern.Kind() == streams.Kind && strings.HasPrefix(id, kafka.SQLPrefix) {
			continue
		}
		keys, all := s.offsets.Expired(id, g.expiry(), now, s.config().OffsetsRetention)
		r.Records = append(r.Records, offsetTombstones(keys)...)
		if all && g.isEmpty() {
			r.Records = append(r.Records, g.tombstones()...)
		}
	}
	if len(r.Records) > 0 {
		s.log.Info("Expired offsets and groups", "tombstones", len(r.Records))
	}
	return r
}

func offsetTombstones(keys []offset.Key) []Record {
	records := make([]Record, len(keys))
	for i, k := range keys {
		records[i] = OffsetCommit{Key: k}
	}
	return records
}

// joinGroup handles JoinGroup. A request without a member ID creates the group if necessary. The new group replaces an
// empty group of another type and inherits its offsets.
func (s *Shard) joinGroup(
	now time.Time, c classic.Client, req *kmsg.JoinGroupRequest, reply classic.JoinReply,
) (result, error) {
	var replaced []Record
	switch g := s.groups[req.Group].(type) {
	case classicGroup:
		simple := g.IsSimple()
		r, err := s.updateClassic(now, g.Group, func() *classic.Store { return g.Join(now, c, req, reply) })
		if simple && r.Soft {
			// The group was created by an offset commit whose write may still fail. If the group is then rolled back,
			// fail the waiting JoinGroup request.
			r = result{Done: func(_ time.Time, err error) { s.releaseIfRolledBack(g.Group, err) }}
		}
		return r, err
	case modernGroup:
		if consumers := consumerGroup(s, req.Group); consumers != nil && !g.isEmpty() {
			return decideAndReply(s, reply, func() (*kmsg.JoinGroupResponse, error) {
				return consumers.ClassicJoin(now, c, req, s.newMemberID())
			})
		}
		if !g.isEmpty() || !g.Kind().CommitsOffsets {
			return result{}, kerr.InconsistentGroupProtocol
		}
		replaced = g.tombstones()
	}
	if req.MemberID != "" {
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.MemberID = req.MemberID
		resp.ErrorCode = kerr.UnknownMemberID.Code
		reply(resp)
		return result{}, nil
	}
	created := classic.NewGroup(now, req.Group, s.env)
	r, err := s.updateClassic(now, created, func() *classic.Store {
		if store := created.Join(now, c, req, reply); store != nil {
			return store
		}
		return created.StoreNew()
	})
	if len(r.Records) > 0 {
		r.Records = append(replaced, r.Records...)
		r.Atomic = true
	}
	return r, err
}

// syncGroup handles SyncGroup.
func (s *Shard) syncGroup(now time.Time, req *kmsg.SyncGroupRequest, reply classic.SyncReply) (result, error) {
	if g := consumerGroup(s, req.Group); g != nil {
		return decideAndReply(s, reply, func() (*kmsg.SyncGroupResponse, error) { return g.ClassicSync(now, req) })
	}
	g, ok := s.groups[req.Group].(classicGroup)
	if !ok || g.isEmpty() {
		return result{}, kerr.UnknownMemberID
	}
	return s.updateClassic(now, g.Group, func() *classic.Store { return g.Sync(now, req, reply) })
}

// heartbeat handles Heartbeat.
func (s *Shard) heartbeat(now time.Time, req *kmsg.HeartbeatRequest) (result, error) {
	if g := consumerGroup(s, req.Group); g != nil {
		return s.decide(func() error { return g.ClassicHeartbeat(now, req) })
	}
	g, ok := s.groups[req.Group].(classicGroup)
	if !ok {
		return result{}, kerr.UnknownMemberID
	}
	if err := g.Heartbeat(now, req); err != nil {
		return result{}, err
	}
	return softResult, nil
}

// leaveGroup handles LeaveGroup.
func (s *Shard) leaveGroup(
	now time.Time, id string, leaving []kmsg.LeaveGroupRequestMember,
) ([]kmsg.LeaveGroupResponseMember, result, error) {
	var responses []kmsg.LeaveGroupResponseMember
	if g := consumerGroup(s, id); g != nil {
		r, err := s.decide(func() error {
			responses = g.ClassicLeave(now, leaving)
			return nil
		})
		return responses, r, err
	}
	g, ok := s.groups[id].(classicGroup)
	if !ok {
		return nil, result{}, kerr.UnknownMemberID
	}
	r, err := s.updateClassic(now, g.Group, func() (store *classic.Store) {
		responses, store = g.Leave(now, leaving)
		return store
	})
	return responses, r, err
}

// describeGroups handles DescribeGroups.
func (s *Shard) describeGroups(ids []string, version int16) []kmsg.DescribeGroupsResponseGroup {
	described := make([]kmsg.DescribeGroupsResponseGroup, 0, len(ids))
	for _, id := range ids {
		g, ok := s.groups[id].(classicGroup)
		if ok {
			described = append(described, g.Describe())
			continue
		}
		d := kmsg.NewDescribeGroupsResponseGroup()
		d.Group = id
		d.State = classic.Dead.String()
		if version >= 6 {
			err := kafka.Errorf(kerr.GroupIDNotFound, "Group %s not found.", id)
			if s.groups[id] != nil {
				err = kafka.Errorf(kerr.GroupIDNotFound, "Group %s is not a classic group.", id)
			}
			d.ErrorCode = protocol.Code(err)
			d.ErrorMessage = protocol.Message(err)
		}
		described = append(described, d)
	}
	return described
}

// listGroups handles ListGroups.
//
// Differs from Kafka: the members of a described consumer group are sorted by their IDs, and so are the listed groups
// of each partition of `__consumer_offsets`. Kafka returns them in the order of a hash table.
func (s *Shard) listGroups(f filter) []kmsg.ListGroupsResponseGroup {
	var list []kmsg.ListGroupsResponseGroup
	for _, id := range sorts.SortedKeys(s.groups) {
		if g := s.groups[id]; f.matches(g) {
			list = append(list, listEntry(id, g))
		}
	}
	return list
}

// deleteGroups handles DeleteGroups. It deletes empty groups and their offsets.
func (s *Shard) deleteGroups(ids []string) ([]kmsg.DeleteGroupsResponseGroup, result) {
	var r result
	responses := make([]kmsg.DeleteGroupsResponseGroup, len(ids))
	for i, id := range ids {
		responses[i] = kmsg.NewDeleteGroupsResponseGroup()
		responses[i].Group = id
		g := s.groups[id]
		if g == nil {
			responses[i].ErrorCode = kerr.GroupIDNotFound.Code
			continue
		}
		if err := g.validateDelete(); err != nil {
			responses[i].ErrorCode = err.Code
			continue
		}
		r.Records = append(r.Records, offsetTombstones(s.offsets.Keys(id))...)
		r.Records = append(r.Records, g.tombstones()...)
		s.log.Info("Deleted a group", "group", id)
	}
	return responses, r
}
