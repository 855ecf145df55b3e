package routing

import (
	"context"
	"hash/fnv"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// A Metadata request does not show that its client is a share consumer. A broker that receives a share request
// therefore tells all brokers to give that client the real leaders. A leader hint would not be enough, because clients
// ignore a hint without a newer epoch, and their next Metadata response would undo it.
const (
	// exemptionPeriod is how long an exemption lasts. It is longer than the default of max.poll.interval.ms.
	exemptionPeriod = 15 * time.Minute
	// renewalInterval is the time between the announcements for a client that reaches the leader.
	renewalInterval = time.Minute
	// retryInterval is the time between the announcements for a client that reaches a follower, and also the time for
	// which its response waits for an announcement.
	retryInterval = 500 * time.Millisecond
	// maxExemptions limits the memory of the exemptions to a few megabytes.
	maxExemptions = 50_000
	// maxAnnouncements is the number of announcements that a broker makes for one principal in a renewalInterval. A
	// client that keeps changing its client.id would otherwise load all brokers, and evict the exemptions of others.
	maxAnnouncements = 200
)

// ExemptCall tells a broker to give a client the real leaders.
var ExemptCall = rpc.Method[ClientKey, struct{}]{Name: "exemptFromRouting"}

// ClientKey is a hash of a client's user, client.id and rack. It does not include the client's address, which can
// differ between its connections. A collision only causes traffic between racks.
type ClientKey uint64

func keyOf(rc *request.Context) ClientKey {
	h := fnv.New64a()
	_, _ = h.Write([]byte(rc.Principal + "\x00" + rc.ClientID + "\x00" + rc.Rack())) // A hash never fails.
	return ClientKey(h.Sum64())
}

// Exempt implements ExemptCall.
func (r *Router) Exempt(_ context.Context, rc *request.Context, key ClientKey) (struct{}, error) {
	rc.IsFromBroker = true
	r.exempt.renew(key, 0)
	return struct{}{}, nil
}

// RenewExemption extends the exemption of a share consumer, if it has one. It leaves half of the principal's
// announcements to the clients that cannot read without one.
func (r *Router) RenewExemption(rc *request.Context) {
	if key := keyOf(rc); r != nil && r.exempt.has(key) && r.renew(rc, key, renewalInterval, maxAnnouncements/2) {
		r.announce(rc, key)
	}
}

// ExemptShareConsumer exempts a client that has sent a share request for the topic to a follower, if routing may be the
// cause. It waits briefly for the other brokers, because the client will ask one of them for metadata next. It reports
// whether the client is now exempt.
func (r *Router) ExemptShareConsumer(ctx context.Context, rc *request.Context, topic string) bool {
	if r == nil || !r.opts.IsDiskless(topic) {
		return false
	}
	key := keyOf(rc)
	if !r.renew(rc, key, retryInterval, maxAnnouncements) {
		return r.exempt.has(key)
	}
	ctx, cancel := context.WithTimeout(ctx, retryInterval)
	defer cancel()
	for _, done := range r.announce(rc, key) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return true
}

// renew adds or extends an exemption, and reports whether it did. It does nothing if the exemption is younger than
// minAge, or if the client's principal has already caused limit announcements.
func (r *Router) renew(rc *request.Context, key ClientKey, minAge time.Duration, limit int) bool {
	return !r.exempt.isYounger(key, minAge) && r.budget.take(rc, limit) && r.exempt.renew(key, minAge)
}

// announce sends an exemption to the other brokers, and returns channels that are closed when the calls end. A broker
// that misses the call routes the client to a follower, which announces the exemption again.
func (r *Router) announce(rc *request.Context, key ClientKey) (calls []chan struct{}) {
	for b := range r.opts.Image().Brokers() {
		if b.Fenced || b.ID == rc.Node.ID {
			continue
		}
		done := make(chan struct{})
		req := rpc.NewRequest(ExemptCall, key)
		if r.announcer.Send(b.ID, req, func(kmsg.Response, error) { close(done) }) == nil {
			calls = append(calls, done)
		}
	}
	return calls
}

// announcementBudget counts the announcements of each principal in the current renewalInterval. Anonymous clients are
// counted by address, because a new connection must not reset the count. The zero value is ready to use.
type announcementBudget struct {
	mu    sync.Mutex // mu guards the fields below.
	since time.Time
	used  map[string]int
}

// take counts an announcement unless the count has reached limit, and reports whether it did.
func (b *announcementBudget) take(rc *request.Context, limit int) bool {
	owner := rc.Principal
	if owner == request.Anonymous {
		owner = rc.ClientHost
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.since) >= renewalInterval {
		b.since = time.Now()
		b.used = map[string]int{}
	}
	if b.used[owner] >= limit {
		return false
	}
	b.used[owner]++
	return true
}

// exemptions is a bounded set of clients whose entries expire. The zero value is empty.
type exemptions struct {
	mu        sync.RWMutex // mu guards renewedAt.
	renewedAt map[ClientKey]time.Time
}

func (e *exemptions) has(key ClientKey) bool { return e.isYounger(key, exemptionPeriod) }

func (e *exemptions) isYounger(key ClientKey, age time.Duration) bool {
	e.mu.RLock()
	defer e.mu.RUnlock()
	at, ok := e.renewedAt[key]
	return ok && time.Since(at) < age
}

// renew adds or extends an exemption unless it is younger than minAge, and reports whether it did.
func (e *exemptions) renew(key ClientKey, minAge time.Duration) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch at, ok := e.renewedAt[key]; {
	case ok && time.Since(at) < minAge:
		return false
	case e.renewedAt == nil:
		e.renewedAt = map[ClientKey]time.Time{}
	case !ok && len(e.renewedAt) >= maxExemptions:
		e.evictLocked()
	}
	e.renewedAt[key] = time.Now()
	return true
}

// evictLocked removes the expired entries, and then random ones until a tenth of the capacity is free.
func (e *exemptions) evictLocked() {
	maps.DeleteFunc(e.renewedAt, func(_ ClientKey, at time.Time) bool { return time.Since(at) >= exemptionPeriod })
	maps.DeleteFunc(e.renewedAt, func(ClientKey, time.Time) bool { return len(e.renewedAt) > maxExemptions/10*9 })
}
