package admin

import (
	"math"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

// steadySamples returns the samples of a broker that has received 100 records per second for the given time.
func steadySamples(uptime time.Duration) (samples trafficSamples) {
	add := func(ago time.Duration) {
		traffic := historytag.Traffic{RecordsIn: int64(100 * (uptime - ago).Seconds())}
		samples = append(samples, historytag.Sample[historytag.Traffic]{Ago: ago, Value: traffic})
	}
	for ago := uptime; ago >= 0; ago -= historytag.Interval {
		if ago < historytag.Period+historytag.Interval {
			add(ago)
		}
	}
	add(0)
	return samples
}

func TestTrafficOfBrokersIsSummed(t *testing.T) {
	now := time.Unix(1_000_004, 0)
	for name, test := range map[string]struct {
		samples     []trafficSamples
		points      int
		first, last float64
		incomplete  []int32
	}{
		"samples at different times": {
			samples: []trafficSamples{steadySamples(time.Hour), steadySamples(time.Hour + 7*time.Second)},
			points:  90, first: 200, last: 200,
		},
		"one broker has restarted": {
			samples: []trafficSamples{steadySamples(time.Hour), steadySamples(time.Minute)},
			points:  90, first: 100, last: 200, incomplete: []int32{2},
		},
		"one broker has no history": {
			samples: []trafficSamples{nil, steadySamples(time.Hour)},
			points:  90, first: 100, last: 100, incomplete: []int32{1},
		},
		"new cluster": {
			samples: []trafficSamples{steadySamples(time.Second), steadySamples(2 * time.Second)},
			points:  2, first: 0, last: 30,
		},
	} {
		h := sumTraffic(now, []int32{1, 2}, test.samples)
		first, last := h.Points[0], h.Points[len(h.Points)-1]
		if len(h.Points) != test.points || math.Round(first.RecordsIn) != test.first || !last.Time.Equal(now) ||
			math.Round(last.RecordsIn) != test.last || !slices.Equal(h.Incomplete, test.incomplete) {
			t.Errorf("%s: %d points from %v to %v, incomplete %v", name, len(h.Points), first, last, h.Incomplete)
		}
	}
	if h := sumTraffic(now, []int32{1}, []trafficSamples{nil}); h != nil {
		t.Errorf("got %v from a broker without a history, want nil", h)
	}
}
