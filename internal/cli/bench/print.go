package bench

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/loadgen"
)

// writeResult prints a benchmark result in human-readable form.
func (s *session) writeResult(r *loadgen.Result) error {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Throughput", joinNonEmpty(formatThroughput(r.BytesPerSecond()),
		formatThousands(r.RequestsPerSecond())+" requests/s", formatThousands(r.RecordsPerSecond())+" records/s"))
	if r.Transactions > 0 {
		facts.Add("Commits", formatThousands(r.TransactionsPerSecond())+" transactions/s")
	}
	if l := r.Latency; l != nil {
		facts.Add("Latency", joinNonEmpty("p50 "+formatMillis(l.P50), "p90 "+formatMillis(l.P90),
			"p99 "+formatMillis(l.P99), "p99.9 "+formatMillis(l.P999), "max "+formatMillis(l.Max)))
	}
	if l := r.Load.Late; l != nil {
		facts.Add("Load", joinNonEmpty("woke up late by p50 "+formatMillis(l.P50), "p99 "+formatMillis(l.P99),
			"p99.9 "+formatMillis(l.P999), "max "+formatMillis(l.Max)))
	}
	if u := r.Broker; u != nil {
		facts.Add("Broker",
			joinNonEmpty(fmt.Sprintf("%.2f cores", u.Cores), formatCost(u.CPUMicrosPerRequest, "µs of CPU per request"),
				formatCost(u.CPUSecondsPerGB, "s of CPU per GB"), "RSS "+human.Bytes(u.RSS), "pid "+formatPIDs(u.PIDs)))
	}
	if err := facts.Write(); err != nil {
		return err
	}
	mode := "at maximum speed, so the latencies are those of a saturated cluster; see --rate"
	if r.Latency != nil && r.Latency.Corrected {
		mode = "at a fixed rate; latencies count from when a record or request was due"
	}
	s.env.Notef("%s on %s, %.1f s: %s.", r.Scenario, strings.Join(r.Cluster.Bootstrap, ","), r.Seconds, mode)
	for _, warning := range warnings(r) {
		s.env.Notef("%s", warning)
	}
	return nil
}

// saturationThreshold is the CPU utilization above which the load generator itself may be the bottleneck.
const saturationThreshold = 0.9

// warnings returns the reasons why a result may mislead, for example that the cluster could not sustain the rate.
func warnings(r *loadgen.Result) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if r.Records == 0 && r.Latency == nil {
		return []string{"Nothing was measured, because the run ended too early: see --duration and --max-bytes."}
	}
	if r.Ended == loadgen.EndedByLimit {
		add("The run stopped early at the byte limit: see --max-bytes.")
	}
	if r.Ended == loadgen.EndedByInterrupt {
		add("The run was interrupted. The results omit the records that were still pending, which may be the slowest.")
	}
	const lateSeconds = 0.5
	if r.BehindSeconds > lateSeconds {
		cause := "cluster"
		if l := r.Load.Late; l != nil && l.Max/1e3 > r.BehindSeconds/2 {
			cause = "load generator's machine"
		}
		add("The %s could not sustain the rate: at the end, the clients were %.1f s behind.", cause, r.BehindSeconds)
	}
	if r.IsUsageUnknown {
		add("The brokers' CPU time is unknown, because one of their processes has exited or cannot be read.")
	}
	available := float64(r.Load.MaxProcs) * r.Seconds
	if r.Load.CPUSeconds > saturationThreshold*available && available > 0 {
		add("The load generator used all its CPUs and may have been the bottleneck.")
	}
	return all
}

