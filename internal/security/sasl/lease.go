package sasl

import (
	"context"
	"errors"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// fetchPause is at least between a fetch that succeeds and the next.
	fetchPause = time.Second
	// patience is how long a login waits for something new while the old still holds.
	patience = time.Second
)

// lease is something that another service gives for a time: keys, a token, a ticket.
type lease[T any] struct {
	value      T
	renew, end time.Time
}

// leaseUntil is to be renewed after that part of its time.
func leaseUntil[T any](value T, end time.Time, factor float64) lease[T] {
	return lease[T]{value, time.Now().Add(time.Duration(float64(time.Until(end)) * factor)), end}
}

// renewer fetches a lease when it is asked for one that is due, once for all who ask.
type renewer[T any] struct {
	// fetch ends by itself within seconds. It outlives who has caused it, so that a service that is
	// slower than the timeout of a request is of use nevertheless.
	fetch func() (lease[T], error)
	retry config.Backoff

	mu        sync.Mutex // Guards the fields below; nobody waits while holding it.
	held      lease[T]
	err       error // Of the last fetch.
	pause     time.Duration
	notBefore time.Time
	fetched   chan struct{} // Closed at the end of the fetch under way; nil without one.
}

// get returns a value that holds. One that is not enough is renewed early; enough may be nil.
func (r *renewer[T]) get(ctx context.Context, enough func(T) bool) (value T, err error) {
	if fetched, usable := r.renewIfDue(enough); fetched != nil {
		var impatient <-chan time.Time
		if usable {
			impatient = time.After(patience)
		}
		select {
		case <-fetched:
		case <-impatient:
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case time.Now().Before(r.held.end):
		return r.held.value, nil
	case r.err != nil:
		return value, r.err
	}
	return value, errors.New("the newest token or ticket has expired already: renew it, or set this machine's clock")
}

// lastError returns the error of the latest fetch. get hides that error while the previous value is still valid.
func (r *renewer[T]) lastError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *renewer[T]) renewIfDue(enough func(T) bool) (fetched <-chan struct{}, usable bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	usable = now.Before(r.held.end) && (enough == nil || enough(r.held.value))
	if usable && now.Before(r.held.renew) {
		return nil, true
	}
	if r.fetched == nil && !now.Before(r.notBefore) {
		r.fetched = make(chan struct{})
		go r.renew()
	}
	if usable && r.err != nil {
		return nil, true // The service is away: not every login has to find that out.
	}
	return r.fetched, usable
}

func (r *renewer[T]) renew() {
	next, err := r.fetch()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err = err; err == nil {
		r.held, r.pause, r.notBefore = next, 0, time.Now().Add(fetchPause)
	} else {
		r.pause = min(max(2*r.pause, r.retry.First), r.retry.Max)
		r.notBefore = time.Now().Add(r.pause)
	}
	close(r.fetched)
	r.fetched = nil
}
