// Package wakeup lets any goroutine tell one other goroutine that it has new work.
package wakeup

import (
	"context"
	"time"
)

// Signal wakes the one goroutine that receives from it. Notifications that arrive while that goroutine works are
// merged into one, so its next wait returns immediately. Use NewSignal to create a Signal.
type Signal chan struct{}

// NewSignal returns a Signal without a pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait returns after a notification, after the timeout, or when ctx ends.
func (s Signal) Wait(ctx context.Context, timeout time.Duration) {
	select {
	case <-s:
	case <-ctx.Done():
	case <-time.After(timeout):
	}
}
