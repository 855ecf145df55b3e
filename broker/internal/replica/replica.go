package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/fetchstats"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
)

// Replica is this node's replica of one partition. It lives from the
// assignment to this node until the partition is deleted or moved away.
type Replica struct {
	manager *Manager
	topicID kafka.UUID
	// log is replaced, under writing and mu, when the replica has moved to another log directory.
	log   atomic.Pointer[storage.Log]
	stats *TopicStats
	// eligible is isEligible, bound once.
	eligible func(kafka.NodeID, kafka.BrokerEpoch) bool
	// fetcher is what fetches from the leader, nil if nothing does; guarded by Manager.applying.
	fetcher *replicaFetcher
	// lag is how many committed records the leader has told of that are not here yet.
	lag atomic.Int64
	// sessions are those of fetchers that look here again when something has changed.
	sessions fetchsession.Watchers
	readers  fetchstats.Table

	// writing is shared by all who change the log, and theirs alone who replace it; above mu.
	writing sync.RWMutex

	// mu guards the fields below. It is held for work in memory only: under it nobody
	// reads or writes a file, nor waits for the lock of the log, whose holder may write.
	mu   sync.RWMutex
	core *partition.Partition
	// listeners are called, without locks, with each new high watermark. The slice is
	// replaced as a whole.
	listeners []*listener
	// toldStart is the log start offset when retention was last looked after.
	toldStart kafka.Offset
}

// TopicPartition names the partition.
func (r *Replica) TopicPartition() kafka.TopicPartition { return r.Log().TopicPartition() }

// TopicID returns the topic's id.
func (r *Replica) TopicID() kafka.UUID { return r.topicID }

// Stats returns the counters of the replica's topic.
func (r *Replica) Stats() *TopicStats { return r.stats }

// Log returns the replica's log, for reading its offsets and sizes.
func (r *Replica) Log() *storage.Log { return r.log.Load() }

// write is how the log is changed, but for its high watermark: it is not replaced meanwhile.
func (r *Replica) write(change func(*storage.Log) error) error {
	r.writing.RLock()
	defer r.writing.RUnlock()
	return change(r.Log())
}

// fence has the log turn away what comes for leader epochs before that one.
func (r *Replica) fence(epoch kafka.LeaderEpoch) {
	r.writing.RLock()
	defer r.writing.RUnlock()
	r.Log().Follow(epoch)
}

// Leadership returns the leader and leader epoch in force, and whether this node leads.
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
	return r.core.Retired()
}

// advance moves the high watermark as far as it may go and wakes who waits for it.
func (r *Replica) advance() {
	if moved, _ := r.moveHighWatermark(); moved {
		r.wakeFetches()
	}
}

// moveHighWatermark is advance but for the fetches, which are the caller's to wake. sole
// says that there are no followers, who wait for records above the high watermark.
func (r *Replica) moveHighWatermark() (moved, sole bool) {
	now := r.manager.now()
	// Held throughout: a leader that has become a follower and truncates its log
	// must not move its high watermark by what it knew before.
	r.mu.RLock()
	before := r.Log().HighWatermark()
	highWatermark := before
	if next, ok := r.core.HighWatermark(r.Log().LogEndOffset(), r.limits(), now); ok {
		highWatermark = r.Log().SetHighWatermark(min(next, r.Log().DurableEnd()))
	}
	listeners, sole := r.listeners, r.core.Sole()
	r.mu.RUnlock()
	if highWatermark == before {
		return false, sole
	}
	// Of several goroutines at once each that sees a move tells of it.
	for _, l := range listeners {
		l.fn(highWatermark)
	}
	r.manager.produces.Check(r)
	return true, sole
}

// reconsider looks at what may be acknowledged after a sync, a failure of the disk, or a
// change of the configuration.
func (r *Replica) reconsider() {
	r.advance()
	r.manager.produces.Check(r) // Some wait for the disk alone, or for nothing any more.
	if r.Log().Offline() != nil {
		r.wakeFetches()
	}
}

func (r *Replica) limits() partition.Limits {
	return partition.Limits{
		MinInSyncReplicas: r.Log().Config().MinInSyncReplicas,
		ReplicaLagTimeMax: r.manager.options.ReplicaLagTimeMax,
		Eligible:          r.eligible,
	}
}

// update takes over what the metadata says of the partition. It is called by one
// goroutine at a time.
func (r *Replica) update(registration partition.Registration, now time.Time) error {
	end, err := r.beginEpoch(registration)
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.core.Update(registration, end, now)
	r.manager.isr.add(r, r.core.ProposeRecovered())
	r.mu.Unlock()
	r.follow(registration)
	r.moveHighWatermark()
	r.wakeAll()
	return nil
}

// beginEpoch has the log turn away what was appended for an older leader epoch and is
// still on its way, before anybody acts on the new one. It gives the log end offset.
func (r *Replica) beginEpoch(registration partition.Registration) (end kafka.Offset, err error) {
	r.mu.RLock()
	begins := r.core.BeginsEpoch(registration)
	r.mu.RUnlock()
	switch {
	case begins && registration.Leader == r.manager.options.NodeID:
		r.writing.RLock()
		defer r.writing.RUnlock()
		return r.Log().Lead(registration.LeaderEpoch)
	case begins:
		r.fence(registration.LeaderEpoch)
	}
	return r.Log().LogEndOffset(), nil
}

// retire ends the life of the replica and answers everybody who waits for it.
func (r *Replica) retire() {
	if r.fetcher != nil {
		r.fetcher.unfollow(r)
	}
	_, epoch, _ := r.Leadership()
	r.fence(epoch + 1)
	r.mu.Lock()
	r.core.Retire()
	r.mu.Unlock()
	r.wakeAll()
}

// wakeFetches has all look again who fetch from the replica.
func (r *Replica) wakeFetches() {
	fetches := r.manager.fetches
	r.sessions.Changed(func(s *fetchsession.Session) { fetches.Check(s) })
	fetches.Check(r)
}

// wakeAll has everybody who waits for the replica look again: the leader, the replicas
// or the ISR may be others.
func (r *Replica) wakeAll() {
	r.manager.produces.Check(r)
	r.wakeFetches()
	r.manager.deletes.Check(r)
}

// checkReadable returns an error unless the replica may serve a request that
// believes in the epoch given: NOT_LEADER_OR_FOLLOWER on a follower when only
// the leader may answer, and the fencing errors of KIP-320.
func (r *Replica) checkReadable(epoch kafka.LeaderEpoch, leaderOnly bool) error {
	if r.core.Retired() {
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

// offsetNotAvailable is non-nil while a new leader cannot tell how far records
// are committed (KIP-207).
func (r *Replica) offsetNotAvailable() error {
	if r.core.IsLeader() && r.core.EpochStart() > r.Log().HighWatermark() {
		return kafka.Errorf(kerr.OffsetNotAvailable,
			"the high watermark %d of %v lags behind the start offset %d of leader epoch %d",
			r.Log().HighWatermark(), r.TopicPartition(), r.core.EpochStart(), r.core.LeaderEpoch())
	}
	return nil
}
