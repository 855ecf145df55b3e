package sasl

import (
	"context"
	"errors"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka/saslconfig"
)

const (
	// minFetchInterval is the minimum time after a successful fetch of a token, ticket or key set before it is fetched
	// again.
	minFetchInterval = time.Second
	// renewalWait is how long a login waits for a new token, ticket or key set while the cached one is still valid.
	renewalWait = time.Second
)

// lease is an expiring value that was fetched from an external service, such as a JSON Web Key Set, an OAuth token or a
// Kerberos ticket.
type lease[T any] struct {
	value              T
	renewAt, expiresAt time.Time
}

// leaseUntil returns a cache entry for a token, ticket or key set that expires at end. factor is the fraction of the
// remaining lifetime, such as 0.8, after which the entry is due for renewal.
func leaseUntil[T any](value T, end time.Time, factor float64) lease[T] {
	return lease[T]{value, time.Now().Add(time.Duration(float64(time.Until(end)) * factor)), end}
}

// renewer caches an expiring value, such as a token, ticket or key set, and renews it on demand. Concurrent callers
// share one fetch.
type renewer[T any] struct {
	// fetch obtains a new token, ticket or key set, and must return within seconds. It keeps running after the caller
	// of get has timed out, so that a provider that is slower than the request timeout still works.
	fetch func() (lease[T], error)
	retry saslconfig.Backoff

	mu        sync.Mutex // mu guards the fields below. It is never held while blocking.
	current   lease[T]
	err       error // err is the error of the latest attempt to fetch the token, ticket or key set.
	failures  backoff.Counter
	notBefore time.Time
	fetched   chan struct{} // fetched is closed when the running fetch ends. It is nil if no fetch is running.
}

// get returns an unexpired token, ticket or key set, and renews the cached one if it is due. If sufficient is not nil
// and returns false for the cached value, the value is renewed early.
func (r *renewer[T]) get(ctx context.Context, sufficient func(T) bool) (value T, err error) {
	if fetched, usable := r.renewIfDue(sufficient); fetched != nil {
		var timeout <-chan time.Time
		if usable {
			timeout = time.After(renewalWait)
		}
		select {
		case <-fetched:
		case <-timeout:
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case time.Now().Before(r.current.expiresAt):
		return r.current.value, nil
	case r.err != nil:
		return value, r.err
	}
	return value, errors.New(
		"the newest token or ticket has already expired: renew it, or correct this machine's clock")
}

// lastError returns the error of the latest fetch. get hides that error while the previous value is still valid.
func (r *renewer[T]) lastError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *renewer[T]) renewIfDue(sufficient func(T) bool) (fetched <-chan struct{}, usable bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	usable = now.Before(r.current.expiresAt) && (sufficient == nil || sufficient(r.current.value))
	if usable && now.Before(r.current.renewAt) {
		return nil, true
	}
	if r.fetched == nil && !now.Before(r.notBefore) {
		r.fetched = make(chan struct{})
		go r.renew()
	}
	if usable && r.err != nil {
		// The last request to the identity provider or KDC failed, so do not make every login wait for the retry.
		return nil, true
	}
	return r.fetched, usable
}

func (r *renewer[T]) renew() {
	next, err := r.fetch()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
	if err == nil {
		r.current = next
		r.failures.Reset()
		r.notBefore = time.Now().Add(minFetchInterval)
	} else {
		delay := r.failures.Next(backoff.Policy{Min: r.retry.First, Max: r.retry.Max})
		r.notBefore = time.Now().Add(delay)
	}
	close(r.fetched)
	r.fetched = nil
}
