package metrics

import (
	"math"

	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
)

// writeDelays writes the metrics of the first limit delay topics. Gauges also get a series for all topics.
func writeDelays(e *exposition, service *delay.Service, limit int) {
	type status = delaytag.PartitionStatus
	partitions := service.Status(func(string) bool { return true })
	if !service.IsInUse() {
		return
	}
	sum := func(a, b float64) float64 { return a + b }
	for _, m := range []struct {
		id      id
		combine func(a, b float64) float64
		of      func(*status) float64
	}{
		{delayWaiting, sum, func(s *status) float64 { return float64(s.Waiting) }},
		{delayUsage, math.Max, func(s *status) float64 { return float64(s.Waiting) / float64(s.Limit) }},
		{delayOverdue, math.Max, func(s *status) float64 { return float64(s.OverdueMs) / 1000 }},
		{delayUnindexed, sum, func(s *status) float64 { return float64(s.Unindexed) }},
		{delayFailing, sum, func(s *status) float64 { return boolToFloat(s.Problem != "") }},
		{delayDelivered, sum, func(s *status) float64 { return float64(s.Delivered) }},
		{delayReplaced, sum, func(s *status) float64 { return float64(s.Replaced) }},
		{delayCanceled, sum, func(s *status) float64 { return float64(s.Canceled) }},
	} {
		e.begin(m.id)
		var total float64
		for i, topics := 0, 0; i < len(partitions); topics++ {
			topic, value := partitions[i].Topic, 0.0
			for ; i < len(partitions) && partitions[i].Topic == topic; i++ {
				value = m.combine(value, m.of(&partitions[i]))
			}
			total = m.combine(total, value)
			if topics < limit {
				e.sample(value, topic)
			}
		}
		if metrics[m.id].kind == gauge {
			e.sample(total)
		}
	}
	e.begin(delayMismatched)
	e.sample(float64(service.Lost.Load()), "lost")
	e.sample(float64(service.Repeated.Load()), "repeated")
	e.begin(delayClockOffset)
	e.sample(service.ClockOffset().Seconds())
}
