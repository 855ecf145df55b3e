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

// throttle bounds the bytes of all throttled replicas of this node together (KIP-73). The others
// never come here.
//
// In Apache Kafka: ReplicationQuotaManager.
type throttle struct {
	mu    sync.Mutex // Guards the fields below; leaf lock.
	rate  *rate.Rate
	bound int64 // Bytes a second.
}

// throttles are for what this node sends as a leader, fetches as a follower, and copies between
// its log directories.
type throttles struct{ leader, follower, alterLogDirs *throttle }

func newThrottle(w rate.Windows) *throttle {
	return &throttle{rate: rate.NewRate(w), bound: math.MaxInt64}
}

func (t *throttle) set(bound int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bound = bound
}

func (t *throttle) record(size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate.Record(time.Now(), int64(size))
}

// throttleRecheck is how soon who waits notices that the bound is another one.
const throttleRecheck = 250 * time.Millisecond

// wait gives when to ask again; 0 if the quota is not exceeded.
func (t *throttle) wait() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return min(t.rate.ThrottleTime(time.Now(), float64(t.bound)), throttleRecheck)
}

func (t *throttle) byteRate() float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rate.PerSecond(time.Now())
}

// SetQuotas follows a change of the throttled rates. Until it is called there are no bounds.
func (m *Manager) SetQuotas(s config.QuotaSettings) {
	m.throttles.leader.set(s.LeaderReplicationThrottledRate)
	m.throttles.follower.set(s.FollowerReplicationThrottledRate)
	m.throttles.alterLogDirs.set(s.ReplicaAlterLogDirsIOMaxBytesPerSecond)
}

// ThrottledRates returns the bytes a second that count against each of the quotas.
func (m *Manager) ThrottledRates() (leader, follower, alterLogDirs float64) {
	return m.throttles.leader.byteRate(), m.throttles.follower.byteRate(), m.throttles.alterLogDirs.byteRate()
}

// leaderThrottle gives what the records of a fetch count against, nil if nothing.
func (r *Replica) leaderThrottle(params FetchParams) *throttle {
	if params.fromFollower() && r.Log().Config().LeaderThrottledReplicas.Has(r.TopicPartition().Partition, r.manager.options.NodeID) {
		return r.manager.throttles.leader
	}
	return nil
}

// fetchEndLocked gives up to where a fetch gets records. A follower that is throttled gets none
// while the quota is exceeded, unless producers would wait with it.
//
// Differs from Kafka: beside those in the ISR, a follower that is about to join it is not held back
// either, since the high watermark waits for it already.
func (r *Replica) fetchEndLocked(params FetchParams, w *Wanted) kafka.Offset {
	end := r.ReadEnd(params.Isolation)
	if t := r.leaderThrottle(params); t != nil && !r.core.WaitsFor(params.Replica, r.manager.now()) && t.wait() > 0 {
		return min(end, w.Offset)
	}
	return end
}

// isThrottledFollower reports whether what the replica fetches counts against the quota.
func (r *Replica) isThrottledFollower() bool {
	return r.Log().Config().FollowerThrottledReplicas.Has(r.TopicPartition().Partition, r.manager.options.NodeID)
}

// mayWait reports whether the replica is not fetched while the quota is exceeded: it is throttled,
// and records are committed without it. It takes no lock.
func (r *Replica) mayWait() bool {
	if !r.isThrottledFollower() || r.Lag() == 0 {
		return false
	}
	p := r.manager.Image().Partition(r.TopicPartition())
	return p != nil && !slices.Contains(p.ISR, r.manager.options.NodeID)
}

// throttleLocked leaves those out of the next request that have to wait.
func (f *replicaFetcher) throttleLocked(now time.Time) {
	if len(f.throttled) == 0 {
		return
	}
	wait := f.manager.throttles.follower.wait()
	for key := range f.throttled {
		switch r := f.replicas[key]; {
		case r == nil || !r.mayWait():
			delete(f.throttled, key)
		case wait > 0:
			f.core.Throttle(key, now, wait)
		}
	}
}
