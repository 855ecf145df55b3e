package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/fetchstats"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// Replica is this node's replica of one partition. It exists from its assignment to this node until the partition is
// deleted or reassigned.
type Replica struct {
	manager *Manager
	topicID kafka.UUID
	// log is replaced when the replica moves to another log directory, with both writeMu and mu held.
	log   atomicptr.Of[storage.Log]
	stats *TopicStats
	// eligible caches the method value r.isEligible, so that passing it as a callback does not allocate.
	eligible func(kafka.NodeID, kafka.BrokerEpoch) bool
	// replaces is likewise the callback for partition.Limits.Replaces.
	replaces func(member, id kafka.NodeID) bool
	// fetcher replicates the partition from its leader, or is nil. It is guarded by Manager.applyMu.
	fetcher *replicaFetcher
	// tierStart is the leader epoch in which Tier.StartFollower is replacing the log, or nil. The replica must not
	// fetch in that epoch meanwhile, or it would lose records that it has reported to the leader.
	tierStart atomicptr.Of[kafka.LeaderEpoch]
	// currentRules holds the rules of the current leader epoch. It is stored with mu held.
	currentRules atomicptr.Of[epochRules]
	// isSuspended is true from a call of suspend until the next successful update.
	isSuspended atomic.Bool
	// reroutedAt is the Unix time in milliseconds of the last call of markRerouted, or 0.
	reroutedAt atomic.Int64
	// lag is the number of offsets by which the log is behind the leader's high watermark.
	lag atomic.Int64
	// clientBytes counts the bytes that clients have produced and fetched since the last load report.
	clientBytes atomic.Int64
	// catchUps holds the progress of the replicas that a move of the controller is adding, by broker. It is nil if
	// there is no such move. The map is never modified.
	catchUps atomicptr.Of[map[kafka.NodeID]*catchUp]
	// scheduled has one bit for each periodicCheck whose next run visits the replica.
	scheduled atomic.Uint32
	// lastLogStart is the log start offset that wakeIfLogStartMoved has seen last.
	lastLogStart atomic.Int64
	// sessions holds the fetch sessions to wake when the replica changes.
	sessions fetchsession.Watchers
	readers  fetchstats.Table
	counts   replicaStats
	// waiting holds the operations that wait for the replica in each purgatory.
	waiting struct{ produces, fetches, deletes purgatory.List }

	// writeMu is held in shared mode to modify the log, and in exclusive mode to replace it. It is acquired before mu.
	writeMu sync.RWMutex

	// mu guards the fields below. It is held only for in-memory work. Its holder must not do file I/O or acquire the
	// log's lock, which may be held during a write.
	mu   sync.RWMutex
	core *partition.Partition
	// listeners are called with each new high watermark, without locks held. The slice is copied on write.
	listeners []*listener
}

// TopicPartition returns the replica's topic and partition.
func (r *Replica) TopicPartition() kafka.TopicPartition { return r.Log().TopicPartition() }

// TopicID returns the topic's ID.
func (r *Replica) TopicID() kafka.UUID { return r.topicID }

// Stats returns the counters of the replica's topic.
func (r *Replica) Stats() *TopicStats { return r.stats }

// Log returns the replica's log, for reading its offsets and sizes.
func (r *Replica) Log() *storage.Log { return atomicptr.Load(&r.log) }

// writeLog calls change with the replica's log, and prevents that log from being swapped for another during the call.
// All writes to the log must use writeLog, except updates of the high watermark.
func (r *Replica) writeLog(change func(*storage.Log) error) error {
	defer r.wakeIfLogStartMoved() // This runs after the lock is released.
	defer r.scheduleChecks()
	r.writeMu.RLock()
	defer r.writeMu.RUnlock()
	return change(r.Log())
}

// Hold is like storage.Log.Hold, but is not lost if the replica is just moving to another log directory.
func (r *Replica) Hold(holder storage.Holder, from kafka.Offset) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.Log().Hold(holder, from)
}

// changeEpoch returns the results of change, which starts a leader epoch in the log. It returns errDiskHangs if the
// log's disk does not respond.
func (r *Replica) changeEpoch(change func(*storage.Log) (kafka.Offset, error)) (kafka.Offset, error) {
	call := diskCall{partition: r.TopicPartition(), log: r.Log()}
	return r.manager.awaitDisk(call, func() (kafka.Offset, error) {
		r.writeMu.RLock()
		defer r.writeMu.RUnlock()
		return change(r.Log())
	})
}

// fence makes the log reject writes from leader epochs older than the given epoch, and returns the log end offset.
func (r *Replica) fence(epoch kafka.LeaderEpoch) (end kafka.Offset, err error) {
	return r.changeEpoch(func(log *storage.Log) (kafka.Offset, error) {
		log.Follow(epoch)
		return log.LogEndOffset(), nil
	})
}

