package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"
)

// ErrStalled is matched by the error of an operation that WithTimeout has canceled.
var ErrStalled = errors.New("the store does not respond")

// WithTimeout returns a Store that cancels each operation of s that makes no progress for the duration stall. The time
// that an operation waits for its caller does not count: in the reader of Create, between the reads of an opened
// object, and in the loop body of List.
func WithTimeout(s Store, stall time.Duration) Store { return timeoutStore{s, stall} }

// ReportProgress tells WithTimeout that the operation to which ctx belongs has advanced. A Store calls it for progress
// that the caller cannot observe, such as sending buffered data.
func ReportProgress(ctx context.Context) {
	if w, ok := ctx.Value(watchdogKey{}).(*watchdog); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.paused {
			w.timer.Reset(w.stall)
		}
	}
}

type watchdogKey struct{}

// watchdog cancels the context of one operation when its timer fires.
type watchdog struct {
	stall  time.Duration
	cancel context.CancelFunc

	mu      sync.Mutex
	timer   *time.Timer
	paused  bool
	stalled error // stalled is set when the timer fires.
}

// setPaused stops the timer, or starts it with the full duration.
func (w *watchdog) setPaused(paused bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paused = paused
	if paused {
		w.timer.Stop()
	} else {
		w.timer.Reset(w.stall)
	}
}

func (w *watchdog) stop() {
	w.setPaused(true)
	w.cancel()
}

// explain replaces the error of an operation that the watchdog has canceled.
func (w *watchdog) explain(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil || err == io.EOF || w.stalled == nil { //nolint:errorlint // Only io.EOF itself ends a stream.
		return err
	}
	return w.stalled
}

type timeoutStore struct {
	Store
	stall time.Duration
}

func (s timeoutStore) watch(ctx context.Context, operation, key string) (context.Context, *watchdog) {
	ctx, cancel := context.WithCancel(ctx)
	w := &watchdog{stall: s.stall, cancel: cancel}
	w.timer = time.AfterFunc(s.stall, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.stalled = fmt.Errorf("%s %q in %v: %w: no progress for %v; check the store and the network to it, "+
			"or raise moldau.store.timeout.ms", operation, key, s.Store, ErrStalled, s.stall)
		cancel()
	})
	return context.WithValue(ctx, watchdogKey{}, w), w
}

func (s timeoutStore) Create(ctx context.Context, key string, r io.Reader, size int64) error {
	ctx, w := s.watch(ctx, "create", key)
	defer w.stop()
	return w.explain(s.Store.Create(ctx, key, watchedSource{r, w}, size))
}

// watchedSource pauses the watchdog during each read.
type watchedSource struct {
	r io.Reader
	w *watchdog
}

func (s watchedSource) Read(p []byte) (int, error) {
	s.w.setPaused(true)
	defer s.w.setPaused(false)
	return s.r.Read(p)
}

func (s timeoutStore) Replace(ctx context.Context, key string, data []byte) error {
	ctx, w := s.watch(ctx, "replace", key)
	defer w.stop()
	return w.explain(s.Store.Replace(ctx, key, data))
}

func (s timeoutStore) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	ctx, w := s.watch(ctx, "read", key)
	r, err := s.Store.Open(ctx, key, position, length)
	if err != nil {
		w.stop()
		return nil, w.explain(err)
	}
	w.setPaused(true)
	return watchedObject{r, w}, nil
}

// watchedObject runs the watchdog only during each read.
type watchedObject struct {
	r io.ReadCloser
	w *watchdog
}

func (o watchedObject) Read(p []byte) (int, error) {
	o.w.setPaused(false)
	defer o.w.setPaused(true)
	n, err := o.r.Read(p)
	return n, o.w.explain(err)
}

func (o watchedObject) Close() error {
	defer o.w.stop()
	return o.r.Close()
}

func (s timeoutStore) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		ctx, w := s.watch(ctx, "list", prefix)
		defer w.stop()
		for o, err := range s.Store.List(ctx, prefix) {
			w.setPaused(true)
			if !yield(o, w.explain(err)) {
				return
			}
			w.setPaused(false)
		}
	}
}

func (s timeoutStore) Delete(ctx context.Context, key string) error {
	ctx, w := s.watch(ctx, "delete", key)
	defer w.stop()
	return w.explain(s.Store.Delete(ctx, key))
}
