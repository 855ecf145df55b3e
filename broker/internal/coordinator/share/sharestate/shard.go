package sharestate

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Result holds the records that a Shard operation wants to write.
type Result = coordinator.Result[Record]

// Options configures a Shard. All fields are required.
type Options struct {
	coordinator.Env
	UpdatesPerSnapshot   int           // share.coordinator.snapshot.update.records.per.snapshot
	ColdSnapshotInterval time.Duration // share.coordinator.cold.partition.snapshot.interval.ms
}

// Shard is the state machine of one partition of __share_group_state. It implements coordinator.Shard.
type Shard struct {
	opts   Options
	image  *metadata.Image
	states map[Key]*storedState
}

// storedState is a snapshot with all later updates applied.
type storedState struct {
	Value
	snapshotAt kafka.Offset
	updates    int
	// highestLeaderEpoch is the highest leader epoch in any record of this share partition. Re-initializing the state
	// writes leader epoch 0 but does not reset this field.
	highestLeaderEpoch kafka.LeaderEpoch
}

// Request is the part of a persister request that concerns one share partition.
type Request struct {
	API kmsg.Key
	Key Key
	// State holds the request's share partition state. Fields that the request's API does not have are not set.
	State
}

// NewShard returns an empty shard.
func NewShard(opts Options) *Shard {
	return &Shard{opts: opts, image: metadata.EmptyImage(), states: map[Key]*storedState{}}
}

// Replay implements coordinator.Shard.
func (s *Shard) Replay(offset kafka.Offset, _ coordinator.Producer, r Record) {
	var next storedState
	old := s.states[r.Key]
	if old != nil {
		next = *old
	}
	switch {
	case r.Value == nil:
		coordinator.Delete(s.opts.Journal, s.states, r.Key)
		return
	case r.Type == Snapshot:
		next.Value = *r.Value
		next.snapshotAt = offset
		next.updates = 0
		next.StateBatches = nil
	case old == nil:
		// Ignore an update whose base snapshot was deleted from the log. A newer snapshot or a tombstone follows it.
		return
	default:
		next.updates++
	}
	next.State = next.withUpdate(r.Value.State)
	next.highestLeaderEpoch = max(next.highestLeaderEpoch, next.LeaderEpoch)
	coordinator.Set(s.opts.Journal, s.states, r.Key, &next)
}

// withUpdate returns the state after an update.
func (s State) withUpdate(update State) State {
	s.LeaderEpoch = max(s.LeaderEpoch, update.LeaderEpoch)
	s.StartOffset = max(s.StartOffset, update.StartOffset)
	s.DeliveryCompleteCount = update.DeliveryCompleteCount
	s.Totals.Expired = max(s.Totals.Expired, update.Totals.Expired)
	s.Totals.DeadLetters = max(s.Totals.DeadLetters, update.Totals.DeadLetters)
	s.StateBatches = overlay(s.StartOffset, s.StateBatches, Combine(s.StartOffset, update.StateBatches))
	return s
}

// ReplayEndTransaction implements coordinator.Shard. It does nothing, because __share_group_state has no transactional
// records.
func (*Shard) ReplayEndTransaction(coordinator.Producer, bool) {}

// Loaded implements coordinator.Shard.
func (s *Shard) Loaded(now time.Time) {
	s.opts.Timers.Set(coordinator.TimerKey{}, now, s.opts.ColdSnapshotInterval)
}

// Follow implements coordinator.Shard. It deletes the states of deleted topics.
func (s *Shard) Follow(_ time.Time, topics []metadata.TopicChange, image *metadata.Image) Result {
	s.image = image
	deleted := map[kafka.UUID]bool{}
	for _, change := range topics {
		if change.New == nil {
			deleted[change.Old.ID] = true
		}
	}
	r := Result{Soft: true}
	if len(deleted) == 0 {
		return r
	}
	for _, key := range s.keys() {
		if deleted[key.TopicID] {
			r.Records = append(r.Records, Record{Key: key})
		}
	}
	return r
}

// Decide handles a request. The returned State is the result of the two read APIs. The possible errors are
// INVALID_REQUEST, FENCED_LEADER_EPOCH, FENCED_STATE_EPOCH and UNKNOWN_TOPIC_OR_PARTITION.
func (s *Shard) Decide(now time.Time, req Request) (State, Result, error) {
	old := s.states[req.Key]
	if err := s.check(req, old); err != nil {
		return State{}, Result{}, err
	}
	var records []Record
	switch {
	case req.API == kmsg.InitializeShareGroupState:
		records = initialize(now, req, old)
	case old == nil:
	case req.API == kmsg.DeleteShareGroupState:
		records = []Record{{Key: req.Key}}
	case req.API == kmsg.WriteShareGroupState:
		req.LeaderEpoch = old.LeaderEpoch
		records = s.write(now, req.Key, old, req.State)
	case req.API == kmsg.ReadShareGroupState && req.LeaderEpoch != old.LeaderEpoch:
		records = s.write(now, req.Key, old, State{
			LeaderEpoch:           req.LeaderEpoch,
			StartOffset:           old.StartOffset,
			DeliveryCompleteCount: -1,
		})
	}
	if old == nil {
		return State{StartOffset: kafka.UnknownOffset, DeliveryCompleteCount: -1}, Result{Records: records}, nil
	}
	return old.State, Result{Records: records}, nil
}

