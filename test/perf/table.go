package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/client/loadgen"
)

// outcome holds the latest benchmark results for one row of the results table.
type outcome struct {
	row  row
	run  *runResults
	ours loadgen.Spread
	// theirs holds the results of the row's rival, if it was measured. The rival is usually Apache Kafka.
	theirs loadgen.Spread
	// ourRounds and theirRounds count the measurements of Moldau and of Apache Kafka. oursTimedOut and theirsTimedOut
	// indicate that a measurement timed out, so the median is a lower bound.
	ourRounds, theirRounds       int
	oursTimedOut, theirsTimedOut bool
	// paired is the ratio of Moldau's values to the rival's. It is nil unless they took enough turns.
	paired *interval
}

// outcomes returns, for each row, the results of the newest benchmark run that includes it. The
// round counts are zero for a row that was never measured.
func outcomes(rows []row, results []*runResults) []outcome {
	all := make([]outcome, 0, len(rows))
	for _, r := range rows {
		o := outcome{row: r}
		for _, run := range slices.Backward(results) {
			ours, oursTimedOut := run.values(r.metric, moldau)
			if len(ours) == 0 {
				continue
			}
			theirs, theirsTimedOut := run.values(r.metric, r.rival())
			o = outcome{
				row:            r,
				run:            run,
				ours:           loadgen.NewSpread(ours),
				theirs:         loadgen.NewSpread(theirs),
				ourRounds:      len(ours),
				theirRounds:    len(theirs),
				oursTimedOut:   oursTimedOut,
				theirsTimedOut: theirsTimedOut,
			}
			if ratio, ok := pairedRatio(ours, theirs); ok && run.isPaired(r.metric) {
				o.paired = &ratio
			}
			break
		}
		all = append(all, o)
	}
	return all
}

// onlyMeasured returns only the outcomes that have measurements.
func onlyMeasured(all []outcome) []outcome {
	return slices.DeleteFunc(slices.Clone(all), func(o outcome) bool { return o.run == nil })
}

// values returns a broker's measurements of a metric in round order, and reports whether any of them timed out.
func (r *runResults) values(metric, broker string) (values []float64, timedOut bool) {
	for _, m := range r.Measurements {
		if m.Metric == metric && m.Broker == broker {
			values = append(values, m.Value)
			timedOut = timedOut || m.AtLeast
		}
	}
	return values, timedOut
}

// isPaired reports whether a metric was measured in turns.
func (r *runResults) isPaired(metric string) bool {
	return slices.ContainsFunc(r.Measurements, func(m measurement) bool { return m.Metric == metric && m.Paired })
}

// ratio returns the factor by which Moldau is better than the rival, or 0 if a median is missing or zero.
func (o outcome) ratio() float64 { return o.advantage().estimate }

// advantage returns the factor by which Moldau is better than the rival. Without turns, it is the ratio of the medians
// and the interval has no width. It is zero if a median is missing or zero.
func (o outcome) advantage() interval {
	if o.theirRounds == 0 || o.ours.Median == 0 || o.theirs.Median == 0 {
		return interval{}
	}
	medians := o.ours.Median / o.theirs.Median
	ratio := interval{medians, medians, medians}
	if o.paired != nil {
		ratio = *o.paired
	}
	if o.row.higherIsBetter() {
		return ratio
	}
	return ratio.inverse()
}

// met reports whether the target is met, which requires the whole confidence interval to meet it. known is false if a
// required measurement is missing.
func (o outcome) met() (met, known bool) {
	t := o.row.target
	if o.run == nil {
		return false, false
	}
	if t.atMost > 0 {
		return o.ours.Median <= t.atMost, true
	}
	if t.atLeast > 0 {
		return o.ours.Median >= t.atLeast, true
	}
	return o.advantage().low >= t.speedup, o.ratio() > 0
}

// isUnclear reports whether the confidence interval includes the target.
func (o outcome) isUnclear() bool {
	return o.paired != nil && o.advantage().includes(o.row.target.speedup)
}

// formatTarget returns the text of the table's target column.
func (o outcome) formatTarget() string {
	t := o.row.target
	switch {
	case t.atMost > 0:
		return "≤ " + formatNumber(t.atMost)
	case t.atLeast > 0:
		return "≥ " + formatNumber(t.atLeast)
	case t.speedup < 1:
		return "≤ " + formatNumber(1/t.speedup) + "× worse"
	case t.speedup == 1:
		return "no worse"
	default:
		return formatNumber(t.speedup) + "× better"
	}
}

// formatResults formats the outcomes as a Markdown table that shows a target only if it is not met.
func formatResults(all []outcome, rival string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| Benchmark | Unit | Moldau | %s | Difference | Wanted |\n", rival)
	b.WriteString("|---|---|--:|--:|---|---|\n")
	for _, o := range all {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", o.row.title, o.row.unit,
			formatSpread(o.ours, o.ourRounds, o.oursTimedOut), formatSpread(o.theirs, o.theirRounds, o.theirsTimedOut),
			o.difference(), o.formatMissedTarget())
	}
	return b.String()
}

// formatMissedTarget returns the target, or an empty string if it is met.
func (o outcome) formatMissedTarget() string {
	if o.row.target == noTarget {
		return ""
	}
	if met, known := o.met(); !known || !met && o.isUnclear() {
		return o.formatTarget() + " (unclear)"
	} else if !met {
		return "**" + o.formatTarget() + "**"
	}
	return ""
}

func (o outcome) withUnit(value float64) string { return formatNumber(value) + " " + o.row.unit }

// formatSpread formats the median of a benchmark's measurements, followed by their range. A single
// measurement has no range.
func formatSpread(s loadgen.Spread, rounds int, timedOut bool) string {
	more := ""
	if timedOut {
		more = "more than "
	}
	switch rounds {
	case 0:
		return "–"
	case 1:
		return more + formatNumber(s.Median)
	default:
		return fmt.Sprintf("%s%s (%s–%s)", more, formatNumber(s.Median), formatNumber(s.Min), formatNumber(s.Max))
	}
}

// formatNumber formats n with two or three significant digits. Values of 100 or more are rounded to integers with
// thousands separators.
func formatNumber(n float64) string {
	a := math.Abs(n)
	switch {
	case a == 0:
		return "0"
	case a == math.Trunc(a) && a < 1000:
		return fmt.Sprintf("%.0f", n)
	case a < 0.1:
		return fmt.Sprintf("%.2g", n)
	case a < 10:
		return fmt.Sprintf("%.2f", n)
	case a < 100:
		return fmt.Sprintf("%.1f", n)
	}
	text := fmt.Sprintf("%.0f", n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
