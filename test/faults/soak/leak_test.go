//go:build e2e

package soak

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// bound is the leak check's limit on the growth of one metric. It compares the second and the last quarter of the
// period without broker restarts. The allowed growth is a fraction of the earlier value plus an absolute amount for
// noise.
type bound struct {
	column   column
	fraction float64
	amount   float64
}

var bounds = []bound{
	{rss, 0.10, 6},
	{heap, 0.15, 4},
	{goroutines, 0.05, 10},
	{files, 0.10, 10},
	{threads, 0.10, 3},
	{disk, 0.10, 10},
}

// trend describes how a measured quantity changed during the period without restarts.
type trend struct {
	bound
	// second and last are the metric's medians in the second and last quarter of the period without broker restarts.
	second, last float64
	// slope is the metric's growth per hour over the last three quarters of the period without broker restarts.
	slope    float64
	measured bool
}

func (l trend) isStable() bool { return !l.measured || l.last <= l.second*(1+l.fraction)+l.amount }

type leakReport struct {
	trends     []trend
	conclusive bool // conclusive indicates that the run was long enough to detect leaks.
}

// minLeakCheckDuration is the shortest soak test in which growing resource usage is reported as a leak.
const minLeakCheckDuration = 10 * time.Minute

func checkLeaks(samples []sample, run time.Duration) leakReport {
	v := leakReport{conclusive: run >= minLeakCheckDuration}
	var steady []sample
	for _, s := range samples {
		if s.at >= steadyBegin(run) && s.at < steadyEnd(run) {
			steady = append(steady, s)
		}
	}
	for _, b := range bounds {
		l := trend{bound: b}
		if quarter := len(steady) / 4; quarter > 0 {
			second, last := steady[quarter:2*quarter], steady[len(steady)-quarter:]
			l.second, l.last = median(second, b.column), median(last, b.column)
			l.measured = l.second >= 0 && l.last >= 0
			l.slope = slope(steady[quarter:], b.column)
		}
		v.trends = append(v.trends, l)
	}
	return v
}

func median(samples []sample, c column) float64 {
	var values []float64
	for _, s := range samples {
		if s.values[c] >= 0 {
			values = append(values, s.values[c])
		}
	}
	if len(values) == 0 {
		return -1
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// slope fits a line to the samples of a measured quantity and returns its growth per hour.
func slope(samples []sample, c column) float64 {
	var n, sx, sy, sxx, sxy float64
	for _, s := range samples {
		if y := s.values[c]; y >= 0 {
			x := s.at.Hours()
			n = n + 1
			sx = sx + x
			sy = sy + y
			sxx = sxx + x*x
			sxy = sxy + x*y
		}
	}
	if d := n*sxx - sx*sx; d > 0 {
		return (n*sxy - sx*sy) / d
	}
	return 0
}

func (v leakReport) failures() []string {
	var lines []string
	for _, l := range v.trends {
		if v.conclusive && !l.isStable() {
			lines = append(lines, fmt.Sprintf("%s grows: %.4g in the second quarter, %.4g in the last",
				columnNames[l.column], l.second, l.last))
		}
	}
	return lines
}

func (v leakReport) text() string {
	var b strings.Builder
	b.WriteString("| | second quarter | last quarter | fitted growth per hour | allowed growth | result |\n" +
		"|---|---|---|---|---|---|\n")
	for _, l := range v.trends {
		status := "stable"
		switch {
		case !l.measured:
			status = "not measured"
		case !v.conclusive:
			status = "run too short"
		case !l.isStable():
			status = "GROWING"
		}
		fmt.Fprintf(&b, "| %s | %.4g | %.4g | %+.3g | %.0f %% + %.0f | %s |\n",
			columnNames[l.column], l.second, l.last, l.slope, 100*l.fraction, l.amount, status)
	}
	return b.String()
}

func TestLeakCheckDetectsGrowth(t *testing.T) {
	samples := func(f func(hours float64) float64) []sample {
		var all []sample
		for at := time.Duration(0); at < time.Hour; at += 10 * time.Second {
			s := sample{at: at}
			for i := range s.values {
				s.values[i] = f(at.Hours())
			}
			all = append(all, s)
		}
		return all
	}
	failures := checkLeaks(samples(func(h float64) float64 { return 100 + 3*h }), time.Hour).failures()
	if len(failures) > 0 {
		t.Errorf("got the failures %v for stable values, want none", failures)
	}
	if failures := checkLeaks(samples(func(h float64) float64 { return 100 + 300*h }), time.Hour).
		failures(); len(failures) != len(bounds) {
		t.Errorf("got the failures %v for growing values, want one per bound", failures)
	}
}
