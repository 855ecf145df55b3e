package replica

import (
	"math"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// throttle limits the combined byte rate of all throttled replicas of this node (KIP-73). Replicas that are not
// throttled do not use it.
//
// The equivalent in Apache Kafka is ReplicationQuotaManager.
type throttle struct {
	mu    sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	rate  *rate.Rate
	limit int64 // limit is the quota in bytes per second.
}

// throttles holds the quotas for the data that this node sends as a leader, fetches as a follower, and copies between
// its log directories. moveOut and moveIn pace the reassignments that the controller starts by itself.
type throttles struct {
	leader, follower, alterLogDirs *throttle
	moveOut, moveIn                *pacer
}

func newThrottle(w rate.Windows) *throttle {
	return &throttle{rate: rate.NewSimpleRate(w), limit: math.MaxInt64}
}

func (t *throttle) set(bound int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limit = bound
}

func (t *throttle) record(size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate.Record(time.Now(), int64(size))
}

// throttleRecheck is the longest wait before a throttle is checked again, so that a changed quota takes effect quickly.
const throttleRecheck = 250 * time.Millisecond

// delay returns how long to wait before checking the quota again, or 0 if the quota is not exceeded.
func (t *throttle) delay() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return min(t.rate.ThrottleTime(time.Now(), float64(t.limit)), throttleRecheck)
}

func (t *throttle) byteRate() float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rate.PerSecond(time.Now())
}

// SetQuotas sets the throttled replication rates. There are no limits before the first call.
func (m *Manager) SetQuotas(s config.QuotaSettings) {
	m.throttles.leader.set(s.LeaderReplicationThrottledRate)
	m.throttles.follower.set(s.FollowerReplicationThrottledRate)
	m.throttles.alterLogDirs.set(s.ReplicaAlterLogDirsIOMaxBytesPerSecond)
}

// ThrottledRates returns the current rates, in bytes per second, of throttled leader replication, follower replication
// and log directory moves.
func (m *Manager) ThrottledRates() (leader, follower, alterLogDirs float64) {
	return m.throttles.leader.byteRate(), m.throttles.follower.byteRate(), m.throttles.alterLogDirs.byteRate()
}

// leaderThrottle returns the leader replication throttle if it applies to the given fetch, and nil otherwise.
func (r *Replica) leaderThrottle(params *FetchParams) *throttle {
	if params.fromFollower() &&
		r.Log().Config().LeaderThrottledReplicas.Has(r.TopicPartition().Partition, r.manager.options.NodeID) {
		return r.manager.throttles.leader
	}
	return nil
}

// fetchEndLocked returns the offset up to which a fetch may read. While the replication quota is exceeded, a throttled
// follower gets no records, unless it is in the ISR and would therefore hold back the high watermark. The same applies
// to the move throttle, and retryAfter then tells when it ends.
//
// Differs from Kafka: replication throttles do not apply to a follower that is about to join the ISR, because it
// already holds back the high watermark.
func (r *Replica) fetchEndLocked(params *FetchParams, w *FetchPartition) (end kafka.Offset, retryAfter time.Duration) {
	end = r.ReadEnd(params.Isolation)
	if t := r.leaderThrottle(params); t != nil && !r.core.WaitsFor(params.Replica, r.manager.now()) && t.delay() > 0 {
		return min(end, w.Offset), 0
	}
	if wait := r.moveDelayLocked(params.Replica); wait > 0 {
		return min(end, w.Offset), wait
	}
	return end, 0
}

// isThrottledFollower reports whether the topic lists this replica in follower.replication.throttled.replicas. Its
// fetches then count against the follower replication quota.
func (r *Replica) isThrottledFollower() bool {
	return r.Log().Config().FollowerThrottledReplicas.Has(r.TopicPartition().Partition, r.manager.options.NodeID)
}

// pausesForQuota reports whether the follower must stop fetching this partition while the replication quota is
// exceeded. This is the case if the replica is throttled, lags, and is not in the ISR. It acquires no lock.
func (r *Replica) pausesForQuota() bool {
	return r.isThrottledFollower() && r.Lag() > 0 && !r.isInISR()
}

// isInISR reports whether this node's metadata lists the replica in the ISR. It acquires no lock.
func (r *Replica) isInISR() bool {
	p := r.manager.Image().Partition(r.TopicPartition())
	return p != nil && slices.Contains(p.ISR, r.manager.options.NodeID)
}

// throttleLocked omits the throttled partitions from the next fetch request if the follower replication quota is
// exceeded.
func (f *replicaFetcher) throttleLocked(now time.Time) {
	if len(f.throttled) == 0 {
		return
	}
	wait := f.manager.throttles.follower.delay()
	for key := range f.throttled {
		switch r := f.replicas[key]; {
		case r == nil || !r.pausesForQuota():
			delete(f.throttled, key)
		case wait > 0:
			f.core.Throttle(key, now, wait)
		}
	}
}
