package state

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/time/rate"
)

// ErrStalled means that a write has failed because the database cannot write its files, usually on a full disk. The DB
// accepts writes again by itself when the cause is gone.
var ErrStalled = errors.New("the state database cannot write to its disk")

// stallGuard keeps writes from blocking forever. Pebble retries a failed flush without a limit, and stalls all writes
// when its memtables are full. Nothing can interrupt such a write, so the guard lets its caller go on without it.
type stallGuard struct {
	mu        sync.Mutex
	isStalled bool
	// running counts the writes, including those whose callers have gone on.
	running int
	// failure is replaced when the last of these writes has ended, so that no new write can overtake one of them.
	failure *stallFailure
}

type stallFailure struct {
	// err is set before happened is closed.
	err      error
	happened chan struct{}
}

func newStallGuard() *stallGuard { return &stallGuard{failure: newStallFailure()} }

func newStallFailure() *stallFailure { return &stallFailure{happened: make(chan struct{})} }

// newStallListener returns the callbacks through which the guard observes a database.
func newStallListener(g *stallGuard, logger *slog.Logger) *pebble.EventListener {
	setStalled := func(isStalled bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.isStalled = isStalled
	}
	logging := rate.Sometimes{Interval: 10 * time.Second} // Pebble retries without a delay.
	return &pebble.EventListener{
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { setStalled(true) },
		WriteStallEnd:   func() { setStalled(false) },
		BackgroundError: func(err error) {
			logging.Do(func() { pebbleLogger{logger}.Errorf("%v", err) })
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.isStalled && g.failure.err == nil {
				g.failure.err = fmt.Errorf("%w: %w", ErrStalled, err)
				close(g.failure.happened)
			}
		},
	}
}

// err returns the error with which run would fail at once, or nil.
func (g *stallGuard) err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failure.err
}

// run calls write in another goroutine, and returns its error. After ErrStalled, the write may still take effect.
func (g *stallGuard) run(write func() error) error {
	g.mu.Lock()
	failure := g.failure
	if err := failure.err; err != nil {
		g.mu.Unlock()
		return err
	}
	g.running++
	g.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		err := write()
		g.finish()
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-failure.happened:
		return failure.err
	}
}

func (g *stallGuard) finish() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.running == 0 && g.failure.err != nil {
		g.failure = newStallFailure()
	}
}
