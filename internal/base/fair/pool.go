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

// revocationDelay is how long Acquire waits for units to be released before it revokes leases.
const revocationDelay = time.Second

// Limit describes the resource that a Pool divides among clients.
type Limit struct {
	// Name is a plural noun for messages and metrics, such as "consumer instances".
	Name string
	// Size is the number of units. It must be positive. A request for more units is treated as a request for all.
	Size int64
	// Revocable allows the pool to revoke leases. Set it if a client decides how long it holds the resource. Leave
	// it unset for short computations, for which a fair queue is enough.
	Revocable bool
	// TimeSlice, if positive, is a time slice for a revocable pool that is too small to divide. A lease that has been
	// held this long without Renew may be revoked by the first waiter in the queue, if that waiter's client holds fewer
	// units.
	TimeSlice time.Duration
}

// Pool is a semaphore that is fair to clients. It is safe for concurrent use.
//
// The units of a revoked lease are available at once, so the real use exceeds the limit until the former holder has
// stopped. A call on a full pool takes time linear in the number of leases and waiters, which the caller must bound.
type Pool struct {
	limit Limit

	mu       sync.Mutex // mu guards the fields below and the fields of all leases. It is not held during Client.Revoke.
	used     int64
	accounts map[accountKey]*account
	// revocable holds the leases that may be revoked, least recently renewed first.
	revocable list.List
	// waiting holds the leases for which Acquire is blocked, in order of arrival.
	waiting []*Lease
	// clock is a logical clock that provides the values of account.lastServed.
	clock uint64
}

// account is the state of one principal, network or address. It exists while it has a lease or a waiter.
type account struct {
	key  accountKey
	refs int
	// held is the number of units in leases that are not pinned.
	held int64
	// lastServed is the logical time at which the account was created or last released units. It orders clients with
	// equal holdings round-robin.
	lastServed uint64
}

// Lease is the right to use units of a pool until Release.
type Lease struct {
	pool     *Pool
	client   Client
	units    int64
	accounts [levels]*account
	state    leaseState
	// element is the lease's place in Pool.revocable, or nil.
	element *list.Element
	// renewed is when the lease entered Pool.revocable.
	renewed time.Time
	// granted is closed when a waiting lease becomes active.
	granted chan struct{}
}

type leaseState int

const (
	pending leaseState = iota
	active
	pinned
	ended
)

// NewPool returns a pool whose units are all free.
func NewPool(limit Limit) *Pool {
	return &Pool{limit: limit, accounts: map[accountKey]*account{}}
}

// Acquire waits for units on behalf of the context's client. Once a second it tries to revoke leases as TryAcquire
// does. It returns an *Error if the context's deadline passes during the wait, and otherwise the context's error.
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

// TryAcquire takes units without waiting. If the pool is full, it revokes leases of clients that hold more than this
// client would then hold. It returns an *Error if there is no such client.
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

// Seize takes units without waiting, and then revokes the oldest leases of the client that holds the most until the
// pool is within its limit. It may revoke leases of the calling client, including the new lease. Use Seize for
// resources that stalled clients tend to hold, where a new request is more likely to make progress than an old one.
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

// Pin protects the lease from revocation until Renew. Meanwhile its units do not count toward the client's share, so
// another pool must limit the pinned leases.
func (l *Lease) Pin() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.state == active {
		l.pool.setStateLocked(l, pinned)
	}
}

// Renew marks the lease as recently used, so that the client's other leases are revoked first. It also undoes Pin.
func (l *Lease) Renew() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.state != ended {
		l.pool.setStateLocked(l, active)
	}
}

// preempt grants a pending lease if the units are free or can be revoked. It reports whether the lease was granted.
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
	// A waiter that has revoked no lease must not overtake the queue. Otherwise a waiter that needs many units would
	// starve.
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

// mayRevoke reports whether the other lease's client holds more than this lease's client would after the grant, or
// holds more now and has used up its Limit.TimeSlice. The two are compared at the first level at which they differ, so
// a client never revokes its own leases. The caller holds Pool.mu.
func (l *Lease) mayRevoke(other *Lease) bool {
	for i, own := range l.accounts {
		if theirs := other.accounts[i]; theirs != own {
			return theirs.held > own.held+l.units || theirs.held > own.held && l.isNextAfterTimeSlice(other)
		}
	}
	return false
}

// isNextAfterTimeSlice reports whether the other lease's time slice has expired and this lease is first in the queue.
// The caller holds Pool.mu.
func (l *Lease) isNextAfterTimeSlice(other *Lease) bool {
	p := l.pool
	return p.limit.TimeSlice > 0 && time.Since(other.renewed) >= p.limit.TimeSlice && len(p.waiting) > 0 &&
		p.nextLocked() == l
}

// pickVictimLocked returns the least recently renewed eligible lease of the client that holds the most, or nil.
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

// nextLocked returns the first waiter in the queue, which must not be empty. The client that holds the least goes
// first, and then the one that has waited longest for its turn.
func (p *Pool) nextLocked() *Lease {
	byNeed := func(a, b *account) int {
		return cmp.Or(cmp.Compare(a.held, b.held), cmp.Compare(a.lastServed, b.lastServed))
	}
	return slices.MinFunc(p.waiting, func(a, b *Lease) int {
		return slices.CompareFunc(a.accounts[:], b.accounts[:], byNeed)
	})
}

// dispatchLocked grants waiting leases in the order of the queue.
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

// setStateLocked keeps Pool.waiting, Pool.revocable and account.held consistent with the state of a lease.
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
