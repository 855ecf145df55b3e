package metrics

import (
	"slices"

	"moldau.dev/moldau/broker/internal/storage"
)

// writeLogs writes the state of the log directories.
func writeLogs(e *exposition, logs *storage.Manager) {
	flushes := logs.FlushTimes()
	e.begin(logFlush)
	e.histogram(&flushes)
	e.writeSingle(openFiles, float64(logs.OpenFiles()))
	dirs := logs.Dirs()
	offline, cordoned := 0, 0
	each := func(which id, value func(d *storage.DirInfo) (float64, bool)) {
		e.begin(which)
		for i := range dirs {
			if v, ok := value(&dirs[i]); ok {
				e.sample(v, dirs[i].AbsolutePath())
			}
		}
	}
	for i := range dirs {
		if dirs[i].Err != nil {
			offline++
		}
		if dirs[i].Cordoned {
			cordoned++
		}
	}
	e.writeSingle(offlineLogDirectoryCount, float64(offline))
	each(logDirectoryOffline, func(d *storage.DirInfo) (float64, bool) { return boolToFloat(d.Err != nil), true })
	e.writeSingle(cordonedLogDirectoryCount, float64(cordoned))
	each(logDirectoryCordoned, func(d *storage.DirInfo) (float64, bool) { return boolToFloat(d.Cordoned), true })
	each(logDirTotal, func(d *storage.DirInfo) (float64, bool) { return float64(d.TotalBytes), d.TotalBytes >= 0 })
	each(logDirUsable, func(d *storage.DirInfo) (float64, bool) { return float64(d.UsableBytes), d.UsableBytes >= 0 })
	short := logs.Exhaustions()
	each(logDirRejectsWrites, func(d *storage.DirInfo) (float64, bool) {
		return boolToFloat(slices.ContainsFunc(short, func(s storage.Exhaustion) bool { return s.Dir == d.Path })), true
	})
	each(logDirUnclean, func(d *storage.DirInfo) (float64, bool) { return boolToFloat(d.Recovered), true })
}

// writeDirSizes writes the total size of the logs in each log directory.
func writeDirSizes(e *exposition, logs *storage.Manager, all []replicaInfo) {
	sizes := map[string]int64{}
	for i := range all {
		sizes[all[i].log.LogDir()] += all[i].log.Size()
	}
	e.begin(logDirSize)
	for _, d := range logs.Dirs() {
		e.sample(float64(sizes[d.Path]), d.AbsolutePath())
	}
}
