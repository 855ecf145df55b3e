package fair

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// revocationDelay is how long Acquire waits on a full pool before it revokes the leases of other clients.
const revocationDelay = time.Second

// Limit configures a [Pool]: the name and capacity of its resource, and whether leases can be revoked.
type Limit struct {
	// Name is a plural noun for messages and metrics, such as "consumer instances".
	Name string
	// Size is the capacity of the pool, in units of the resource. It must be positive. A request for more than Size is
	// treated as a request for Size.
	Size int64
	// Revocable allows a full pool to revoke leases. Set it if clients control how long they hold the resource. Leave
	// it unset for short computations, for which waiting in a fair queue is enough.
	Revocable bool
	// TimeSlice, if positive, lets clients take turns when a Revocable pool is too small to serve all of them at once.
	// A lease that has not been renewed for this long may be revoked for the first client in the wait queue. That
	// client must hold less capacity than the lease's owner.
	TimeSlice time.Duration
}

// Pool is a weighted semaphore that divides its capacity fairly among clients. It is safe for concurrent use.
//
// The capacity of a revoked lease is reused immediately, so actual usage exceeds the limit until the previous holder
// has stopped its work. On a full pool, each call takes time linear in the number of leases and waiting requests, so
// the caller must limit that number.
type Pool struct {
	limit Limit

	mu       sync.Mutex // mu guards the fields below and the fields of all leases. It is not held during Client.Revoke.
	used     int64
	accounts map[accountKey]*account
	// revocable lists the leases that the pool may revoke, ordered from least to most recently renewed.
	revocable list.List
	// waiting holds the requests for which Acquire is blocked, in order of arrival.
	waiting []*Lease
	// clock is a logical clock that records the order in which clients were last served.
	clock uint64
}

// account tracks the pool usage of one principal, network or IP address. It is deleted when that owner has no leases
// and no waiting requests.
type account struct {
	key  accountKey
	refs int
	// held is the amount of the resource that counts toward this client's fair share. It excludes leases that Lease.Pin
	// protects from revocation.
	held int64
	// lastServed is the logical time at which the account was created or last released capacity. Among clients with
	// equal usage, the one with the lowest value is served first, which results in round-robin order.
	lastServed uint64
}

// Lease is a reservation of part of a [Pool]'s capacity. It lasts until the holder releases it or the pool revokes it.
type Lease struct {
	pool     *Pool
	client   Client
	units    int64
	accounts [levels]*account
	state    leaseState
	// element is this lease's entry in the pool's list of revocable leases, or nil.
	element *list.Element
	// renewed is the time at which the lease was granted or last renewed.
	renewed time.Time
	// granted is closed when the pool grants the capacity for which Acquire is waiting.
	granted chan struct{}
}

type leaseState int

const (
	pending leaseState = iota
	active
	pinned
	ended
)

// NewPool returns a pool whose whole capacity is free.
func NewPool(limit Limit) *Pool {
	return &Pool{limit: limit, accounts: map[accountKey]*account{}}
}

// Acquire waits until the given amount of the resource is available to the [Client] stored in ctx. While it waits, it
// tries once per second to revoke leases of clients with higher usage, as TryAcquire does. It returns an *Error if the
// deadline of ctx passes during the wait, and ctx.Err() if ctx is canceled.
func (p *Pool) Acquire(ctx context.Context, units int64) (*Lease, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p.mu.Lock()
	l := p.newLeaseLocked(FromContext(ctx), units)
	p.waiting = append(p.waiting, l)
	p.dispatchLocked()
	if l.state == active {
		p.mu.Unlock()
		return l, nil
	}
	l.granted = make(chan struct{})
	p.mu.Unlock()
	for {
		select {
		case <-l.granted:
			return l, nil
		case <-time.After(revocationDelay):
			l.preempt()
		case <-ctx.Done():
			l.Release()
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return nil, l.client.Stats.count(Error{Resource: p.limit.Name})
			}
			return nil, ctx.Err()
		}
	}
}

