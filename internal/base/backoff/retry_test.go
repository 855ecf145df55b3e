package backoff

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

func TestRetryReturnsTheResultOfTheLastAttempt(t *testing.T) {
	transient, permanent := io.ErrUnexpectedEOF, io.ErrClosedPipe
	for name, c := range map[string]struct {
		results []error
		timeout time.Duration
	}{
		"success":                  {[]error{transient, transient, nil}, time.Hour},
		"permanent error":          {[]error{transient, permanent}, time.Hour},
		"context ends in a delay":  {[]error{transient, transient}, 2 * time.Second},
		"context has ended before": {[]error{transient}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				attempts := 0
				err := Policy{Min: time.Second, Max: time.Minute}.Retry(ctx, func() error {
					attempts++
					return c.results[attempts-1]
				}, If(func(err error) bool { return errors.Is(err, transient) }))
				if want := c.results[len(c.results)-1]; !errors.Is(err, want) || attempts != len(c.results) {
					t.Errorf("got %v after %d attempts, want %v after %d", err, attempts, want, len(c.results))
				}
			})
		})
	}
}

func TestRetryWaitsForGrowingDelaysWithJitter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		policy := Policy{Min: time.Second, Max: 8 * time.Second}
		var times []time.Time
		_ = policy.Retry(t.Context(), func() error {
			times = append(times, time.Now())
			return io.EOF
		}, func(_ error, retry int) bool { return retry < 100 })
		distinct := map[time.Duration]bool{}
		for retry := range 100 {
			delay, limit := times[retry+1].Sub(times[retry]), policy.Delay(retry)
			if delay > limit || delay < limit*4/5 {
				t.Errorf("retry %d waited for %v, want 80 to 100 %% of %v", retry, delay, limit)
			}
			distinct[delay] = true
		}
		if len(distinct) < 50 {
			t.Errorf("only %d of 100 delays are distinct", len(distinct))
		}
	})
}
