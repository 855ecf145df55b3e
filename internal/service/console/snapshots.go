package console

import (
	"context"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/service"
)

const (
	// A survey is fresh for at least freshFor, and for restFactor times as long as it took.
	freshFor   = time.Second
	restFactor = 10
	// When the next one takes longer than patience, the last is shown meanwhile if it is younger than usableFor.
	patience  = 15 * time.Millisecond
	usableFor = 30 * time.Second
	// maxSurveyed bounds the users for whom a survey is kept, maxConcurrentSnapshots those that are taken at once.
	maxSurveyed            = 32
	maxConcurrentSnapshots = 2
)

// surveys has what each user has last seen of the cluster: their rights differ.
type snapshotCache struct {
	slots   *fair.Pool
	running sync.WaitGroup

	mu sync.Mutex // Guards the fields below, and those of each viewer.
	// viewers has the one who looked last at its end.
	viewers []*viewer
	// changed is when the console has last changed the cluster: what began before is shown to nobody.
	changed time.Time
}

type viewer struct {
	id   *service.Identity
	last *view
	next *attempt // Nil unless one is under way.
}

// attempt is a survey that is being taken; view and err are set when done is closed.
type attempt struct {
	began time.Time
	done  chan struct{}
	view  *view
	err   error
}

// get returns a view of the cluster, which must not be changed.
func (s *snapshotCache) get(ctx context.Context, id *service.Identity) (*view, error) {
	usable, next := s.ask(id)
	if usable != nil && (next == nil || usable.took > patience) {
		return usable, nil
	}
	var impatient <-chan time.Time
	if usable != nil {
		impatient = time.After(patience)
	}
	select {
	case <-next.done:
		return next.view, next.err
	case <-impatient:
		return usable, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ask returns the last view if it may be shown, and unless it is fresh the attempt at the next.
func (s *snapshotCache) ask(id *service.Identity) (usable *view, next *attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := &viewer{id: id}
	if i := slices.IndexFunc(s.viewers, func(v *viewer) bool { return v.id == id }); i >= 0 {
		v = s.viewers[i]
	}
	s.viewers = slices.DeleteFunc(s.viewers, func(other *viewer) bool { return other == v || other.id.Context().Err() != nil })
	s.viewers = append(slices.Delete(s.viewers, 0, len(s.viewers)/maxSurveyed), v)

	if last := v.last; last != nil && last.began.After(s.changed) && time.Since(last.began) < usableFor {
		if usable = last; time.Since(last.began) < min(max(freshFor, restFactor*last.took), usableFor/2) {
			return usable, nil
		}
	}
	if v.next == nil || !v.next.began.After(s.changed) {
		a, before := &attempt{began: time.Now(), done: make(chan struct{})}, v.last
		v.next = a
		id.Hold()
		s.running.Go(func() {
			defer id.Release()
			defer close(a.done)
			a.view, a.err = s.take(id, before)
			s.mu.Lock()
			defer s.mu.Unlock()
			if v.next == a {
				v.last, v.next = a.view, nil
			}
		})
	}
	return usable, v.next
}

func (s *snapshotCache) take(id *service.Identity, before *view) (*view, error) {
	ctx, cancel := context.WithTimeout(id.Context(), operationTimeout)
	defer cancel()
	slot, err := s.slots.Acquire(fair.NewContext(ctx, id.FairClient(nil)), 1)
	if err != nil {
		return nil, err
	}
	defer slot.Release()
	began := time.Now()
	snapshot, err := adminClient(id).Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	v := newView(snapshot, began, time.Since(began), before)
	v.healthError = errorText(id, snapshot.Status.Health.Err())
	v.groupsProblem = errorText(id, snapshot.GroupsErr)
	return v, nil
}

// invalidate has everybody see a change that has just been made.
func (s *snapshotCache) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = time.Now()
}