// TryAcquire acquires the given amount of the resource without waiting. If the pool is full, it revokes leases of
// clients with higher usage than the caller. The caller's usage includes the requested amount. If there is no such
// client, TryAcquire returns an *Error.
func (p *Pool) TryAcquire(c Client, units int64) (*Lease, error) {
	p.mu.Lock()
	l := p.newLeaseLocked(c, units)
	p.mu.Unlock()
	if !l.preempt() {
		l.Release()
		return nil, c.Stats.count(Error{Resource: p.limit.Name})
	}
	return l, nil
}

// Seize acquires the given amount of the resource without waiting, even if the pool is full. It then revokes the oldest
// leases of the client with the highest usage until the pool is within its limit. It may revoke leases of the calling
// client, including the new one.
//
// Use Seize for resources that stalled clients tend to hold, where a new request is more likely to make progress than
// an old one.
func (p *Pool) Seize(c Client, units int64) *Lease {
	var victims []*Lease
	p.mu.Lock()
	l := p.newLeaseLocked(c, units)
	for p.grantLocked(l); p.used > p.limit.Size; {
		victim := p.pickVictimLocked(func(*Lease) bool { return true })
		if victim == nil {
			break
		}
		p.endLocked(victim)
		victims = append(victims, victim)
	}
	p.mu.Unlock()
	p.revoke(victims)
	return l
}

// Release returns the lease's units to the pool. It does nothing if the lease is nil, revoked or already released.
func (l *Lease) Release() {
	if l == nil {
		return
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.pool.endLocked(l)
	l.pool.dispatchLocked()
}

// Pin prevents the pool from revoking the lease until Renew is called.
//
// A pinned lease does not count toward the client's fair share. The caller must therefore limit the number of pinned
// leases itself, by using a second pool.
func (l *Lease) Pin() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.state == active {
		l.pool.setStateLocked(l, pinned)
	}
}

// Renew marks the lease as recently used, so that a full pool revokes the client's other leases first. It also undoes
// Pin.
func (l *Lease) Renew() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.state != ended {
		l.pool.setStateLocked(l, active)
	}
}

// preempt tries to grant the waiting request l, and reports whether it succeeded. If the pool is full, it first revokes
// leases of clients with higher usage.
func (l *Lease) preempt() (granted bool) {
	p := l.pool
	var victims []*Lease
	p.mu.Lock()
	for l.state == pending && !p.fitsLocked(l) {
		victim := p.pickVictimLocked(l.mayRevoke)
		if victim == nil {
			break
		}
		p.endLocked(victim)
		victims = append(victims, victim)
	}
	// A queued request may skip ahead of others only if it has just revoked leases to make room for itself. Otherwise
	// small requests would starve a large one.
	if l.state == pending && p.fitsLocked(l) && (l.granted == nil || victims != nil) {
		p.grantLocked(l)
	}
	if victims != nil {
		p.dispatchLocked()
	}
	granted = l.state != pending
	p.mu.Unlock()
	p.revoke(victims)
	return granted
}

// mayRevoke reports whether the request l may revoke the lease other. That is allowed if either of these holds:
//
//   - The holder's usage exceeds the requester's usage including this request.
//   - The holder's usage exceeds the requester's current usage, its Limit.TimeSlice has expired, and l is first in the
//     wait queue.
//
// Usage is compared at the first level at which the clients differ (principal, network, address), so a client never
// revokes its own leases. The caller must hold Pool.mu.
func (l *Lease) mayRevoke(other *Lease) bool {
	for i, own := range l.accounts {
		if theirs := other.accounts[i]; theirs != own {
			return theirs.held > own.held+l.units || theirs.held > own.held && l.isNextAfterTimeSlice(other)
		}
	}
	return false
}

