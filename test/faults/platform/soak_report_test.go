//go:build e2e

package platform

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"moldau.dev/moldau/test/harness/growth"
)

// progress returns the totals of the latest sample.
func (s *soak) progress() string {
	totals := map[panel]float64{}
	for _, m := range s.measures {
		if n := len(m.Points); n > 0 {
			totals[m.panel] += m.Points[n-1].Value
		}
	}
	return fmt.Sprintf("%v of %v: %.0f MiB of memory, %.0f goroutines, %.0f descriptors, %.0f threads, "+
		"%.1f MiB of internal topics, %.0f%% of a core", s.elapsed.Round(time.Second), *soakDuration,
		totals[nodeMemory]+totals[taskMemory]+totals[streamsMemory], totals[goroutines], totals[descriptors],
		totals[threads], totals[brokerTopics]+totals[serviceTopics]+totals[streamsTopics], totals[processorUsage])
}

// writeReport writes the page, the chart and the CSV file. outcome is a sentence about the outputs.
func (s *soak) writeReport(outcome string) error {
	if *reportDir == "" {
		return nil
	}
	var (
		page   strings.Builder
		all    []*growth.Series
		charts []growth.Panel
	)
	page.WriteString(s.summary(outcome))
	for _, p := range allPanels {
		chart, trends := growth.Panel{Title: p.title}, []growth.Trend(nil)
		for _, m := range s.sortedMeasures() {
			if m.panel == p {
				chart.Series, trends = append(chart.Series, &m.Series), append(trends, s.trendOf(m))
			}
		}
		all, charts = append(all, chart.Series...), append(charts, chart)
		fmt.Fprintf(&page, "\n## %s\n\n%s", p.title, growth.Table(trends, func(t growth.Trend) string {
			if !p.isBounded() {
				return "not judged"
			}
			return t.Result(s.isConclusive())
		}))
	}
	write := func(extension, text string) error {
		return os.WriteFile(filepath.Join(*reportDir, "platform-soak"+extension), []byte(text), 0o644)
	}
	return errors.Join(os.MkdirAll(*reportDir, 0o750), write(".md", page.String()), write(".csv", growth.CSV(all)),
		write(".svg", growth.Chart(charts, s.elapsed, s.restarts)))
}

func (s *soak) summary(outcome string) string {
	verdict := "No measure that must be bounded has grown."
	switch {
	case len(s.problems) > 0:
		verdict = "**The run has these problems:**\n\n- " + strings.Join(s.problems, "\n- ")
	case !s.isConclusive():
		verdict = "The run is too short to tell a leak from the warm-up."
	case !s.isJudged:
		verdict = "The tables show the results so far."
	}
	return fmt.Sprintf(`# Platform soak test

Written by `+"`make platform-soak DURATION=%v`"+` on %s, %s/%s, %d CPUs, %s.
Raw data: [platform-soak.csv](platform-soak.csv).

The whole pipeline ran under a steady load for %v. [The method](platform.md#the-long-run) explains the rule for
growth, the shortened cycles, and the data that grows by design.

%s

%s

![Memory, goroutines, descriptors, threads and sizes on disk over time](platform-soak.svg)
`, *soakDuration, s.began.UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(),
		runtime.Version(), s.elapsed.Round(time.Second), outcome, verdict)
}
