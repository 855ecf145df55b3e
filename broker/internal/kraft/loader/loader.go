package loader

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Loader holds the metadata of one node. Only the goroutine that follows the log may call Load and Commit. The other
// methods are safe for concurrent use.
type Loader struct {
	image atomicptr.Of[metadata.Image]
	wake  chan struct{} // Wakes Run. Its capacity is 1.

	mu          sync.Mutex // Guards the fields below. It is not held while subscribers run.
	subscribers []Subscriber
	// pending holds the changes that the subscribers have not received yet, or nil.
	pending   *metadata.Delta
	published kafka.Offset
	waiters   []waiter
}

// Subscriber is a callback that receives a change of the metadata and the resulting image. It must not block waiting
// for a later metadata change, because that change is not delivered until it returns.
type Subscriber func(delta *metadata.Delta, image *metadata.Image)

type waiter struct {
	offset kafka.Offset
	done   chan struct{}
}

// New returns a Loader with empty metadata.
func New() *Loader {
	l := &Loader{wake: make(chan struct{}, 1), published: kafka.UnknownOffset}
	atomicptr.Store(&l.image, metadata.EmptyImage())
	return l
}

// Image returns the committed metadata. It is never nil.
func (l *Loader) Image() *metadata.Image { return atomicptr.Load(&l.image) }

// Load replaces the metadata with the image of a snapshot.
func (l *Loader) Load(image *metadata.Image) { l.publish(metadata.Diff(l.Image(), image), image) }

// Commit applies committed batches, which must directly follow the current image. They become visible atomically.
func (l *Loader) Commit(batches []record.Batch) error {
	delta := metadata.NewDelta(l.Image())
	for _, b := range batches {
		if b.IsControl() {
			continue
		}
		if err := delta.ReplayBatch(b); err != nil {
			return fmt.Errorf("apply the committed batch at offset %d: %w", b.BaseOffset(), err)
		}
	}
	last := batches[len(batches)-1]
	l.publish(delta, delta.Apply(last.LastOffset(), last.LeaderEpoch()))
	return nil
}

// publish makes an image visible and wakes Run to notify the subscribers.
func (l *Loader) publish(delta *metadata.Delta, image *metadata.Image) {
	l.mu.Lock()
	defer l.mu.Unlock()
	atomicptr.Store(&l.image, image)
	if l.pending != nil {
		delta = l.pending.Then(delta)
	}
	l.pending = delta
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Subscribe registers f to be called for every change of the committed metadata. All subscribers run on one goroutine.
// If there was a snapshot, the first delta leads from the empty image to the snapshot's image. A subscriber that is
// registered after Run has started misses earlier changes.
func (l *Loader) Subscribe(f Subscriber) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subscribers = append(slices.Clip(l.subscribers), f)
}

// Run notifies the subscribers of changes until ctx is done.
func (l *Loader) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
		}
		l.mu.Lock()
		delta := l.pending
		image := l.Image()
		subscribers := l.subscribers
		l.pending = nil
		l.mu.Unlock()
		if delta == nil {
			continue
		}
		for _, f := range subscribers {
			f(delta, image)
		}
		l.markPublished(image.Offset())
	}
}

// markPublished records that the subscribers have seen offset, and releases the callers that wait for it.
func (l *Loader) markPublished(offset kafka.Offset) {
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

// PublishedOffset returns the last offset that all subscribers have seen. It is -1 initially.
func (l *Loader) PublishedOffset() kafka.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.published
}

// WaitOffset blocks until the subscribers have seen the metadata up to and including offset, or until ctx is done.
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
		// Leave this call's entry in the list of waiters. It is removed when the metadata reaches the requested offset.
		return ctx.Err()
	}
}

// WaitPublished blocks until the subscribers have seen all metadata that is committed now. Call it before confirming a
// change to a client, so that the client's next request sees the change.
func (l *Loader) WaitPublished(ctx context.Context) error {
	return l.WaitOffset(ctx, l.Image().Offset())
}

// Await returns the first image that satisfies a condition, once the subscribers have seen it.
func (l *Loader) Await(ctx context.Context, condition func(*metadata.Image) bool) (*metadata.Image, error) {
	for {
		image := l.Image()
		if condition(image) {
			return image, l.WaitOffset(ctx, image.Offset())
		}
		if err := l.WaitOffset(ctx, image.Offset()+1); err != nil {
			return nil, err
		}
	}
}
