// Package pause is time.Sleep for those who have a context.
package pause

import (
	"context"
	"time"
)

// For blocks until d has passed or ctx has ended, and gives the error of ctx.
func For(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