// writeComparison prints the results of two clusters side by side.
func (s *session) writeComparison(a, b *loadgen.Cluster, c *loadgen.Comparison) error {
	t := cmdline.NewTable(s.env, "METRIC", "UNIT", ">A", "A MIN … MAX", ">B", "B MIN … MAX", ">A : B")
	for _, m := range c.Metrics {
		t.Row(m.Name, m.Unit, formatSignificant(m.A.Median), formatSpread(m.A), formatSignificant(m.B.Median),
			formatSpread(m.B), s.formatRatio(m))
	}
	if err := t.Write(); err != nil {
		return err
	}
	s.env.Notef("A is %s, B is %s; medians of %s on each, alternating.",
		clusterLabel(a), clusterLabel(b), human.Count(len(c.A), "round"))
	for _, warning := range comparisonWarnings(c) {
		s.env.Notef("%s", warning)
	}
	return nil
}

// comparisonWarnings returns the warnings of all runs of a comparison.
func comparisonWarnings(c *loadgen.Comparison) (all []string) {
	for i, results := range [][]*loadgen.Result{c.A, c.B} {
		for round, r := range results {
			for _, warning := range warnings(r) {
				all = append(all, fmt.Sprintf("%c, round %d: %s", 'A'+i, round+1, warning))
			}
		}
	}
	return all
}

// checkDelivery returns an error if the consumers of a run have not received all records.
func checkDelivery(results ...*loadgen.Result) error {
	for _, r := range results {
		if r.Missing > 0 {
			return cmdline.WithHint(fmt.Errorf("the consumers on %s have not received %s, which the latencies omit",
				strings.Join(r.Cluster.Bootstrap, ","), human.Count(r.Missing, "acknowledged record")),
				"the records are late or lost; lower --rate, or add --keep and count them in the topic")
		}
	}
	return nil
}

// formatRatio formats the ratio of cluster A's result to cluster B's. It is green if A is better and red if A is worse,
// unless they differ by less than 5%.
func (s *session) formatRatio(m loadgen.Metric) string {
	if m.Ratio == 0 {
		return ""
	}
	text := formatSignificant(m.Ratio)
	const same = 0.05
	switch better := (m.Ratio > 1) == m.HigherIsBetter; {
	case math.Abs(m.Ratio-1) < same:
		return text
	case better:
		return s.env.Good(text)
	default:
		return s.env.Bad(text)
	}
}

func formatSpread(s loadgen.Spread) string {
	return formatSignificant(s.Min) + " … " + formatSignificant(s.Max)
}

// joinNonEmpty joins the non-empty strings with spaces.
func joinNonEmpty(numbers ...string) string {
	return strings.Join(slices.DeleteFunc(numbers, func(s string) bool { return s == "" }), "  ")
}

// formatCost formats a resource usage figure with its unit. It returns "" for zero, which means unknown.
func formatCost(n float64, unit string) string {
	if n == 0 {
		return ""
	}
	return formatSignificant(n) + " " + unit
}

func formatPIDs(ids []int) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.Itoa(id)
	}
	return strings.Join(texts, ",")
}

// formatThroughput formats bytes per second in decimal units, as is usual for disks and networks.
func formatThroughput(n float64) string {
	switch {
	case n >= 1e9:
		return formatSignificant(n/1e9) + " GB/s"
	case n >= 1e6:
		return formatSignificant(n/1e6) + " MB/s"
	default:
		return formatSignificant(n/1e3) + " kB/s"
	}
}

// formatMillis formats a duration that is given in milliseconds.
func formatMillis(ms float64) string {
	if ms < 1 {
		return formatSignificant(ms*1e3) + " µs"
	}
	return formatSignificant(ms) + " ms"
}

// formatSignificant formats a number with at least three significant digits.
func formatSignificant(n float64) string {
	switch a := math.Abs(n); {
	case a >= 1000:
		return formatThousands(n)
	case a >= 100:
		return strconv.FormatFloat(n, 'f', 0, 64)
	case a >= 10:
		return strconv.FormatFloat(n, 'f', 1, 64)
	case a >= 1:
		return strconv.FormatFloat(n, 'f', 2, 64)
	default:
		return strconv.FormatFloat(n, 'g', 3, 64)
	}
}

// formatThousands rounds a number and formats it with thousands separators.
func formatThousands(n float64) string {
	text := strconv.FormatInt(int64(math.Round(n)), 10)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