// Leadership returns the current leader and leader epoch, and reports whether this node is the leader.
func (r *Replica) Leadership() (leader kafka.NodeID, epoch kafka.LeaderEpoch, isLeader bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	registration := r.core.Registration()
	return registration.Leader, registration.LeaderEpoch, r.core.IsLeader()
}

func (r *Replica) checkLeader() error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.core.CheckLeader()
}

func (r *Replica) isRetired() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.core.IsRetired()
}

// advanceHighWatermark advances the high watermark as far as possible and wakes the operations that wait for it.
func (r *Replica) advanceHighWatermark() {
	if moved, _ := r.moveHighWatermark(); moved {
		r.wakeFetches()
	}
}

// moveHighWatermark is like advanceHighWatermark, but the caller must wake the waiting Fetch requests. moved is true if
// the high watermark advanced. sole is true if the partition has no followers. In that case, only consumers can be
// waiting, and they must be woken only if moved is true.
func (r *Replica) moveHighWatermark() (moved, sole bool) {
	now := r.manager.now()
	// Hold the lock until the high watermark is set. Otherwise a leader that has become a follower and truncated its
	// log could set a high watermark computed from its old state.
	r.mu.RLock()
	before := r.Log().HighWatermark()
	highWatermark := before
	if next, ok := r.core.HighWatermark(r.Log().LogEndOffset(), r.limits(), now); ok {
		highWatermark = r.Log().SetHighWatermark(min(next, r.Log().DurableEnd()))
	}
	listeners, sole := r.listeners, r.core.IsSoleLeader()
	r.mu.RUnlock()
	r.scheduleChecks()
	if highWatermark == before {
		return false, sole
	}
	// If several goroutines advance the high watermark concurrently, each goroutine that sees a change notifies the
	// listeners.
	for _, l := range listeners {
		l.fn(highWatermark)
	}
	r.waiting.produces.Check()
	return true, sole
}

// recheckWaiters recomputes the high watermark and completes the waiting Produce and Fetch requests that are now ready.
// It is called after an fsync, a disk failure, retention or a configuration change.
func (r *Replica) recheckWaiters() {
	r.advanceHighWatermark()
	// Check the waiting Produce requests even if the high watermark has not moved. Some of them wait only for an fsync,
	// and some must fail because of a disk error.
	r.waiting.produces.Check()
	r.wakeIfLogStartMoved()
	if r.Log().Offline() != nil {
		r.wakeFetches()
	}
}

func (r *Replica) limits() partition.Limits {
	return partition.Limits{
		MinInSyncReplicas: r.Log().Config().MinInSyncReplicas,
		ReplicaLagTimeMax: r.manager.options.ReplicaLagTimeMax,
		Eligible:          r.eligible,
		Replaces:          r.replaces,
	}
}

