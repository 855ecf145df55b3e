package memstore

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/objstore"
)

const url = "memory://store"

// Store implements objstore.Store. Its other methods bypass the faults, the hook and the counters.
type Store struct {
	*bucket
	// faults and hook are guarded by the bucket's lock.
	faults Faults
	hook   Hook
}

var _ objstore.Store = (*Store)(nil)

// bucket is the state that the clients of a store share.
type bucket struct {
	mu      sync.Mutex
	objects map[string]object
	stats   Stats
}

type object struct {
	data     []byte // data is never modified.
	modified time.Time
}

// Stats counts the requests of all clients of a store.
type Stats struct {
	// Requests is the number of operations of each kind that have begun.
	Requests map[Kind]int
	// BytesRead and BytesWritten count the data that was read from opened objects and that was stored.
	BytesRead, BytesWritten int64
	// DuplicateCreates is the number of calls of Create that failed because the key existed.
	DuplicateCreates int
}

// New returns an empty store without faults.
func New() *Store {
	return &Store{bucket: &bucket{objects: map[string]object{}, stats: Stats{Requests: map[Kind]int{}}}}
}

// NewClient returns a Store that shares the objects and counters of s, but has its own faults and hook.
func (s *Store) NewClient() *Store { return &Store{bucket: s.bucket} }

// Opener returns an objstore.Opener that returns s for every location.
func (s *Store) Opener() objstore.Opener {
	return func(objstore.Location) (objstore.Store, error) { return s, nil }
}

// SetFaults sets the faults of the operations that begin from now on.
func (s *Store) SetFaults(f Faults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = f
}

// SetHook sets the hook of the operations that begin from now on. It may be nil.
func (s *Store) SetHook(h Hook) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = h
}

// Stats returns a copy of the counters.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.stats
	stats.Requests = maps.Clone(stats.Requests)
	return stats
}

// Keys returns the sorted keys of all objects.
func (s *Store) Keys() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.objects))
}

// Get returns a copy of an object, and reports whether it exists.
func (s *Store) Get(key string) ([]byte, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.objects[key]
	return bytes.Clone(o.data), ok
}

// Put creates or overwrites an object.
func (s *Store) Put(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key] = object{bytes.Clone(data), time.Now()}
}

// Damage inverts the byte of an object at position, and reports whether that byte exists.
func (s *Store) Damage(key string, position int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.objects[key]
	if position < 0 || position >= int64(len(o.data)) {
		return false
	}
	o.data = bytes.Clone(o.data)
	o.data[position] ^= 0xff
	s.objects[key] = o
	return true
}

// Remove removes an object if it exists.
func (s *Store) Remove(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
}

// do runs one operation with the hook and the faults around its effect.
func (s *Store) do(ctx context.Context, op Op, effect func(*request) error) error {
	if err := objstore.CheckKey(op.Key); err != nil && op.Kind != List {
		return err
	}
	s.mu.Lock()
	s.stats.Requests[op.Kind]++
	r, hook := &request{Op: op, Faults: s.faults, ctx: ctx}, s.hook
	s.mu.Unlock()
	if hook != nil {
		hook(ctx, op, Before)
		defer hook(ctx, op, After)
	}
	if r.Inject != nil {
		r.fault = r.Inject(op)
	}
	if err := pause.For(ctx, r.Latency); err != nil {
		return r.wrap(err)
	}
	if r.fault == Hang || r.fault == FailBefore {
		return r.wrap(r.interrupt())
	}
	if err := effect(r); err != nil {
		return r.wrap(err)
	}
	if r.fault == FailAfter {
		return r.wrap(ErrInjected)
	}
	return nil
}

// Create implements objstore.Store.
func (s *Store) Create(ctx context.Context, key string, source io.Reader, size int64) error {
	return s.do(ctx, Op{Create, key}, func(r *request) error {
		data, err := io.ReadAll(objstore.Exactly(source, size))
		if err != nil {
			return err
		}
		return s.upload(r, data)
	})
}

// Replace implements objstore.Store.
func (s *Store) Replace(ctx context.Context, key string, data []byte) error {
	return s.do(ctx, Op{Replace, key}, func(r *request) error { return s.upload(r, bytes.Clone(data)) })
}

func (s *Store) upload(r *request, data []byte) error {
	if err := r.transfer(len(data)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.objects[r.Key]; exists && r.Kind == Create {
		s.stats.DuplicateCreates++
		return fs.ErrExist
	}
	s.objects[r.Key] = object{data, time.Now()}
	s.stats.BytesWritten += int64(len(data))
	return nil
}

// Open implements objstore.Store.
func (s *Store) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	var result io.ReadCloser
	err := s.do(ctx, Op{Open, key}, func(r *request) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		o, ok := s.objects[key]
		if !ok {
			return fs.ErrNotExist
		}
		data := o.data[min(position, int64(len(o.data))):]
		if length >= 0 {
			data = data[:min(length, int64(len(data)))]
		}
		if r.breaksRead() {
			data = data[:len(data)/2]
		}
		result = io.NopCloser(&reader{s.bucket, r, data})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

type reader struct {
	*bucket
	*request
	data []byte
}

func (r *reader) Read(p []byte) (int, error) {
	if len(r.data) == 0 {
		if r.breaksRead() {
			return 0, r.wrap(r.interrupt())
		}
		return 0, io.EOF
	}
	n := copy(p, r.data)
	if err := r.transfer(n); err != nil {
		return 0, r.wrap(err)
	}
	r.data = r.data[n:]
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stats.BytesRead += int64(n)
	return n, nil
}

// List implements objstore.Store. The order is deterministic, but descending, so that callers cannot rely on the order
// of S3.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		var listing *request
		var found []objstore.Object
		err := s.do(ctx, Op{List, prefix}, func(r *request) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			listing = r
			for key, o := range s.objects {
				if strings.HasPrefix(key, prefix) && (r.ListDelay == 0 || time.Since(o.modified) >= r.ListDelay) {
					found = append(found, objstore.Object{Key: key, Size: int64(len(o.data)), Modified: o.modified})
				}
			}
			return nil
		})
		if err != nil {
			yield(objstore.Object{}, err)
			return
		}
		slices.SortFunc(found, func(a, b objstore.Object) int { return strings.Compare(b.Key, a.Key) })
		if listing.breaksRead() {
			found = found[:len(found)/2]
		}
		for _, o := range found {
			if !yield(o, nil) {
				return
			}
		}
		if listing.breaksRead() {
			yield(objstore.Object{}, listing.wrap(listing.interrupt()))
		}
	}
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.do(ctx, Op{Delete, key}, func(*request) error {
		s.Remove(key)
		return nil
	})
}

// String implements objstore.Store.
func (s *Store) String() string { return url }
