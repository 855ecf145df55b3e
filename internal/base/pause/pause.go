// Package pause provides a sleep that can be canceled with a context.
package pause

import (
	"context"
	"time"
)

// For blocks until d has elapsed or ctx is done, and returns ctx.Err().
func For(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
