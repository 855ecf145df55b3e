package loader

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Loader is the metadata of one node. Load and Commit are for whoever follows the
// log; the other methods may be called from any goroutine.
type Loader struct {
	image atomic.Pointer[metadata.Image] // What is committed.
	wake  chan struct{}                  // Capacity 1.

	mu          sync.Mutex // Guards the fields below; not held while subscribers run.
	subscribers []Subscriber
	// news is what the subscribers have not been told yet, nil if nothing.
	news      *metadata.Delta
	published kafka.Offset
	waiters   []waiter
}

// Subscriber is told what has changed and what that has led to. It must not wait for
// changes that come later.
type Subscriber func(delta *metadata.Delta, image *metadata.Image)

type waiter struct {
	offset kafka.Offset
	done   chan struct{}
}

// New returns a Loader of the empty metadata.
func New() *Loader {
	l := &Loader{wake: make(chan struct{}, 1), published: kafka.UnknownOffset}
	l.image.Store(metadata.EmptyImage())
	return l
}

// Image returns the committed metadata. It is never nil.
func (l *Loader) Image() *metadata.Image { return l.image.Load() }

// Load replaces the metadata by those of a snapshot.
func (l *Loader) Load(image *metadata.Image) { l.publish(metadata.Diff(l.Image(), image), image) }

// Commit takes in committed batches that follow what was loaded so far. They become
// visible together.
func (l *Loader) Commit(batches []record.Batch) error {
	delta := metadata.NewDelta(l.Image())
	for _, b := range batches {
		if b.IsControl() {
			continue
		}
		for r, err := range metadata.Records(b) {
			if err == nil {
				err = delta.Replay(r)
			}
			if err != nil {
				return fmt.Errorf("apply the committed batch at offset %d: %w", b.BaseOffset(), err)
			}
		}
	}
	last := batches[len(batches)-1]
	l.publish(delta, delta.Apply(last.LastOffset(), last.LeaderEpoch()))
	return nil
}

// publish makes an Image visible, and has Run tell the subscribers.
func (l *Loader) publish(delta *metadata.Delta, image *metadata.Image) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.image.Store(image)
	if l.news != nil {
		delta = l.news.Then(delta)
	}
	l.news = delta
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Subscribe has f called for every change of the committed metadata, on one goroutine.
// The first one leads from the empty Image to that of the snapshot, if there was one.
// f must be registered before Run, or misses what came before.
func (l *Loader) Subscribe(f Subscriber) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subscribers = append(slices.Clip(l.subscribers), f)
}

// Run tells the subscribers what is new until ctx ends.
func (l *Loader) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
		}
		l.mu.Lock()
		delta, image, subscribers := l.news, l.Image(), l.subscribers
		l.news = nil
		l.mu.Unlock()
		if delta == nil {
			continue
		}
		for _, f := range subscribers {
			f(delta, image)
		}
		l.told(image.Offset())
	}
}

// told lets go whoever waited for the offset.
func (l *Loader) told(offset kafka.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.published = offset
	l.waiters = slices.DeleteFunc(l.waiters, func(w waiter) bool {
		if w.offset <= offset {
			close(w.done)
		}
		return w.offset <= offset
	})
}

// PublishedOffset returns the last offset that all subscribers have seen; -1 at first.
func (l *Loader) PublishedOffset() kafka.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.published
}

// WaitOffset returns when the subscribers have seen the metadata up to and including
// offset.
func (l *Loader) WaitOffset(ctx context.Context, offset kafka.Offset) error {
	l.mu.Lock()
	if l.published >= offset {
		l.mu.Unlock()
		return nil
	}
	w := waiter{offset: offset, done: make(chan struct{})}
	l.waiters = append(l.waiters, w)
	l.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		return ctx.Err() // The waiter is dropped when its offset comes.
	}
}

// WaitPublished returns when the subscribers have seen all that is committed now, so
// that whoever was just told of a change also finds it in place.
func (l *Loader) WaitPublished(ctx context.Context) error {
	return l.WaitOffset(ctx, l.Image().Offset())
}
