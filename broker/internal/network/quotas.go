package network

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// connectionQuotas counts connections and decides whether to admit a new one. As in Kafka, the limits are enforced in
// two ways. At max.connections, the acceptor blocks while it holds the new connection, so further clients queue in the
// listen backlog. At max.connections.per.ip, the new connection is closed.
type connectionQuotas struct {
	// onFDPressure is called with mu held when the connections come close to the limit on open files.
	onFDPressure func()

	mu         sync.Mutex
	cond       sync.Cond
	limits     Limits
	closed     bool
	total      int
	byListener map[string]int
	byIP       map[netip.Addr]int
	// acceptors counts the sockets that are being served, by listener.
	acceptors map[string]int

	// serverRate and listenerRates enforce max.connection.creation.rate. See newCreationLimiter.
	serverRate    *rate.Limiter
	listenerRates map[string]*rate.Limiter
}

func (q *connectionQuotas) init(limits Limits, onFDPressure func()) {
	q.onFDPressure = onFDPressure
	q.cond.L = &q.mu
	q.limits = limits
	q.byListener = make(map[string]int)
	q.byIP = make(map[netip.Addr]int)
	q.acceptors = make(map[string]int)
	q.serverRate = newCreationLimiter()
	q.listenerRates = make(map[string]*rate.Limiter)
}

// verdict is the result of checking a new connection against the limits.
type verdict int8

const (
	admitted verdict = iota
	rejectedPerIP
	rejectedOpenFiles
	quotasClosed
)

// admit waits until max.connections allows another connection, checks the other limits, and counts the connection if it
// is admitted. The caller must call wakeAcceptors when ctx ends.
func (q *connectionQuotas) admit(ctx context.Context, listener string, ip netip.Addr) verdict {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.closed && ctx.Err() == nil && !q.hasFreeSlotLocked(listener) {
		q.cond.Wait()
	}
	if q.closed || ctx.Err() != nil {
		return quotasClosed
	}
	if q.byIP[ip] >= q.maxPerIPLocked(ip) {
		return rejectedPerIP
	}
	if limit := q.limits.OpenFiles.Connections; limit > 0 && q.total >= limit {
		return rejectedOpenFiles
	}
	q.byIP[ip]++
	q.total++
	q.byListener[listener]++
	if q.fdExcessLocked() == 1 {
		q.onFDPressure()
	}
	return admitted
}

// creationDelay counts a new connection against max.connection.creation.rate and returns how long the acceptor must
// wait before it admits the connection.
func (q *connectionQuotas) creationDelay(listener string, now time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	var wait time.Duration
	if !q.isProtectedLocked(listener) {
		wait = reserveCreation(q.serverRate, q.limits.MaxConnectionCreationRate, now)
	}
	if perSecond := q.limits.Listeners[listener].MaxConnectionCreationRate; perSecond > 0 {
		limiter := q.listenerRates[listener]
		if limiter == nil {
			limiter = newCreationLimiter()
			q.listenerRates[listener] = limiter
		}
		wait = max(wait, reserveCreation(limiter, perSecond, now))
	}
	return wait
}

// release subtracts a closed connection from the connection counts.
func (q *connectionQuotas) release(listener string, ip netip.Addr) {
	q.mu.Lock()
	q.total--
	q.byListener[listener]--
	q.byIP[ip]--
	if q.byIP[ip] == 0 {
		delete(q.byIP, ip)
	}
	q.mu.Unlock()
	q.cond.Broadcast()
}

// excessConnections returns the number of connections above max.connections. It can be positive because inter-broker
// connections are admitted above the limit.
func (q *connectionQuotas) excessConnections() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.limits.MaxConnections <= 0 {
		return 0
	}
	return max(0, q.total-q.limits.MaxConnections)
}

// fdExcess returns how many idle connections the server should close, so that it keeps enough file descriptors to
// accept new ones. This is the number of open connections above 7/8 of OpenFiles.Connections.
func (q *connectionQuotas) fdExcess() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.fdExcessLocked()
}

func (q *connectionQuotas) fdExcessLocked() int {
	limit := q.limits.OpenFiles.Connections
	if limit <= 0 {
		return 0
	}
	return max(0, q.total-(limit-limit/8))
}

// isProtected reports whether the listener's idle connections must not be closed to make room for new connections.
func (q *connectionQuotas) isProtected(listener string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.isProtectedLocked(listener)
}

func (q *connectionQuotas) update(limits Limits) {
	q.mu.Lock()
	q.limits = limits
	q.mu.Unlock()
	q.cond.Broadcast()
}

// addListener registers a listener. The inter-broker listener is exempt from max.connections only if more than one
// listener is registered.
func (q *connectionQuotas) addListener(listener string) {
	q.mu.Lock()
	q.acceptors[listener]++
	q.mu.Unlock()
	q.cond.Broadcast()
}

func (q *connectionQuotas) removeListener(listener string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.acceptors[listener]--
	if q.acceptors[listener] == 0 {
		delete(q.acceptors, listener)
		delete(q.listenerRates, listener)
	}
}

// wakeAcceptors makes the calls of admit that are waiting check their contexts.
func (q *connectionQuotas) wakeAcceptors() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.cond.Broadcast()
}

func (q *connectionQuotas) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.cond.Broadcast()
}

func (q *connectionQuotas) hasFreeSlotLocked(listener string) bool {
	if limit := q.limits.Listeners[listener].MaxConnections; limit > 0 && q.byListener[listener] >= limit {
		return false
	}
	return q.isProtectedLocked(listener) || q.limits.MaxConnections <= 0 || q.total < q.limits.MaxConnections
}

func (q *connectionQuotas) isProtectedLocked(listener string) bool {
	return listener != "" && listener == q.limits.InterBrokerListener && len(q.acceptors) > 1
}

func (q *connectionQuotas) maxPerIPLocked(ip netip.Addr) int {
	if limit, ok := q.limits.MaxConnectionsPerIPOverrides[ip]; ok {
		return limit
	}
	return q.limits.MaxConnectionsPerIP
}

// newCreationLimiter returns a rate limiter for new connections. It allows a burst of as many connections as the rate
// permits in one second.
//
// Each token stands for one nanosecond, and a connection costs one second divided by the configured rate. The limiter
// therefore does not store the rate. A dynamic change of the rate applies to the next connection and does not reset the
// burst allowance.
func newCreationLimiter() *rate.Limiter {
	return rate.NewLimiter(rate.Limit(time.Second), int(time.Second))
}

// reserveCreation charges one new connection to the rate limiter and returns how long that connection must wait. The
// rate is unlimited if perSecond is not positive or exceeds one billion. Kafka's default value exceeds one billion.
func reserveCreation(limiter *rate.Limiter, perSecond int, now time.Time) time.Duration {
	if perSecond <= 0 || perSecond > int(time.Second) {
		return 0
	}
	return limiter.ReserveN(now, int(time.Second)/perSecond).DelayFrom(now)
}
