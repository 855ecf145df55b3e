package engine

import (
	"context"
	"reflect"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/sql/engine/definitions"
)

// retryPolicy applies to background work that has failed.
var retryPolicy = backoff.Policy{Min: 100 * time.Millisecond, Max: recheckInterval}

// reconcile keeps the background work of this engine in line with the definitions until ctx ends. Each piece of work
// has its own goroutine, so one that is slow or failing delays no other.
func (e *Engine) reconcile(ctx context.Context) {
	running := workers[definitions.Job]{run: e.jobs.run}
	changing := workers[*definitions.Query]{run: func(ctx context.Context, q *definitions.Query) {
		e.retry(ctx, q.ID, func() error { return e.advance(ctx, q) })
		e.retry(e.lifetime, q.ID, func() error { return e.deleteLateStagingTopic(e.lifetime, q) })
	}}
	cleaning := workers[*definitions.Cleanup]{run: func(ctx context.Context, c *definitions.Cleanup) {
		e.retry(ctx, "cleanup of "+c.ID, func() error { return e.clean(ctx, c) })
	}}
	for ctx.Err() == nil {
		state, outdated := e.definitions.Current()
		if state.Mirror != "" {
			state = definitions.NewState() // The mirror's source does all the work.
		}
		wanted, unsettled := map[string]definitions.Job{}, map[string]*definitions.Query{}
		for _, q := range state.Queries {
			for _, job := range q.Jobs() {
				wanted[job.Group] = job
			}
			if q.NeedsCheckpoint || q.Replacement != nil && !q.IsPaused {
				unsettled[q.ID] = q
			}
		}
		running.update(ctx, wanted)
		changing.update(ctx, unsettled)
		cleaning.update(ctx, state.Cleanups)
		select {
		case <-outdated:
		case <-ctx.Done():
		}
	}
	running.all.Wait()
	changing.all.Wait()
	cleaning.all.Wait()
}

// retry repeats work until it succeeds or ctx ends. It records the latest failure under an ID, and logs each new one.
func (e *Engine) retry(ctx context.Context, id string, work func() error) {
	defer e.jobs.setFailure(id, "")
	attempt := func() (err error) {
		defer e.recoverPanic(&err)
		if err := ctx.Err(); err != nil {
			return err
		}
		return work()
	}
	_ = retryPolicy.Retry(ctx, attempt, func(err error, _ int) bool {
		if text := errorText(err); ctx.Err() == nil && text != e.jobs.failure(id) {
			e.jobs.setFailure(id, text)
			e.config.Logger.Warn("Work on a SQL query has failed, and is retried", "id", id, "error", text)
		}
		return true
	})
}

// clean does the work of a cleanup. All engines do that, and the first to finish removes the record.
func (e *Engine) clean(ctx context.Context, c *definitions.Cleanup) error {
	for _, group := range c.Groups {
		if err := e.jobs.delete(ctx, group); err != nil {
			return err
		}
		if err := e.cluster.deleteTopicsOf(ctx, group); err != nil {
			return err
		}
	}
	for name, id := range c.Topics {
		if err := e.cluster.deleteTopicFor(ctx, c.User, name, id); err != nil {
			return err
		}
	}
	return e.definitions.Change(ctx, func(state *definitions.State) ([]definitions.Record, error) {
		if !reflect.DeepEqual(state.Cleanups[c.ID], c) {
			return nil, nil
		}
		return []definitions.Record{c.Record().Tombstone()}, nil
	})
}

// workers runs one goroutine for each entry of a map. One goroutine calls update.
type workers[T any] struct {
	run     func(context.Context, T)
	current map[string]*worker[T]
	all     sync.WaitGroup
}

type worker[T any] struct {
	value T
	// cancel is nil after the worker has been canceled.
	cancel context.CancelFunc
	done   chan struct{}
}

// update cancels the workers whose entries have changed or gone, and starts the missing ones. It does not block. A
// worker begins after the previous worker of its key has returned.
func (w *workers[T]) update(ctx context.Context, wanted map[string]T) {
	if w.current == nil {
		w.current = map[string]*worker[T]{}
	}
	for key, old := range w.current {
		if value, ok := wanted[key]; ok && old.cancel != nil && reflect.DeepEqual(value, old.value) {
			continue
		}
		if old.cancel != nil {
			old.cancel()
			old.cancel = nil
		}
		select {
		case <-old.done:
			delete(w.current, key)
		default:
		}
	}
	for key, value := range wanted {
		if previous := w.current[key]; previous == nil || previous.cancel == nil {
			w.current[key] = w.start(ctx, value, previous)
		}
	}
}

func (w *workers[T]) start(ctx context.Context, value T, previous *worker[T]) *worker[T] {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	w.all.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous.done
		}
		w.run(ctx, value)
	})
	return &worker[T]{value: value, cancel: cancel, done: done}
}
