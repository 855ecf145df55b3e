package cleaner

import (
	"context"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

// throttle paces all cleanings together. The zero value is ready to use.
type throttle struct {
	mu sync.Mutex // Guards the fields below; leaf lock.
	// owed is how many bytes were ahead of the rate at that time.
	owed float64
	at   time.Time
}

// throttleStep is the longest that a new rate goes unnoticed.
const throttleStep = 300 * time.Millisecond

// wait blocks until size more bytes are within the rate, in bytes a second, or ctx ends.
func (t *throttle) wait(ctx context.Context, size int, rate func() float64) {
	d := t.owe(size, rate())
	for d >= time.Millisecond && pause.For(ctx, d) == nil {
		d = t.owe(0, rate())
	}
}

func (t *throttle) owe(size int, rate float64) time.Duration {
	if !(rate >= 1) {
		rate = 1
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if passed := now.Sub(t.at); passed > 0 {
		t.owed = max(t.owed-passed.Seconds()*rate, 0)
	}
	t.owed, t.at = t.owed+float64(size), now
	return time.Duration(min(t.owed/rate, throttleStep.Seconds()) * float64(time.Second))
}
