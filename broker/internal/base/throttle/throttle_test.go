package throttle

import (
	"math"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

func TestThrottleAllowsNoBurstAfterIdlePeriod(t *testing.T) {
	for _, test := range []struct {
		bytesPerSecond float64
		want           time.Duration
	}{
		{1000, 100 * time.Millisecond},
		{10, 10 * time.Second},
		{0, 100 * time.Second},
		{math.NaN(), 100 * time.Second},
		{math.MaxFloat64, 0},
		{math.Inf(1), 0},
	} {
		bubble.Test(t, func(t *testing.T) {
			throttle := New()
			for range 2 {
				start := time.Now()
				throttle.Wait(t.Context(), 100, func() float64 { return test.bytesPerSecond })
				if got := time.Since(start); (got - test.want).Abs() > time.Millisecond {
					t.Errorf("100 bytes at %v bytes per second: got a delay of %v, want %v",
						test.bytesPerSecond, got, test.want)
				}
				time.Sleep(time.Hour)
			}
		})
	}
}