// update applies the partition's metadata. It must not be called concurrently.
func (r *Replica) update(registration partition.Registration, now time.Time, wakeups *fetchWakeups) error {
	if registration.PartitionEpoch > 0 && r.Log().Mode().UploadsFirst {
		r.markRerouted()
	}
	rules := epochRulesOf(r.manager.Image(), r.TopicPartition())
	end, err := r.beginEpoch(registration, rules)
	if isDiskHang(err) {
		r.suspend(wakeups)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	begins := r.core.BeginsEpoch(registration)
	r.core.Update(registration, end, now)
	atomicptr.Store(&r.currentRules, rules)
	if begins && r.manager.tier != nil && r.Log().Config().Tier.Enabled && r.mayLackStoredRecords() {
		r.core.Hold()
	}
	held := r.core.IsHeld()
	r.manager.isr.add(r, r.core.ProposeRecovered())
	r.mu.Unlock()
	r.isSuspended.Store(false)
	r.removeDemoted()
	if held {
		r.manager.tier.Wake()
	}
	r.follow(registration)
	r.moveHighWatermark()
	r.wakeAll(wakeups)
	return nil
}

// beginEpoch fences the log if the given partition metadata starts a new leader epoch. The log then rejects appends
// from older epochs, including those that are already in progress. It returns the log end offset.
func (r *Replica) beginEpoch(registration partition.Registration, rules *epochRules) (end kafka.Offset, err error) {
	r.mu.RLock()
	begins := r.core.BeginsEpoch(registration)
	r.mu.RUnlock()
	switch {
	case begins && registration.Leader == r.manager.options.NodeID:
		image := r.manager.Image()
		return r.changeEpoch(func(log *storage.Log) (kafka.Offset, error) {
			return rules.lead(log, registration.LeaderEpoch, image)
		})
	case begins:
		return r.fence(registration.LeaderEpoch)
	default:
		return r.Log().LogEndOffset(), nil
	}
}

// retire takes the replica out of service after its partition was deleted or reassigned, and completes all requests
// that wait for it.
func (r *Replica) retire() {
	r.stopFetching()
	_, epoch, _ := r.Leadership()
	_, _ = r.fence(epoch + 1) // If the disk hangs, the log's deletion stops the appends later.
	r.mu.Lock()
	r.core.Retire()
	r.mu.Unlock()
	r.wakeAll(nil)
}

// wakeFetches wakes all fetches that wait for the replica.
func (r *Replica) wakeFetches() {
	r.sessions.Changed(func(s *fetchsession.Session) { s.Waiting.Check() })
	r.waiting.fetches.Check()
}

// wakeIfLogStartMoved wakes the waiting fetches if the log start offset has changed since the last call.
func (r *Replica) wakeIfLogStartMoved() {
	if start := int64(r.Log().LogStartOffset()); r.lastLogStart.Load() != start {
		r.lastLogStart.Store(start)
		r.wakeFetches()
	}
}

// fetchWakeups defers the wake-ups of fetches while many replicas change, and then wakes each fetch session once. A
// woken fetch checks all its active partitions, so waking it for each replica would take quadratic time. The sessions
// stay subscribed until flush, so another change of a replica still wakes them at once. The zero value is ready to use.
type fetchWakeups struct {
	mu       sync.Mutex // mu guards replicas.
	replicas []*Replica
	// spare and sessions are buffers that flush reuses.
	spare    []*Replica
	sessions []*fetchsession.Session
}

// add includes the fetches that wait for the replica in the next flush. If w is nil, it wakes them now.
func (w *fetchWakeups) add(r *Replica) {
	if w == nil {
		r.wakeFetches()
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replicas = append(w.replicas, r)
}

// flush wakes the fetches that have been added so far, and the sessions in others, which may be nil. It may be called
// concurrently with add, but not with itself.
func (w *fetchWakeups) flush(others *fetchsession.Watchers) {
	w.mu.Lock()
	replicas := w.replicas
	w.replicas = w.spare
	w.mu.Unlock()

	collect := func(s *fetchsession.Session) { w.sessions = append(w.sessions, s) }
	if others != nil {
		others.Changed(collect)
	}
	for _, r := range replicas {
		r.sessions.Changed(collect)
	}
	slices.SortFunc(w.sessions, (*fetchsession.Session).Compare)
	for _, s := range slices.Compact(w.sessions) {
		s.Waiting.Check()
	}
	for _, r := range replicas {
		r.waiting.fetches.Check()
	}
	clear(replicas)
	clear(w.sessions)
	w.spare = replicas[:0]
	w.sessions = w.sessions[:0]
}

// wakeAll wakes all operations that wait for the replica, after its leader, replicas or ISR may have changed. It
// leaves the waiting fetches that have a session to wakeups, unless that is nil.
func (r *Replica) wakeAll(wakeups *fetchWakeups) {
	r.waiting.produces.Check()
	// The flush can be seconds away, if the same metadata change creates many logs. Do the cheap part now.
	r.sessions.Activate()
	r.waiting.fetches.Check()
	wakeups.add(r)
	r.waiting.deletes.Check()
}

// checkReadable returns an error unless the replica may serve a request with the given leader epoch. It returns
// FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH if the epoch differs (KIP-320). It returns NOT_LEADER_OR_FOLLOWER if the
// replica has been removed from this node, or if leaderOnly is set and it is a follower.
func (r *Replica) checkReadable(epoch kafka.LeaderEpoch, leaderOnly bool) error {
	if r.core.IsRetired() || r.core.IsHeld() {
		return kerr.NotLeaderForPartition
	}
	if err := r.core.CheckEpoch(epoch); err != nil {
		return err
	}
	if leaderOnly {
		return r.core.CheckLeader()
	}
	return nil
}

// offsetNotAvailable returns OFFSET_NOT_AVAILABLE while a new leader's high watermark is below the start offset of its
// epoch (KIP-207).
func (r *Replica) offsetNotAvailable() error {
	if r.core.IsLeader() && r.core.EpochStart() > r.Log().HighWatermark() {
		return kafka.Errorf(kerr.OffsetNotAvailable,
			"the high watermark %d of %v lags behind the start offset %d of leader epoch %d",
			r.Log().HighWatermark(), r.TopicPartition(), r.core.EpochStart(), r.core.LeaderEpoch())
	}
	return nil
}
