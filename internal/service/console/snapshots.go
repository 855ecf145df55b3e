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
	// A cached cluster snapshot is reused for minRefreshInterval, or for refreshFactor times the duration of fetching
	// it if that is longer. This limits the load that an open console page puts on a large cluster.
	minRefreshInterval = time.Second
	refreshFactor      = 10
	// If a refresh takes longer than refreshWait, the previous snapshot is served meanwhile, provided that it is
	// younger than maxSnapshotAge.
	refreshWait    = 15 * time.Millisecond
	maxSnapshotAge = 30 * time.Second
	// maxCachedUsers is the number of users for whom a snapshot is cached. maxConcurrentSnapshots is the number of
	// snapshots that are read at the same time.
	maxCachedUsers         = 32
	maxConcurrentSnapshots = 2
)

// snapshotCache holds the latest view of the cluster for each user. Users cannot share a view, because their
// permissions differ.
type snapshotCache struct {
	slots   *fair.Pool
	running sync.WaitGroup

	mu sync.Mutex // mu guards the fields below and the fields of each userCache.
	// users is ordered from least to most recently used.
	users []*userCache
	// lastChange is the time of the last change made through this console. Snapshots that began earlier are not served.
	lastChange time.Time
}

type userCache struct {
	id   *service.Identity
	last *view
	next *refresh // next is the refresh of the user's cluster snapshot that is in progress, or nil.
}

// refresh is a snapshot that is being read. The fields view and err are valid once done is closed.
type refresh struct {
	began time.Time
	done  chan struct{}
	view  *view
	err   error
}

// get returns the user's view of the cluster. The caller must not modify it.
func (s *snapshotCache) get(ctx context.Context, id *service.Identity) (*view, error) {
	usable, next := s.lookup(id)
	if usable != nil && (next == nil || usable.took > refreshWait) {
		return usable, nil
	}
	var timeout <-chan time.Time
	if usable != nil {
		timeout = time.After(refreshWait)
	}
	select {
	case <-next.done:
		return next.view, next.err
	case <-timeout:
		return usable, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// lookup returns the user's cached view of the cluster, or nil if it is missing or too old. If the view needs a
// refresh, lookup starts one unless one is in progress, and returns that refresh too.
func (s *snapshotCache) lookup(id *service.Identity) (usable *view, next *refresh) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := &userCache{id: id}
	if i := slices.IndexFunc(s.users, func(v *userCache) bool { return v.id == id }); i >= 0 {
		v = s.users[i]
	}
	s.users = slices.DeleteFunc(s.users, func(other *userCache) bool {
		return other == v || other.id.Context().Err() != nil
	})
	s.users = append(slices.Delete(s.users, 0, len(s.users)/maxCachedUsers), v)

	if last := v.last; last != nil && last.began.After(s.lastChange) && time.Since(last.began) < maxSnapshotAge {
		usable = last
		if time.Since(last.began) < min(max(minRefreshInterval, refreshFactor*last.took), maxSnapshotAge/2) {
			return usable, nil
		}
	}
	if v.next == nil || !v.next.began.After(s.lastChange) {
		a, previous := &refresh{began: time.Now(), done: make(chan struct{})}, v.last
		v.next = a
		id.Hold()
		s.running.Go(func() {
			defer id.Release()
			defer close(a.done)
			a.view, a.err = s.read(id, previous)
			s.mu.Lock()
			defer s.mu.Unlock()
			if v.next == a {
				v.last, v.next = a.view, nil
			}
		})
	}
	return usable, v.next
}

func (s *snapshotCache) read(id *service.Identity, previous *view) (*view, error) {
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
	history := readTrafficHistory(ctx, adminClient(id), snapshot.Status.Health)
	v := newView(snapshot, began, time.Since(began), previous)
	v.history = history
	v.healthError = errorText(id, snapshot.Status.Health.Err())
	v.groupsProblem = errorText(id, snapshot.GroupsErr)
	return v, nil
}

// invalidate discards the snapshots of all users, so that they see a change that has just been made.
func (s *snapshotCache) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChange = time.Now()
}
