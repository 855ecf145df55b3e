package registry

import (
	"context"
	"sync"
)

// turn lets as many in as it has room for, in the order in which they come.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t turn) leave() { <-t }

// fairTurn is a turn that principals share equally. Only one request of each principal holds it or queues for it, and
// the principal's other requests wait behind that one. So a request waits for at most one turn of each other principal,
// however many requests they send.
type fairTurn struct {
	shared turn

	mu         sync.Mutex // Guards principals and the counts in it.
	principals map[string]*principalTurn
}

// principalTurn orders the requests of one principal.
type principalTurn struct {
	turn
	// requests counts those that hold the turn or wait for it.
	requests int
}

func newFairTurn(room int) *fairTurn {
	return &fairTurn{shared: make(turn, room), principals: map[string]*principalTurn{}}
}

// ticket is the place of one request at a fairTurn. It is not safe for concurrent use.
type ticket struct {
	of        *fairTurn
	principal string
	// own is nil until the first take.
	own                   *principalTurn
	holdsOwn, holdsShared bool
}

// ticket returns a ticket that holds nothing yet. The caller must end it with leave.
func (f *fairTurn) ticket(principal string) *ticket { return &ticket{of: f, principal: principal} }

// take waits for the turn, or returns the error of ctx. If the ticket already holds the turn, the principals that are
// waiting go first.
func (t *ticket) take(ctx context.Context) error {
	if t.yield(); ctx.Err() != nil {
		return ctx.Err()
	}
	if t.own == nil {
		t.own = t.of.count(t.principal, 1)
	}
	if !t.holdsOwn {
		if err := t.own.take(ctx); err != nil {
			return err
		}
		t.holdsOwn = true
	}
	err := t.of.shared.take(ctx)
	t.holdsShared = err == nil
	return err
}

func (t *ticket) yield() {
	if t.holdsShared {
		t.of.shared.leave()
		t.holdsShared = false
	}
}

func (t *ticket) leave() {
	if t.yield(); t.holdsOwn {
		t.own.leave()
	}
	if t.own != nil {
		t.of.count(t.principal, -1)
	}
}

// count changes the number of a principal's requests and returns its turn. A principal without requests is forgotten.
func (f *fairTurn) count(principal string, change int) *principalTurn {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.principals[principal]
	if p == nil {
		p = &principalTurn{turn: make(turn, 1)}
		f.principals[principal] = p
	}
	if p.requests += change; p.requests == 0 {
		delete(f.principals, principal)
	}
	return p
}
