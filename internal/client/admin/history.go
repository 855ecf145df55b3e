package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

// historyTimeout limits the wait for one broker's history. It is short because the history is optional.
const historyTimeout = 2 * time.Second

// TrafficHistory is the recent traffic between the clients and the cluster, without the internal topics.
type TrafficHistory struct {
	// Points holds the rates of the last 15 minutes, oldest first. The last point has the current rates.
	Points []TrafficPoint
	// Incomplete lists the brokers whose share is missing from some points, because they did not return a history or
	// have started later than the others.
	Incomplete []int32
}

// TrafficPoint holds rates per second, averaged over the ten seconds before Time.
type TrafficPoint struct {
	Time                         time.Time
	RecordsIn, BytesIn, BytesOut float64
}

// LagPoint is the lag of a group in records at one time.
type LagPoint struct {
	Time    time.Time
	Records int64
}

// trafficSamples holds the counters of one broker, oldest first.
type trafficSamples []historytag.Sample[historytag.Traffic]

// TrafficHistory returns the sum of the histories that the given brokers keep. It returns nil if no broker returns a
// history, which is the case with Apache Kafka and without the Describe permission on the cluster.
func (cl *Client) TrafficHistory(ctx context.Context, brokers []int32) *TrafficHistory {
	if !cl.mayDescribeCluster(ctx) {
		return nil
	}
	now := cl.opts.Now()
	samples := make([]trafficSamples, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() { samples[i] = cl.readHistory(ctx, id, historytag.Query{}).Traffic })
	}
	wg.Wait()
	return sumTraffic(now, brokers, samples)
}

// LagHistory returns the lag of a group during the last 15 minutes, oldest first, as its coordinator has recorded it.
// It returns nil if the coordinator has no such history or does not respond.
func (cl *Client) LagHistory(ctx context.Context, group string) (points []LagPoint) {
	coordinator := cl.kadm.FindGroupCoordinators(ctx, group)[group]
	if coordinator.Err != nil {
		return nil
	}
	now := cl.opts.Now()
	for _, s := range cl.readHistory(ctx, coordinator.NodeID, historytag.Query{Group: &group}).Lag {
		points = append(points, LagPoint{Time: now.Add(-s.Ago), Records: s.Value})
	}
	return points
}

// readHistory returns a broker's history, which is empty after any failure.
func (cl *Client) readHistory(ctx context.Context, broker int32, query historytag.Query) historytag.History {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	historytag.Put(&req.UnknownTags, query)
	resp, err := cl.kgo.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return historytag.History{}
	}
	history, _ := historytag.Get[historytag.History](&resp.(*kmsg.DescribeClusterResponse).UnknownTags)
	return history
}

// sumTraffic converts the counters of the brokers to the rates of the cluster. samples[i] belongs to brokers[i].
//
// The brokers take their samples at different times, so the counters are interpolated. All points but the last are at
// multiples of the sampling interval, so that they keep their values from one call to the next.
func sumTraffic(now time.Time, brokers []int32, samples []trafficSamples) *TrafficHistory {
	if !slices.ContainsFunc(samples, func(s trafficSamples) bool { return len(s) > 0 }) {
		return nil
	}
	const step = historytag.Interval
	var span time.Duration
	for _, s := range samples {
		span = max(span, s.span())
	}
	// The oldest point needs the counters of one step earlier. They are zero if the brokers started that recently.
	span = min(span, historytag.Period-step)
	history := new(TrafficHistory)
	for i, s := range samples {
		if len(s) == 0 || s.span() < span-step {
			history.Incomplete = append(history.Incomplete, brokers[i])
		}
	}
	ages := []time.Duration{0}
	for ago := now.Sub(now.Truncate(step)); ago < span; ago += step {
		ages = append(ages, ago)
	}
	if span < step {
		ages = append(ages, span) // A line needs two points.
	}
	for _, ago := range slices.Backward(slices.Compact(ages)) {
		rate := func(counter func(historytag.Traffic) int64) (sum float64) {
			for _, s := range samples {
				sum += s.valueAt(ago, counter) - s.valueAt(ago+step, counter)
			}
			return sum / step.Seconds()
		}
		history.Points = append(history.Points, TrafficPoint{
			Time:      now.Add(-ago),
			RecordsIn: rate(func(t historytag.Traffic) int64 { return t.RecordsIn }),
			BytesIn:   rate(func(t historytag.Traffic) int64 { return t.BytesIn }),
			BytesOut:  rate(func(t historytag.Traffic) int64 { return t.BytesOut }),
		})
	}
	return history
}

// span returns the age of the oldest sample, or 0 if there is none.
func (s trafficSamples) span() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return s[0].Ago
}

// valueAt returns the interpolated value of a counter at an earlier time. The counter is constant outside the samples.
func (s trafficSamples) valueAt(ago time.Duration, counter func(historytag.Traffic) int64) float64 {
	var value float64
	for i, next := range s {
		previous := value
		value = float64(counter(next.Value))
		if next.Ago > ago {
			continue
		}
		if i > 0 {
			value -= (value - previous) * float64(ago-next.Ago) / float64(s[i-1].Ago-next.Ago)
		}
		break
	}
	return value
}
