package metrics

import "moldau.dev/moldau/broker/internal/remote/tables"

var icebergMetrics = []struct {
	id id
	of func(s *tables.Status) float64
}{
	{icebergLagRecords, func(s *tables.Status) float64 { return float64(s.LagRecords) }},
	{icebergLagSeconds, func(s *tables.Status) float64 { return float64(s.LagMs) / 1000 }},
	{icebergFailing, func(s *tables.Status) float64 { return boolToFloat(s.Error != "") }},
	{icebergRetentionHeld, func(s *tables.Status) float64 { return boolToFloat(s.RetentionHeld) }},
	{icebergSize, func(s *tables.Status) float64 { return float64(s.SizeBytes) }},
	{icebergRows, func(s *tables.Status) float64 { return float64(s.Rows) }},
	{icebergFiles, func(s *tables.Status) float64 { return float64(s.DataFiles + s.DeleteFiles) }},
	{icebergRecords, func(s *tables.Status) float64 { return float64(s.Counters.Records) }},
	{icebergBytes, func(s *tables.Status) float64 { return float64(s.Counters.Bytes) }},
	{icebergErrorRows, func(s *tables.Status) float64 { return float64(s.Counters.ErrorRows) }},
	{icebergMissingOffsets, func(s *tables.Status) float64 { return float64(s.Counters.MissingOffsets) }},
	{icebergLostOffsets, func(s *tables.Status) float64 { return float64(s.Counters.LostOffsets) }},
	{icebergLastSkip, func(s *tables.Status) float64 { return float64(s.LastSkipMs) / 1000 }},
	{icebergDiverged, func(s *tables.Status) float64 { return boolToFloat(s.KeepsLostChanges()) }},
	{icebergCommits, func(s *tables.Status) float64 { return float64(s.Counters.Commits) }},
	{icebergConflicts, func(s *tables.Status) float64 { return float64(s.Counters.Conflicts) }},
	{icebergFailures, func(s *tables.Status) float64 { return float64(s.Counters.Failures) }},
	{icebergMergedFiles, func(s *tables.Status) float64 { return float64(s.Counters.MergedFiles) }},
	{icebergRemovedFiles, func(s *tables.Status) float64 { return float64(s.Counters.RemovedFiles) }},
	{icebergCPU, func(s *tables.Status) float64 { return s.Counters.CPUTime.Seconds() }},
}

// writeIceberg writes the metrics of the first limit tables. Gauges also get a series for all tables, which the alerts
// use. Counters get none, because their sum would fall when a topic is deleted.
func writeIceberg(e *exposition, manager *tables.Manager, limit int) {
	names, _ := manager.Topics()
	var all []tables.Status
	for _, name := range names {
		if s, ok := manager.Status(name); ok {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return
	}
	for _, m := range icebergMetrics {
		e.begin(m.id)
		var sum, largest float64
		for i := range all {
			value := m.of(&all[i])
			sum += value
			largest = max(largest, value)
			if i < limit {
				e.sample(value, all[i].Topic)
			}
		}
		if m.id == icebergLagSeconds || m.id == icebergLastSkip {
			e.sample(largest)
		} else if metrics[m.id].kind == gauge {
			e.sample(sum)
		}
	}
}
