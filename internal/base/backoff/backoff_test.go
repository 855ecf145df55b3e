package backoff

import (
	"math"
	"testing"
	"time"
)

func TestBackoffDelayDoublesUpToMax(t *testing.T) {
	for _, c := range []struct {
		policy Policy
		retry  int
		want   time.Duration
	}{
		{Policy{Min: 50, Max: 1000}, -1, 50},
		{Policy{Min: 50, Max: 1000}, 0, 50},
		{Policy{Min: 50, Max: 1000}, 4, 800},
		{Policy{Min: 50, Max: 1000}, 5, 1000},
		{Policy{Min: 50, Max: 1000}, math.MaxInt, 1000},
		{Policy{Min: 3, Max: math.MaxInt64}, 62, math.MaxInt64},
		{Policy{Min: 50, Max: 10}, 0, 10},
		{Policy{Max: 10}, 100, 0},
	} {
		if got := c.policy.Delay(c.retry); got != c.want {
			t.Errorf("%+v.Delay(%d) = %d, want %d", c.policy, c.retry, got, c.want)
		}
	}
}

func TestBackoffStartsAtMinAfterReset(t *testing.T) {
	policy := Policy{Min: 1, Max: 5}
	var c Counter
	for range 2 {
		for _, want := range []time.Duration{1, 2, 4, 5, 5} {
			if got := c.Next(policy); got != want {
				t.Errorf("Next() = %d, want %d", got, want)
			}
		}
		c.Reset()
	}
}
