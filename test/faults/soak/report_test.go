//go:build e2e

package soak

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"moldau.dev/moldau/test/harness/growth"
)

// write writes the CSV file, the chart and the report of a run to a directory.
func (s *soak) write(dir string, samples []sample, v leakReport) error {
	var all []*growth.Series
	for c := range columns {
		all = append(all, seriesOf(samples, c))
	}
	for name, text := range map[string]string{
		"soak.csv": growth.CSV(all),
		"soak.svg": renderSVG(samples),
		"soak.md":  s.renderReport(v),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// renderReport returns the report as Markdown.
func (s *soak) renderReport(v leakReport) string {
	var b strings.Builder
	d := &s.stats
	fmt.Fprintf(&b, "# Soak test\n\nWritten by `make soak DURATION=%v` on %s, %s/%s, %d CPUs, %s. Raw data: "+
		"[soak.csv](soak.csv).\n\n",
		*duration, s.began.UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(),
		runtime.Version())
	b.WriteString("![Resource usage, throughput and latency over time](soak.svg)\n\n## Workload\n\n| | |\n|---|---|\n")
	for _, row := range []struct {
		description string
		count       int64
	}{
		{"records acknowledged", d.produced.Load()},
		{"records read and verified by a consumer that reads every partition from its start", d.read.Load()},
		{"records delivered to groups", s.deliveries.Records()},
		{"produce requests that failed", d.failed.Load()},
		{"members that joined a group", d.members.Load()},
		{"assignments received in rebalances", d.assignments.Load()},
		{"offsets committed", d.commits.Load()},
		{"topics created, used and deleted", d.topicsDeleted.Load()},
		{"configurations changed", d.configsChanged.Load()},
		{"DeleteRecords", d.recordsDeleted.Load()},
		{"admin requests that failed while the broker was down", d.adminFailed.Load()},
		{"clean restarts", d.stops.Load()},
		{"restarts after kill -9", d.kills.Load()},
		{"**violations**", int64(len(s.violations))},
	} {
		fmt.Fprintf(&b, "| %s | %d |\n", row.description, row.count)
	}
	b.WriteString("\nEach of the following counts as a violation:\n\n" +
		"- An acknowledged record is lost, other than through retention or DeleteRecords.\n" +
		"- A record is duplicated, altered, out of order, or not at its acknowledged offset.\n" +
		"- Offsets are not contiguous, or a log starts too late or ends too early.\n" +
		"- A committed offset decreases, or a group misses a record.\n" +
		"- A configuration does not have the value that was set.\n" + "- A request fails despite unlimited retries.\n" +
		"- A clean shutdown fails.\n")
	if len(s.violations) > 0 {
		b.WriteString("\nThe first violations in this run were:\n\n")
	}
	for _, violation := range s.violations[:min(len(s.violations), 20)] {
		fmt.Fprintf(&b, "- %s\n", violation)
	}
	fmt.Fprintf(&b,
		"\n## Leak check\n\nThe table covers the period without restarts, from %v to %v.\n\n%s",
		steadyBegin(*duration).Round(time.Second),
		steadyEnd(*duration).Round(time.Second), v.text())
	return b.String()
}

// chart is one panel of the SVG image. All quantities in a panel share the same scale.
type chart struct {
	title   string
	columns []column
}

var charts = []chart{
	{"memory, MiB", []column{rss, heap}},
	{"goroutines, open files, threads", []column{goroutines, files, threads}},
	{"CPU, % of a core", []column{cpu, loadCPU}},
	{"disk, MiB (with and without retention)", []column{disk, diskKept}},
	{"records per second", []column{produced, read}},
	{"latency, ms", []column{produceP50, produceP99, endToEndP99}},
}

// renderSVG plots the samples and marks restarts with gray lines.
func renderSVG(samples []sample) string {
	var end time.Duration
	var restarts []time.Duration
	for i, s := range samples {
		if i > 0 && s.generation != samples[i-1].generation {
			restarts = append(restarts, s.at)
		}
		end = s.at
	}
	var panels []growth.Panel
	for _, c := range charts {
		panel := growth.Panel{Title: c.title}
		for _, column := range c.columns {
			panel.Series = append(panel.Series, seriesOf(samples, column))
		}
		panels = append(panels, panel)
	}
	return growth.Chart(panels, end, restarts)
}
