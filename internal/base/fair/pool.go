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

// revocationDelay is how long Acquire waits on a full pool before it takes capacity back from other clients.
const revocationDelay = time.Second

// Limit describes the resource that a Pool divides among clients.
type Limit struct {
	// Name is a plural noun for messages and metrics, such as "consumer instances".
	Name string
	// Size is the capacity of the pool, in units of the resource. It must be positive. A request for more than Size is
	// treated as a request for Size.
	Size int64
	// Revocable allows a full pool to take capacity back from clients. Set it if a client decides how long it holds the
	// resource. Leave it unset for short computations, for which waiting in a fair queue is enough.
	Revocable bool
	// TimeSlice, if positive, makes clients take turns in a revocable pool that is too small to divide among them.
	// Capacity that a client has held this long without calling Renew may be taken by the first waiting client, if that
	// client holds less.
	TimeSlice time.Duration
}

// Pool is a weighted semaphore that divides its capacity fairly among clients. It is safe for concurrent use.
//
// Capacity that the pool takes back from a client is available at once, so the real use exceeds the limit until that
// client has stopped. A call on a full pool takes time linear in the number of holders and waiters, which the caller
// must bound.
type Pool struct {
	limit Limit

	mu       sync.Mutex // mu guards the fields below and the fields of all leases. It is not held during Client.Revoke.
	used     int64
	accounts map[accountKey]*account
	// revocable lists the grants that the pool may take back from clients, least recently renewed first.
	revocable list.List
	// waiting holds the requests for which Acquire is blocked, in order of arrival.
	waiting []*Lease
	// clock is a logical clock that records the order in which clients were last served.
	clock uint64
}

// account tracks how much of the pool one principal, network or IP address holds. It exists while that party holds or
// waits for capacity.
type account struct {
	key  accountKey
	refs int
	// held is the amount of the resource that counts toward this client's share. It excludes grants that Pin protects
	// from revocation.
	held int64
	// lastServed is the logical time at which the account was created or last released units. It orders clients with
	// equal holdings round-robin.
	lastServed uint64
}

// Lease is a grant of part of a pool's capacity. It lasts until it is released or the pool revokes it.
type Lease struct {
	pool     *Pool
	client   Client
	units    int64
	accounts [levels]*account
	state    leaseState
	// element is this lease's entry in the list of grants that the pool may take back, or nil.
	element *list.Element
	// renewed is the time at which this grant of capacity was made or last renewed.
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

// Acquire waits until the pool grants the given amount of the resource to the context's client. Once a second it tries
// to take capacity from clients that hold more, as TryAcquire does. It returns an *Error if the context's deadline
// passes during the wait, and the context's error if it is canceled.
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

// TryAcquire acquires the given amount of the resource without waiting. If the pool is full, it takes capacity from
// clients that hold more than this client would then hold. It returns an *Error if there is no such client.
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
// grants of the client that holds the most, until the pool is within its limit. It may revoke grants of the calling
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

// Pin prevents the pool from taking back this grant until Renew is called. A pinned grant does not count toward the
// client's fair share, so the caller must limit pinned grants with another pool.
func (l *Lease) Pin() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.state == active {
		l.pool.setStateLocked(l, pinned)
	}
}

// Renew marks this grant as recently used, so that a full pool takes back the client's other grants first. It also
// undoes Pin.
func (l *Lease) Renew() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.state != ended {
		l.pool.setStateLocked(l, active)
	}
}

// preempt tries to grant a pending request, taking capacity from clients that hold more if the pool is full. It reports
// whether the request was granted.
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
	// A waiting request may skip the queue only if it has freed the capacity itself by revocation. Otherwise small
	// requests would starve a large one.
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

// mayRevoke reports whether the request l may take capacity from the holder of other. It may if that holder has more
// than the requester would have afterwards, or has more now and has exceeded Limit.TimeSlice. The clients are compared
// by principal, network or address, whichever differs first, so a client never takes from itself. The caller holds
// Pool.mu.
func (l *Lease) mayRevoke(other *Lease) bool {
	for i, own := range l.accounts {
		if theirs := other.accounts[i]; theirs != own {
			return theirs.held > own.held+l.units || theirs.held > own.held && l.isNextAfterTimeSlice(other)
		}
	}
	return false
}

// isNextAfterTimeSlice reports whether the grant other has been held for Limit.TimeSlice and the request l is first in
// the wait queue. The caller holds Pool.mu.
func (l *Lease) isNextAfterTimeSlice(other *Lease) bool {
	p := l.pool
	return p.limit.TimeSlice > 0 && time.Since(other.renewed) >= p.limit.TimeSlice && len(p.waiting) > 0 &&
		p.nextLocked() == l
}

// pickVictimLocked chooses the grant to take back from a full pool: the least recently renewed eligible grant of the
// client that holds the most. It returns nil if there is none.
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

// setStateLocked changes the state of a lease, and updates the wait queue, the list of revocable grants and the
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
