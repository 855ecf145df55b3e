package metrics

import (
	"math"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
)

// writeCleaner writes the log cleaner metrics.
func writeCleaner(e *exposition, s cleaner.Stats, dirs []storage.DirInfo) {
	e.single(cleanerMaxDirty, math.Floor(100*s.MaxDirtyRatio))
	e.single(cleanerSinceLastRun, float64(time.Since(s.LastRun).Milliseconds()))
	e.single(cleanerMaxDelay, s.MaxCompactionDelay.Seconds())
	e.single(cleanerCleanTime, s.Last.Took.Seconds())
	e.single(cleanerBufferUtilization, math.Floor(100*s.Last.BufferUtilization))
	e.single(cleanerRecopy, math.Floor(100*s.Last.RecopyRatio))
	e.single(cleanerDeadThreads, 0)
	byDir := func(which id, values map[string]int64) {
		e.begin(which)
		for _, d := range dirs {
			e.sample(float64(values[d.Path]), d.Path)
		}
	}
	byDir(uncleanablePartitions, s.UncleanablePartitions)
	byDir(uncleanableBytes, s.UncleanableBytes)
}
