package sharestate

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// Result is what a Shard has decided.
type Result = coordinator.Result[Record]

// Options configures a Shard. All fields are required.
type Options struct {
	coordinator.Env
	UpdatesPerSnapshot   int           // share.coordinator.snapshot.update.records.per.snapshot
	ColdSnapshotInterval time.Duration // share.coordinator.cold.partition.snapshot.interval.ms
}

// Shard is the state machine of one partition of __share_group_state. See coordinator.Shard for
// who calls it.
type Shard struct {
	opts   Options
	image  *metadata.Image
	states map[Key]*stored
}

// stored is a snapshot with the updates after it.
type stored struct {
	Value
	snapshotAt kafka.Offset
	updates    int
	// newestLeader outlasts an initialization, whose record has leader epoch 0.
	newestLeader kafka.LeaderEpoch
}

// Request is what one of the persister's five APIs asks about one share partition.
type Request struct {
	API kmsg.Key
	Key Key
	// State has those fields set that the API has.
	State
}

// NewShard returns an empty shard.
func NewShard(opts Options) *Shard {
	return &Shard{opts: opts, image: metadata.EmptyImage(), states: map[Key]*stored{}}
}

// Replay is coordinator.Shard's.
func (s *Shard) Replay(offset kafka.Offset, _ coordinator.Producer, r Record) {
	var next stored
	old := s.states[r.Key]
	if old != nil {
		next = *old
	}
	switch {
	case r.Value == nil:
		coordinator.Delete(s.opts.Journal, s.states, r.Key)
		return
	case r.Type == Snapshot:
		next.Value, next.snapshotAt, next.updates = *r.Value, offset, 0
		next.StateBatches = nil
	case old == nil:
		return // Its snapshot is pruned, so another follows, or a tombstone.
	default:
		next.updates++
	}
	next.State = next.with(r.Value.State)
	next.newestLeader = max(next.newestLeader, next.LeaderEpoch)
	coordinator.Set(s.opts.Journal, s.states, r.Key, &next)
}

// with returns the state after an update.
func (s State) with(update State) State {
	s.LeaderEpoch, s.StartOffset = max(s.LeaderEpoch, update.LeaderEpoch), max(s.StartOffset, update.StartOffset)
	s.DeliveryCompleteCount = update.DeliveryCompleteCount
	s.StateBatches = overlay(s.StartOffset, s.StateBatches, Combine(s.StartOffset, update.StateBatches))
	return s
}

// ReplayEndTransaction is coordinator.Shard's. No transaction writes to this log.
func (*Shard) ReplayEndTransaction(coordinator.Producer, bool) {}

// Loaded is coordinator.Shard's.
func (s *Shard) Loaded(now time.Time) {
	s.opts.Timers.Set(coordinator.TimerKey{}, now, s.opts.ColdSnapshotInterval)
}

// Follow is coordinator.Shard's: states go with their topics.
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

// Decide answers a request. The state is what the two reads tell. The errors are INVALID_REQUEST,
// FENCED_LEADER_EPOCH, FENCED_STATE_EPOCH and UNKNOWN_TOPIC_OR_PARTITION.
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
		records = s.write(now, req.Key, old, State{LeaderEpoch: req.LeaderEpoch, StartOffset: old.StartOffset, DeliveryCompleteCount: -1})
	}
	if old == nil {
		return State{StartOffset: kafka.UnknownOffset, DeliveryCompleteCount: -1}, Result{Records: records}, nil
	}
	return old.State, Result{Records: records}, nil
}

