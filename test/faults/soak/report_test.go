//go:build e2e

package soak

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// write writes the CSV file, the chart and the report of a run to a directory.
func (s *soak) write(dir string, samples []sample, v leakReport) error {
	var csv strings.Builder
	csv.WriteString("seconds,generation,up_seconds," + strings.Join(columnNames[:], ",") + "\n")
	for _, p := range samples {
		csv.WriteString(p.csv() + "\n")
	}
	for name, text := range map[string]string{
		"soak.csv": csv.String(),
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
		"\n## Leak check\n\nThe table compares medians within the period without restarts, from %v to %v.\n\n%s",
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

const (
	chartWidth, chartHeight = 860.0, 110.0
	chartLeft, chartTop     = 60.0, 30.0
)

var colors = []string{"#1f77b4", "#d62728", "#2ca02c"}

// renderSVG plots the samples and marks restarts with gray lines.
func renderSVG(samples []sample) string {
	var b strings.Builder
	height := float64(len(charts)) * (chartHeight + chartTop + 10)
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" font-family="sans-serif" `+
		`font-size="11">`+"\n", chartWidth+chartLeft+20, height+20)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" fill="white"/>`+"\n")
	if len(samples) > 0 {
		for i, c := range charts {
			c.draw(&b, samples, chartTop+float64(i)*(chartHeight+chartTop+10))
		}
		fmt.Fprintf(&b, `<text x="%.0f" y="%.0f" text-anchor="end">%.0f minutes</text>`+"\n",
			chartLeft+chartWidth, height+10, samples[len(samples)-1].at.Minutes())
	}
	b.WriteString("</svg>\n")
	return b.String()
}

func (c chart) draw(b *strings.Builder, samples []sample, top float64) {
	end, maxValue := samples[len(samples)-1].at.Seconds(), 1.0
	for _, s := range samples {
		for _, column := range c.columns {
			maxValue = max(maxValue, s.values[column])
		}
	}
	x := func(s sample) float64 { return chartLeft + chartWidth*s.at.Seconds()/end }
	fmt.Fprintf(b, `<rect x="%.0f" y="%.0f" width="%.0f" height="%.0f" fill="none" stroke="#999"/>`+"\n",
		chartLeft, top, chartWidth, chartHeight)
	fmt.Fprintf(b,
		`<text x="%.0f" y="%.0f" text-anchor="end">%.4g</text><text x="%.0f" y="%.0f" text-anchor="end">0</text>`+"\n",
		chartLeft-4, top+10, maxValue, chartLeft-4, top+chartHeight)
	for i := 1; i < len(samples); i++ {
		if samples[i].generation != samples[i-1].generation {
			fmt.Fprintf(b, `<path d="M%.1f %.1fV%.1f" stroke="#ccc"/>`+"\n", x(samples[i]), top, top+chartHeight)
		}
	}
	label := chartLeft
	fmt.Fprintf(b, `<text x="%.0f" y="%.0f" font-weight="bold">%s</text>`+"\n", label, top-6, c.title)
	label += 220
	for n, column := range c.columns {
		var path strings.Builder
		move := "M"
		for _, s := range samples {
			v := s.values[column]
			if v < 0 {
				move = "M"
				continue
			}
			fmt.Fprintf(&path, "%s%.1f %.1f", move, x(s), top+chartHeight-chartHeight*v/maxValue)
			move = "L"
		}
		fmt.Fprintf(b, `<path d="%s" fill="none" stroke="%s" stroke-width="1.2"/>`+"\n", path.String(), colors[n])
		fmt.Fprintf(b, `<text x="%.0f" y="%.0f" fill="%s">%s</text>`+"\n", label, top-6, colors[n], columnNames[column])
		label += 190
	}
}