// isNextAfterTimeSlice reports whether it is l's turn to take over from the lease "other". That requires l to be first
// in the wait queue, and "other" not to have been renewed for Limit.TimeSlice. The caller must hold Pool.mu.
func (l *Lease) isNextAfterTimeSlice(other *Lease) bool {
	p := l.pool
	return p.limit.TimeSlice > 0 && time.Since(other.renewed) >= p.limit.TimeSlice && len(p.waiting) > 0 &&
		p.nextLocked() == l
}

// pickVictimLocked chooses the lease to revoke when the pool is full. It finds the client with the highest usage, and
// returns that client's least recently renewed revocable lease. It returns nil if no lease may be revoked.
func (p *Pool) pickVictimLocked(eligible func(*Lease) bool) (victim *Lease) {
	byHeld := func(a, b *account) int { return cmp.Compare(a.held, b.held) }
	for e := p.revocable.Front(); e != nil; e = e.Next() {
		l := e.Value.(*Lease)
		if eligible(l) && (victim == nil || slices.CompareFunc(l.accounts[:], victim.accounts[:], byHeld) > 0) {
			victim = l
		}
	}
	return victim
}

func (p *Pool) revoke(victims []*Lease) {
	for _, l := range victims {
		l.client.Revoke(l.client.Stats.count(Error{Resource: p.limit.Name, Revoked: true}))
	}
}

// nextLocked returns the waiting request to serve next. It prefers the client with the lowest usage. On a tie, it
// prefers the client that was served least recently. The wait queue must not be empty.
func (p *Pool) nextLocked() *Lease {
	byNeed := func(a, b *account) int {
		return cmp.Or(cmp.Compare(a.held, b.held), cmp.Compare(a.lastServed, b.lastServed))
	}
	return slices.MinFunc(p.waiting, func(a, b *Lease) int {
		return slices.CompareFunc(a.accounts[:], b.accounts[:], byNeed)
	})
}

// dispatchLocked grants free capacity to waiting requests in the order of the queue.
func (p *Pool) dispatchLocked() {
	for len(p.waiting) > 0 && p.used < p.limit.Size {
		next := p.nextLocked()
		if !p.fitsLocked(next) {
			return
		}
		p.grantLocked(next)
	}
}

func (p *Pool) fitsLocked(l *Lease) bool { return p.used+l.units <= p.limit.Size }

func (p *Pool) newLeaseLocked(c Client, units int64) *Lease {
	l := &Lease{pool: p, client: c, units: min(units, p.limit.Size)}
	p.clock++
	for i, key := range c.keys() {
		a := p.accounts[key]
		if a == nil {
			a = &account{key: key, lastServed: p.clock}
			p.accounts[key] = a
		}
		a.refs++
		l.accounts[i] = a
	}
	return l
}

func (p *Pool) grantLocked(l *Lease) {
	p.setStateLocked(l, active)
	p.used += l.units
	if l.granted != nil {
		close(l.granted)
	}
}

func (p *Pool) endLocked(l *Lease) {
	if l.state == ended {
		return
	}
	hadUnits := l.state != pending
	p.setStateLocked(l, ended)
	if hadUnits {
		p.used -= l.units
	}
	p.clock++
	for _, a := range l.accounts {
		if hadUnits {
			a.lastServed = p.clock
		}
		a.refs--
		if a.refs == 0 {
			delete(p.accounts, a.key)
		}
	}
}

// setStateLocked changes the state of a lease, and updates the wait queue, the list of revocable leases and the
// client's usage to match.
func (p *Pool) setStateLocked(l *Lease, state leaseState) {
	var change int64
	switch l.state {
	case pending:
		p.waiting = slices.DeleteFunc(p.waiting, func(other *Lease) bool { return other == l })
	case active:
		change -= l.units
	}
	if l.element != nil {
		p.revocable.Remove(l.element)
		l.element = nil
	}
	l.state = state
	if state == active {
		change += l.units
		if p.limit.Revocable && l.client.Revoke != nil {
			l.element, l.renewed = p.revocable.PushBack(l), time.Now()
		}
	}
	for _, a := range l.accounts {
		a.held += change
	}
}
