package engine

import (
	"context"
	"errors"
	"sync"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/types"
)

// errQueryEnded ends a query without an error, at its LIMIT or after TERMINATE.
var errQueryEnded = errors.New("the query has ended")

// statementsPerPush is how much higher the limit for other statements is than that for push queries. At 1,000 pull
// queries a second, each pause of 100 ms leaves 100 of them in flight.
const statementsPerPush = 5

// transients tracks the statements that are running on this engine. It is safe for concurrent use.
type transients struct {
	limit int

	mu     sync.Mutex
	counts map[quota]int
	pushes map[string]*runningPush
}

// quota identifies a limit. Push queries have their own, so that a user who has too many can still terminate them.
type quota struct {
	principal string
	isPush    bool
}

// runningPush is a push query or a PRINT statement.
type runningPush struct {
	description api.Query
	inputs      []string
	cancel      context.CancelCauseFunc
}

// slot is the place of one statement in a quota.
type slot struct {
	transients *transients
	quota      quota
	pushID     string
}

func newTransients(limit int) *transients {
	return &transients{limit: limit, counts: map[quota]int{}, pushes: map[string]*runningPush{}}
}

func (t *transients) admit(principal string) (*slot, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := quota{principal: principal}
	if limit := statementsPerPush * t.limit; t.counts[q] >= limit {
		return nil, types.ErrLimit.Errorf("%s is already running %s on this node", principal,
			human.Count(limit, "statement")).WithHint("wait until one of them ends")
	}
	t.counts[q]++
	return &slot{transients: t, quota: q}, nil
}

// listPushes returns the push queries in the order of their IDs.
func (t *transients) listPushes() []*runningPush {
	t.mu.Lock()
	defer t.mu.Unlock()
	return definitions.Sorted(t.pushes)
}

// becomePush moves the statement to the quota for push queries, and lists it.
func (s *slot) becomePush(p *runningPush) error {
	t, q := s.transients, quota{s.quota.principal, true}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts[q] >= t.limit {
		return types.ErrLimit.Errorf("%s has reached the limit of %d push queries on this node", q.principal, t.limit).
			WithHint("SHOW QUERIES lists them, and TERMINATE ends one")
	}
	s.releaseLocked()
	s.quota, s.pushID = q, p.description.ID
	t.counts[q]++
	t.pushes[s.pushID] = p
	return nil
}

func (s *slot) release() {
	s.transients.mu.Lock()
	defer s.transients.mu.Unlock()
	s.releaseLocked()
}

func (s *slot) releaseLocked() {
	t := s.transients
	delete(t.pushes, s.pushID)
	t.counts[s.quota]--
	if t.counts[s.quota] == 0 {
		delete(t.counts, s.quota)
	}
}
