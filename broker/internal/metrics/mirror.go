package metrics

import (
	"slices"

	"moldau.dev/moldau/broker/internal/mirror"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// writeMirrors writes the metrics of the mirrors.
func writeMirrors(e *exposition, all []mirror.Stats) {
	write := func(which id, samples func(s mirror.Stats)) {
		e.begin(which)
		for _, s := range all {
			samples(s)
		}
	}
	writeLags := func(which id, value func(mirrortag.Lag) float64) {
		write(which, func(s mirror.Stats) {
			for _, topic := range sorts.SortedKeys(s.Lags) {
				e.sample(value(s.Lags[topic]), s.Mirror, topic)
			}
		})
	}
	writeLags(mirrorLagRecords, func(l mirrortag.Lag) float64 { return float64(l.Records) })
	writeLags(mirrorLagSeconds, func(l mirrortag.Lag) float64 { return float64(l.Ms) / 1000 })
	write(mirrorPartitions, func(s mirror.Stats) {
		e.sample(float64(s.Copying), s.Mirror, "copying")
		e.sample(float64(s.Halted), s.Mirror, "halted")
		e.sample(float64(s.Paused), s.Mirror, "paused")
		e.sample(float64(s.Unknown), s.Mirror, "unknown")
	})
	write(mirrorBytes, func(s mirror.Stats) { e.sample(float64(s.Bytes), s.Mirror) })
	write(mirrorSkipped, func(s mirror.Stats) { e.sample(float64(s.Skipped), s.Mirror) })
	all = slices.DeleteFunc(all, func(s mirror.Stats) bool { return !s.IsSyncing })
	write(mirrorSyncAge, func(s mirror.Stats) { e.sample(s.SyncAge.Seconds(), s.Mirror) })
	write(mirrorSyncProblems, func(s mirror.Stats) { e.sample(float64(s.Problems), s.Mirror) })
}
