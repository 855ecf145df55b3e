package metrics

import (
	"slices"

	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/internal/base/sorts"
)

// writeClients writes the metrics that clients have pushed, and returns the number of omitted series.
func writeClients(e *exposition, s clientmetrics.Snapshot) (omitted int) {
	e.writeSingle(clientInstances, float64(s.Instances))
	e.begin(clientPushesForwarded)
	e.sample(float64(s.Forwarded), "sent")
	e.sample(float64(s.Lost), "lost")
	e.begin(clientInfo)
	families := map[string][]*clientmetrics.Series{}
	for _, r := range s.Reports {
		c := &r.Client
		e.sample(1, c.ID, c.InstanceID.String(), c.SoftwareName, c.SoftwareVersion, c.Address, c.Principal)
		for i, series := range r.Series {
			families[series.Name] = append(families[series.Name], &r.Series[i])
		}
	}
	for _, name := range sorts.SortedKeys(families) {
		m := metric{mbean: name, kind: counter, help: "Pushed by clients (KIP-714)."}
		if slices.ContainsFunc(families[name], func(s *clientmetrics.Series) bool { return !s.Counter }) {
			m.kind = gauge
		}
		e.beginMetric(&m)
		for _, series := range families[name] {
			e.labels = series.Labels
			e.sample(series.Value, series.Values...)
		}
	}
	return s.Omitted
}