func (s *Shard) check(req Request, old *storedState) error {
	writes := req.API == kmsg.WriteShareGroupState
	ofLeader := writes || req.API == kmsg.ReadShareGroupState
	hasStateEpoch := writes || req.API == kmsg.InitializeShareGroupState
	switch topic := s.image.TopicByID(req.Key.TopicID); {
	case req.Key.Group == "" || len(req.Key.Group) > math.MaxInt16:
		return kafka.Errorf(kerr.InvalidRequest, "the group ID must be 1 to %d bytes long", math.MaxInt16)
	case req.Key.Partition < 0, ofLeader && req.LeaderEpoch < 0, hasStateEpoch && req.StateEpoch < 0:
		return kafka.Errorf(kerr.InvalidRequest, "partition, leader epoch and state epoch must not be negative")
	case ofLeader && old == nil:
		return kafka.Errorf(kerr.InvalidRequest, "the share group has no state for this partition: "+
			"subscribe to its topic first or, if the state was lost, reset the group's offsets")
	case ofLeader && req.LeaderEpoch < old.highestLeaderEpoch:
		return kafka.Errorf(kerr.FencedLeaderEpoch, "the leader of epoch %d has taken over the share partition",
			old.highestLeaderEpoch)
	// Differs from Kafka: a write of share state whose state epoch is too high is also fenced. Such a write belongs to
	// a deleted group with the same name.
	case hasStateEpoch && old != nil && req.StateEpoch < old.StateEpoch, writes && req.StateEpoch != old.StateEpoch:
		return kafka.Errorf(kerr.FencedStateEpoch,
			"the share partition was re-initialized with state epoch %d; read its state again", old.StateEpoch)
	case topic == nil || int(req.Key.Partition) >= topic.NumPartitions():
		return kafka.Errorf(kerr.UnknownTopicOrPartition,
			"the share coordinator does not know partition %d of topic %v", req.Key.Partition, req.Key.TopicID)
	}
	return nil
}

// initialize returns the snapshot record that resets a share partition's state, or nil if the request is a duplicate.
//
// Differs from Kafka: if an InitializeShareGroupState request has no start offset, a delayed duplicate of it is
// ignored. The group keeps the progress that it has made since the original request.
func initialize(now time.Time, req Request, old *storedState) []Record {
	v := &Value{
		State:    State{StateEpoch: req.StateEpoch, StartOffset: req.StartOffset},
		CreateMs: now.UnixMilli(),
		WriteMs:  now.UnixMilli(),
	}
	if req.StartOffset < 0 {
		v.DeliveryCompleteCount = -1
	} else if req.HasExtension() { // The state is being restored or rewound.
		v.Totals = req.Totals
		v.StateBatches = req.StateBatches
		v.State = v.Below(v.End())
	}
	if old != nil {
		isUnchanged := req.StartOffset == old.StartOffset && len(old.StateBatches) == 0
		if old.StateEpoch == req.StateEpoch && (req.StartOffset < 0 || isUnchanged) {
			return nil
		}
		v.SnapshotEpoch = old.SnapshotEpoch + 1
	}
	return []Record{{Snapshot, req.Key, v}}
}

func (s *Shard) write(now time.Time, key Key, old *storedState, update State) []Record {
	switch {
	case update.StartOffset < old.StartOffset:
		// Keep the stored start offset, because a newer write has already advanced it beyond the one in this update.
		update.StartOffset = old.StartOffset
		update.DeliveryCompleteCount = old.DeliveryCompleteCount
	case update.StartOffset == old.StartOffset:
		update.DeliveryCompleteCount = max(update.DeliveryCompleteCount, old.DeliveryCompleteCount)
	}
	if old.updates >= s.opts.UpdatesPerSnapshot {
		return []Record{{
			Snapshot, key, &Value{old.withUpdate(update), old.SnapshotEpoch + 1, now.UnixMilli(), now.UnixMilli()},
		}}
	}
	update.StateBatches = Combine(update.StartOffset, update.StateBatches)
	return []Record{{Update, key, &Value{State: update, SnapshotEpoch: old.SnapshotEpoch}}}
}

// Expire implements coordinator.Shard. It appends a new copy of each snapshot that is older than ColdSnapshotInterval,
// so that the start of the log can be deleted. It skips the copies if no share partition has changed since its last
// copy.
//
// It also deletes the old states of topics that no longer exist, in case the topic was deleted while no coordinator was
// running.
func (s *Shard) Expire(now time.Time, _ coordinator.TimerKey) Result {
	s.Loaded(now)
	r, keys := Result{Soft: true}, s.keys()
	grows := slices.ContainsFunc(keys, func(k Key) bool {
		return s.states[k].updates > 0 || s.states[k].CreateMs == s.states[k].WriteMs
	})
	for _, key := range keys {
		switch v := s.states[key].Value; {
		case now.Sub(time.UnixMilli(v.WriteMs)) < s.opts.ColdSnapshotInterval:
		case s.image.TopicByID(key.TopicID) == nil:
			r.Records = append(r.Records, Record{Key: key})
		case grows:
			v.SnapshotEpoch++
			v.WriteMs = now.UnixMilli()
			r.Records = append(r.Records, Record{Snapshot, key, &v})
		}
	}
	return r
}

// OldestNeededOffset returns the offset of the oldest snapshot still in use, or limit if that is lower.
func (s *Shard) OldestNeededOffset(limit kafka.Offset) kafka.Offset {
	for _, state := range s.states {
		limit = min(limit, state.snapshotAt)
	}
	return limit
}

// Unloaded implements coordinator.Shard. It does nothing, because the shard holds no pending requests.
func (*Shard) Unloaded(time.Time, error) {}

// keys returns the keys sorted by snapshot offset, so that runs are reproducible.
func (s *Shard) keys() []Key {
	return sorts.SortedKeysFunc(s.states, func(a, b Key) int {
		return cmp.Compare(s.states[a].snapshotAt, s.states[b].snapshotAt)
	})
}
