package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
)

func itoa(n int) string { return strconv.Itoa(n) }

// writeProcess writes the metrics of the Go runtime and of the process.
func (x *Exporter) writeProcess(e *exposition) error {
	if x.process == nil {
		registry := prometheus.NewRegistry()
		// Use the deprecated constructors, because their replacements in package collectors import database/sql.
		//nolint:staticcheck // The replacements import database/sql.
		registry.MustRegister(prometheus.NewGoCollector(),
			prometheus.NewProcessCollector(prometheus.ProcessCollectorOpts{}))
		x.process = registry
	}
	e.end()
	// Gather returns partial results with an error, for example if the operating system does not provide some values.
	families, _ := x.process.Gather()
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(e.w, f); err != nil {
			return err
		}
	}
	return nil
}
