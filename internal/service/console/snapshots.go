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
	// A cached snapshot is reused for at least refreshFactor times the duration of reading it. This limits the load
	// that an open console page puts on a large cluster.
	refreshFactor = 10
	// If a refresh takes longer than refreshWait, the previous snapshot is served meanwhile, unless it is too old.
	refreshWait = 15 * time.Millisecond
	// maxCachedUsers is the number of users for whom a cache holds a snapshot. maxConcurrentSnapshots is the number of
	// snapshots that a cache reads at the same time.
	maxCachedUsers         = 32
	maxConcurrentSnapshots = 2
)

// snapshotCache holds the latest snapshot of some part of the cluster for each user. Users cannot share a snapshot,
// because their permissions differ.
type snapshotCache[T any] struct {
	// A snapshot is reused for at least minInterval, and is not served when it is older than maxAge.
	minInterval, maxAge time.Duration
	// read reads a snapshot as the user. previous is the user's last snapshot, or nil.
	read    func(ctx context.Context, id *service.Identity, previous *T) (*T, error)
	slots   *fair.Pool
	running sync.WaitGroup

	mu sync.Mutex // mu guards the fields below and the fields of each userCache.
	// users is ordered from least to most recently used.
	users []*userCache[T]
	// lastChange is the time of the last change made through this console. Snapshots that began earlier are not served.
	lastChange time.Time
}

type userCache[T any] struct {
	id *service.Identity
	// last is the latest refresh if it has succeeded, and next is the one in progress. Both may be nil.
	last, next *refresh[T]
}

// refresh is one reading of a snapshot. The fields below done are valid once it is closed.
type refresh[T any] struct {
	began time.Time
	done  chan struct{}
	value *T
	took  time.Duration
	err   error
}

func newSnapshotCache[T any](
	name string, minInterval, maxAge time.Duration, read func(context.Context, *service.Identity, *T) (*T, error),
) *snapshotCache[T] {
	slots := fair.NewPool(fair.Limit{Name: name, Size: maxConcurrentSnapshots})
	return &snapshotCache[T]{minInterval: minInterval, maxAge: maxAge, read: read, slots: slots}
}

// get returns the user's snapshot. The caller must not modify it.
func (s *snapshotCache[T]) get(ctx context.Context, id *service.Identity) (*T, error) {
	usable, next := s.lookup(id)
	if usable != nil && (next == nil || usable.took > refreshWait) {
		return usable.value, nil
	}
	var timeout <-chan time.Time
	if usable != nil {
		timeout = time.After(refreshWait)
	}
	select {
	case <-next.done:
		return next.value, next.err
	case <-timeout:
		return usable.value, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// lookup returns the user's cached snapshot, or nil if it is missing or too old. If the snapshot needs a refresh,
// lookup starts one unless one is in progress, and returns that refresh too.
func (s *snapshotCache[T]) lookup(id *service.Identity) (usable, next *refresh[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := &userCache[T]{id: id}
	if i := slices.IndexFunc(s.users, func(v *userCache[T]) bool { return v.id == id }); i >= 0 {
		v = s.users[i]
	}
	s.users = slices.DeleteFunc(s.users, func(other *userCache[T]) bool {
		return other == v || other.id.Context().Err() != nil
	})
	s.users = append(slices.Delete(s.users, 0, len(s.users)/maxCachedUsers), v)

	if last := v.last; last != nil && last.began.After(s.lastChange) && time.Since(last.began) < s.maxAge {
		usable = last
		if time.Since(last.began) < min(max(s.minInterval, refreshFactor*last.took), s.maxAge/2) {
			return usable, nil
		}
	}
	if v.next == nil || !v.next.began.After(s.lastChange) {
		s.startRefreshLocked(v)
	}
	return usable, v.next
}

func (s *snapshotCache[T]) startRefreshLocked(v *userCache[T]) {
	var previous *T
	if v.last != nil {
		previous = v.last.value
	}
	r := &refresh[T]{began: time.Now(), done: make(chan struct{})}
	v.next = r
	v.id.Hold()
	s.running.Go(func() {
		defer v.id.Release()
		defer close(r.done)
		r.value, r.took, r.err = s.readInSlot(v.id, previous)
		s.mu.Lock()
		defer s.mu.Unlock()
		if v.next == r {
			v.last, v.next = nil, nil
			if r.err == nil {
				v.last = r
			}
		}
	})
}

// readInSlot waits for a slot and reads a snapshot. The duration excludes the wait.
func (s *snapshotCache[T]) readInSlot(id *service.Identity, previous *T) (*T, time.Duration, error) {
	ctx, cancel := context.WithTimeout(id.Context(), operationTimeout)
	defer cancel()
	slot, err := s.slots.Acquire(fair.NewContext(ctx, id.FairClient(nil)), 1)
	if err != nil {
		return nil, 0, err
	}
	defer slot.Release()
	began := time.Now()
	value, err := s.read(ctx, id, previous)
	return value, time.Since(began), err
}

// invalidate discards the snapshots of all users, so that they see a change that has just been made.
func (s *snapshotCache[T]) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChange = time.Now()
}
