package metrics

import (
	"math"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
)

// writeCleaner writes the log cleaner metrics.
func writeCleaner(e *exposition, s cleaner.Stats, dirs []storage.DirInfo) {
	e.writeSingle(cleanerMaxDirty, math.Floor(100*s.MaxDirtyRatio))
	e.writeSingle(cleanerSinceLastRun, float64(time.Since(s.LastRun).Milliseconds()))
	e.writeSingle(cleanerMaxDelay, s.MaxCompactionDelay.Seconds())
	e.writeSingle(cleanerCleanTime, s.Last.Took.Seconds())
	e.writeSingle(cleanerBufferUtilization, math.Floor(100*s.Last.BufferUtilization))
	e.writeSingle(cleanerRecopy, math.Floor(100*s.Last.RecopyRatio))
	e.writeSingle(cleanerDeadThreads, 0)
	byDir := func(which id, values map[string]int64) {
		e.begin(which)
		for _, d := range dirs {
			e.sample(float64(values[d.Path]), d.AbsolutePath())
		}
	}
	byDir(uncleanablePartitions, s.UncleanablePartitions)
	byDir(uncleanableBytes, s.UncleanableBytes)
}
