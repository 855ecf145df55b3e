package metrics

import "moldau.dev/moldau/broker/internal/remote/backup"

// writeBackups writes the metrics of the backups.
func writeBackups(e *exposition, s backup.Stats) {
	e.writeSingle(backupNewest, float64(max(s.Newest.Unix(), 0)))
	e.writeSingle(backupInterval, s.Interval.Seconds())
	if !s.Newest.IsZero() {
		e.writeSingle(backupUncoveredTopics, float64(s.UncoveredTopics))
	}
	e.writeSingle(backupFailures, float64(s.Failures))
}