func (s *Shard) check(req Request, old *stored) error {
	writes := req.API == kmsg.WriteShareGroupState
	ofLeader, hasStateEpoch := writes || req.API == kmsg.ReadShareGroupState, writes || req.API == kmsg.InitializeShareGroupState
	switch topic := s.image.TopicByID(req.Key.TopicID); {
	case req.Key.Group == "" || len(req.Key.Group) > math.MaxInt16:
		return kafka.Errorf(kerr.InvalidRequest, "a group id must have from 1 to %d bytes", math.MaxInt16)
	case req.Key.Partition < 0, ofLeader && req.LeaderEpoch < 0, hasStateEpoch && req.StateEpoch < 0:
		return kafka.Errorf(kerr.InvalidRequest, "partition, leader epoch and state epoch must not be negative")
	case ofLeader && old == nil:
		return kafka.Errorf(kerr.InvalidRequest, "the share group has no state for this partition: subscribe to its topic first or, if the state was lost, reset the group's offsets")
	case ofLeader && req.LeaderEpoch < old.newestLeader:
		return kafka.Errorf(kerr.FencedLeaderEpoch, "the leader of epoch %d has taken the share partition over", old.newestLeader)
	// Differs from Kafka: a write of share state with too high a state epoch is fenced, too. It is for a
	// group of that name that was deleted.
	case hasStateEpoch && old != nil && req.StateEpoch < old.StateEpoch, writes && req.StateEpoch != old.StateEpoch:
		return kafka.Errorf(kerr.FencedStateEpoch, "the share partition was initialized anew in state epoch %d: read it again", old.StateEpoch)
	case topic == nil || int(req.Key.Partition) >= topic.NumPartitions():
		return kafka.Errorf(kerr.UnknownTopicOrPartition, "the share coordinator knows no partition %d of topic %v", req.Key.Partition, req.Key.TopicID)
	}
	return nil
}

// initialize begins a state anew, unless the request is a repetition.
//
// Differs from Kafka: an initialization of share state without a start offset that comes again, late,
// does not undo what has been consumed since.
func initialize(now time.Time, req Request, old *stored) []Record {
	v := &Value{State: State{StateEpoch: req.StateEpoch, StartOffset: req.StartOffset}, CreateMs: now.UnixMilli(), WriteMs: now.UnixMilli()}
	if req.StartOffset < 0 {
		v.DeliveryCompleteCount = -1
	}
	if old != nil {
		if old.StateEpoch == req.StateEpoch && (req.StartOffset < 0 || req.StartOffset == old.StartOffset && len(old.StateBatches) == 0) {
			return nil
		}
		v.SnapshotEpoch = old.SnapshotEpoch + 1
	}
	return []Record{{Snapshot, req.Key, v}}
}

func (s *Shard) write(now time.Time, key Key, old *stored, update State) []Record {
	switch {
	case update.StartOffset < old.StartOffset: // It was overtaken.
		update.StartOffset, update.DeliveryCompleteCount = old.StartOffset, old.DeliveryCompleteCount
	case update.StartOffset == old.StartOffset:
		update.DeliveryCompleteCount = max(update.DeliveryCompleteCount, old.DeliveryCompleteCount)
	}
	if old.updates >= s.opts.UpdatesPerSnapshot {
		return []Record{{Snapshot, key, &Value{old.with(update), old.SnapshotEpoch + 1, now.UnixMilli(), now.UnixMilli()}}}
	}
	update.StateBatches = Combine(update.StartOffset, update.StateBatches)
	return []Record{{Update, key, &Value{State: update, SnapshotEpoch: old.SnapshotEpoch}}}
}

// Expire is coordinator.Shard's. It copies old snapshots to the end of the log, so that they do not
// keep it from being pruned, unless nothing but such copies has been written. And it drops the
// states of topics whose deletion no coordinator has seen.
func (s *Shard) Expire(now time.Time, _ coordinator.TimerKey) Result {
	s.Loaded(now)
	r, keys := Result{Soft: true}, s.keys()
	grows := slices.ContainsFunc(keys, func(k Key) bool { return s.states[k].updates > 0 || s.states[k].CreateMs == s.states[k].WriteMs })
	for _, key := range keys {
		switch v := s.states[key].Value; {
		case now.Sub(time.UnixMilli(v.WriteMs)) < s.opts.ColdSnapshotInterval:
		case s.image.TopicByID(key.TopicID) == nil:
			r.Records = append(r.Records, Record{Key: key})
		case grows:
			v.SnapshotEpoch, v.WriteMs = v.SnapshotEpoch+1, now.UnixMilli()
			r.Records = append(r.Records, Record{Snapshot, key, &v})
		}
	}
	return r
}

// OldestNeeded returns the offset of the oldest snapshot that a state rests on, at most limit.
func (s *Shard) OldestNeeded(limit kafka.Offset) kafka.Offset {
	for _, state := range s.states {
		limit = min(limit, state.snapshotAt)
	}
	return limit
}

// Unloaded is coordinator.Shard's. Nobody waits in the core.
func (*Shard) Unloaded(time.Time, error) {}

// keys are in an order that makes runs reproducible.
func (s *Shard) keys() []Key {
	return slices.SortedFunc(maps.Keys(s.states), func(a, b Key) int { return cmp.Compare(s.states[a].snapshotAt, s.states[b].snapshotAt) })
}
