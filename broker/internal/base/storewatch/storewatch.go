// Package storewatch notices when a broker can no longer reach its object store (ADR 30).
//
// A request that fails or takes long proves little, because it may be large, invalid or canceled. It therefore only
// starts a probe, which reads a key that does not exist. A store that is idle, or that responds to any request, is not
// probed.
//
// Apache Kafka has no counterpart.
package storewatch

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"sync"
	"time"

	"moldau.dev/moldau/internal/objstore"
)

const (
	probeKey     = "_moldau/probe"
	probeTimeout = 5 * time.Second
	// suspicionTime is how long requests must have had no response before the store is probed.
	suspicionTime = time.Second
	// freshTime is how long a response shows that the store is reachable.
	freshTime = 3 * time.Second
	// settleTime is how long after a failed probe the store does not count as reachable. After an outage of the store
	// itself, the other brokers need up to probeTimeout to notice its end.
	settleTime = 2 * probeTimeout
)

// Store is an objstore.Store that watches the requests for single objects. It is safe for concurrent use.
type Store struct {
	objstore.Store
	probes sync.WaitGroup

	mu sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	// respondedAt is the time of the last response. waitingSince is the start of the first request after it, or zero.
	respondedAt, waitingSince time.Time
	// probingSince is the start of the first probe since the last response, or zero.
	probingSince time.Time
	// failedAt is the end of the last probe that has failed.
	failedAt  time.Time
	isProbing bool
	// isWanted is true if Reachable needs a newer response.
	isWanted bool
}

// New returns a Store that passes all requests to inner.
func New(inner objstore.Store) *Store { return &Store{Store: inner} }

// Sample returns for how long the store has responded neither to probes nor to other requests. It starts a probe if
// one is due, and never waits for it. The probe ends with ctx. Sample must be called periodically.
func (s *Store) Sample(ctx context.Context) (unreachableFor time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	isSuspect := !s.waitingSince.IsZero() && now.Sub(s.waitingSince) >= suspicionTime
	if !s.isProbing && (isSuspect || s.isWanted) {
		s.isProbing = true
		s.isWanted = false
		s.probes.Go(func() { s.probe(ctx) })
	}
	if s.isProbing && s.probingSince.IsZero() {
		s.probingSince = now
	}
	if s.probingSince.IsZero() {
		return 0
	}
	return now.Sub(s.probingSince)
}

func (s *Store) probe(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	r, err := s.Open(ctx, probeKey, 0, 1)
	if err == nil {
		_ = r.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isProbing = false
	if !isResponse(err) {
		s.failedAt = time.Now()
	}
}

// Reachable reports whether the store has responded recently, and no probe has failed recently. If the last response
// is getting old, the next Sample starts a probe.
func (s *Store) Reachable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	age := time.Since(s.respondedAt)
	s.isWanted = age >= freshTime/2
	return age < freshTime && time.Since(s.failedAt) >= settleTime
}

// Wait waits for the last probe. The context of Sample must be done, and Sample must not be called any more.
func (s *Store) Wait() { s.probes.Wait() }

func isResponse(err error) bool {
	return err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist)
}

// watch returns the error of a request.
func (s *Store) watch(request func() error) error {
	s.mu.Lock()
	if s.waitingSince.IsZero() {
		s.waitingSince = time.Now()
	}
	s.mu.Unlock()
	err := request()
	if isResponse(err) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.respondedAt = time.Now()
		s.waitingSince = time.Time{}
		s.probingSince = time.Time{}
	}
	return err
}

// Create implements objstore.Store.
func (s *Store) Create(ctx context.Context, key string, r io.Reader, size int64) error {
	return s.watch(func() error { return s.Store.Create(ctx, key, r, size) })
}

// Replace implements objstore.Store.
func (s *Store) Replace(ctx context.Context, key string, data []byte) error {
	return s.watch(func() error { return s.Store.Replace(ctx, key, data) })
}

// Open implements objstore.Store.
func (s *Store) Open(ctx context.Context, key string, position, length int64) (r io.ReadCloser, err error) {
	err = s.watch(func() error {
		r, err = s.Store.Open(ctx, key, position, length)
		return err
	})
	return r, err
}
