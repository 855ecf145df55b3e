// Package storewatch notices when a broker can no longer reach its object store (ADR 30).
//
// A request that fails or takes long proves little, because it may be large, invalid or canceled. It therefore only
// starts a probe, which reads a key that does not exist. Any response prevents that probe.
//
// A store can refuse writes and still serve reads. A failed or late write therefore also starts a probe that writes one
// byte and deletes it again. Only a response to a write prevents that probe. An idle store is not probed at all.
//
// Apache Kafka has no counterpart.
package storewatch

import (
	"cmp"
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
	// all covers every request, and writes only the writes.
	all, writes progress
}

// progress describes the responses to one kind of request.
type progress struct {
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

func (p *progress) isFresh() bool {
	return time.Since(p.respondedAt) < freshTime && time.Since(p.failedAt) >= settleTime
}

// New returns a Store that passes all requests to inner.
func New(inner objstore.Store) *Store { return &Store{Store: inner} }

// Sample returns for how long the store has responded neither to probes nor to other requests, and the same for writes
// alone. It starts the probes that are due, and never waits for them. They end with ctx. Sample must be called
// periodically.
func (s *Store) Sample(ctx context.Context) (unreachableFor, unwritableFor time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sampleLocked(ctx, &s.all, s.readProbe), s.sampleLocked(ctx, &s.writes, s.writeProbe)
}

func (s *Store) sampleLocked(ctx context.Context, p *progress, probe func(context.Context) error) time.Duration {
	now := time.Now()
	isSuspect := !p.waitingSince.IsZero() && now.Sub(p.waitingSince) >= suspicionTime
	if !p.isProbing && (isSuspect || p.isWanted) {
		p.isProbing = true
		p.isWanted = false
		s.probes.Go(func() { s.runProbe(ctx, p, probe) })
	}
	if isSuspect && p.probingSince.IsZero() {
		p.probingSince = now
	}
	if p.probingSince.IsZero() {
		return 0
	}
	return now.Sub(p.probingSince)
}

func (s *Store) runProbe(ctx context.Context, p *progress, probe func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := probe(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	p.isProbing = false
	if !isResponse(err) {
		p.failedAt = time.Now()
	}
}

func (s *Store) readProbe(ctx context.Context) error {
	r, err := s.Open(ctx, probeKey, 0, 1)
	if err == nil {
		_ = r.Close()
	}
	return err
}

func (s *Store) writeProbe(ctx context.Context) error {
	err := s.Replace(ctx, probeKey, []byte{'\n'})
	if err == nil {
		_ = s.Delete(ctx, probeKey) // Otherwise the next probe replaces the object.
	}
	return err
}

// Reachable reports whether the store has responded recently, and no probe has failed recently. If the last response
// is getting old, the next Sample starts a probe.
func (s *Store) Reachable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all.isWanted = time.Since(s.all.respondedAt) >= freshTime/2
	return s.all.isFresh()
}

// Writable is like Reachable for writes, but starts no probe.
func (s *Store) Writable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writes.isFresh()
}

// Wait waits for the last probes. The context of Sample must be done, and Sample must not be called any more.
func (s *Store) Wait() { s.probes.Wait() }

func isResponse(err error) bool {
	return err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist)
}

// watch returns the error of a request, which belongs to the given kinds.
func (s *Store) watch(request func() error, kinds ...*progress) error {
	s.mu.Lock()
	for _, p := range kinds {
		p.waitingSince = cmp.Or(p.waitingSince, time.Now())
	}
	s.mu.Unlock()
	err := request()
	if isResponse(err) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, p := range kinds {
			p.respondedAt = time.Now()
			p.waitingSince = time.Time{}
			p.probingSince = time.Time{}
		}
	}
	return err
}

// Create implements objstore.Store.
func (s *Store) Create(ctx context.Context, key string, r io.Reader, size int64) error {
	return s.watch(func() error { return s.Store.Create(ctx, key, r, size) }, &s.all, &s.writes)
}

// Replace implements objstore.Store.
func (s *Store) Replace(ctx context.Context, key string, data []byte) error {
	return s.watch(func() error { return s.Store.Replace(ctx, key, data) }, &s.all, &s.writes)
}

// Open implements objstore.Store.
func (s *Store) Open(ctx context.Context, key string, position, length int64) (r io.ReadCloser, err error) {
	err = s.watch(func() error {
		r, err = s.Store.Open(ctx, key, position, length)
		return err
	}, &s.all)
	return r, err
}
