//go:build e2e

package soak

import (
	"time"

	"moldau.dev/moldau/test/harness/growth"
)

// tolerances lists the metrics that must not grow in the period without broker restarts, with the growth that counts as
// noise.
var tolerances = []struct {
	column column
	amount float64
}{{rss, 8}, {heap, 4}, {goroutines, 10}, {files, 20}, {threads, 4}, {disk, 10}}

type leakReport struct {
	trends     []growth.Trend
	conclusive bool // conclusive indicates that the run was long enough to detect leaks.
}

// minLeakCheckDuration is the shortest soak test in which growing resource usage is reported as a leak.
const minLeakCheckDuration = 10 * time.Minute

func checkLeaks(samples []sample, run time.Duration) leakReport {
	v := leakReport{conclusive: run >= minLeakCheckDuration}
	for _, t := range tolerances {
		v.trends = append(v.trends, seriesOf(samples, t.column).Trend(steadyBegin(run), steadyEnd(run), t.amount))
	}
	return v
}

func (v leakReport) failures() []string {
	var lines []string
	for _, t := range v.trends {
		if v.conclusive && t.Grows() {
			lines = append(lines, "a resource grows: "+t.String())
		}
	}
	return lines
}

func (v leakReport) text() string {
	return growth.Table(v.trends, func(t growth.Trend) string { return t.Result(v.conclusive) })
}
