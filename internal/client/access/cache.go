package access

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"moldau.dev/moldau/connect"
)

// maxCacheEntries limits each cache. A full cache is emptied.
const maxCacheEntries = 1 << 16

// cache remembers the results of a slow function, including denials. Concurrent callers with the same key share one
// call. The zero value is empty and safe for concurrent use.
type cache[K comparable, V any] struct {
	mu        sync.Mutex // mu guards the fields below and those of the entries.
	entries   map[K]*entry[V]
	nextSweep time.Time
}

type entry[V any] struct {
	// loading is closed and set to nil when the other fields are set.
	loading chan struct{}
	value   V
	err     error
	expires time.Time
}

func (c *cache[K, V]) get(
	ctx context.Context, key K, lifetime time.Duration, load func(context.Context) (V, error),
) (zero V, _ error) {
	for {
		c.mu.Lock()
		e, now := c.entries[key], time.Now()
		if e == nil || e.isExpired(now) {
			e = c.addLocked(key, now, lifetime)
			c.mu.Unlock()
			value, err := load(ctx)
			c.complete(e, value, err, lifetime)
			return value, err
		}
		known := *e
		c.mu.Unlock()
		if known.loading == nil {
			return known.value, known.err
		}
		select {
		case <-known.loading:
		case <-ctx.Done():
			return zero, ctx.Err()
		}
	}
}

func (e *entry[V]) isExpired(now time.Time) bool { return e.loading == nil && !now.Before(e.expires) }

func (c *cache[K, V]) addLocked(key K, now time.Time, lifetime time.Duration) *entry[V] {
	if c.entries == nil || len(c.entries) >= maxCacheEntries {
		c.entries = map[K]*entry[V]{}
	} else if now.After(c.nextSweep) {
		maps.DeleteFunc(c.entries, func(_ K, e *entry[V]) bool { return e.isExpired(now) })
		c.nextSweep = now.Add(lifetime)
	}
	e := &entry[V]{loading: make(chan struct{})}
	c.entries[key] = e
	return e
}

// complete stores the result of a call. An error that is not a decision expires at once. A denial expires after a
// second, so that a new ACL or user takes effect soon.
func (c *cache[K, V]) complete(e *entry[V], value V, err error, lifetime time.Duration) {
	if errors.Is(err, connect.ErrDenied) || errors.Is(err, ErrStaleLogin) {
		lifetime = time.Second
	} else if err != nil {
		lifetime = 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	close(e.loading)
	*e = entry[V]{value: value, err: err, expires: time.Now().Add(lifetime)}
}

// forget removes the value of a key if it matches.
func (c *cache[K, V]) forget(key K, matches func(V) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil && e.loading == nil && e.err == nil && matches(e.value) {
		delete(c.entries, key)
	}
}
