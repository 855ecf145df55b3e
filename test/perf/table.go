package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/client/loadgen"
)

// outcome holds the latest benchmark results for one row of the results table.
type outcome struct {
	row  row
	run  *runResults
	ours loadgen.Spread
	// theirs holds Apache Kafka's results, if it was measured.
	theirs loadgen.Spread
	// ourRounds and theirRounds count the measurements of Moldau and of Apache Kafka. oursTimedOut and theirsTimedOut
	// indicate that a measurement timed out, so the median is a lower bound.
	ourRounds, theirRounds       int
	oursTimedOut, theirsTimedOut bool
}

// outcomes returns, for each row of the results table, the results of the newest benchmark run that includes it. The
// round counts are zero for a row that was never measured.
func outcomes(results []*runResults) []outcome {
	all := make([]outcome, 0, len(rows))
	for _, r := range rows {
		o := outcome{row: r}
		for _, run := range slices.Backward(results) {
			ours, oursTimedOut := run.values(r.metric, moldau)
			if len(ours) == 0 {
				continue
			}
			theirs, theirsTimedOut := run.values(r.metric, kafka)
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

// ratio returns the factor by which Moldau's median is better than Apache Kafka's, or 0 if either is missing or zero.
func (o outcome) ratio() float64 {
	if o.theirRounds == 0 || o.ours.Median == 0 || o.theirs.Median == 0 {
		return 0
	}
	if o.row.target.higherIsBetter {
		return o.ours.Median / o.theirs.Median
	}
	return o.theirs.Median / o.ours.Median
}

// met reports whether the target is met. known is false if a required measurement is missing.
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
	ratio := o.ratio()
	return ratio >= t.speedup, ratio > 0
}

// status returns the text of the table's status column: whether the target is met and, if not, by how much it is
// missed.
func (o outcome) status() string {
	met, known := o.met()
	switch {
	case o.run == nil:
		return "**not measured**"
	case !known:
		return "not compared"
	case met:
		return "met"
	case o.row.target.atLeast > 0:
		return fmt.Sprintf("**missed** by a factor of %.2f", o.row.target.atLeast/o.ours.Median)
	case o.row.target.atMost > 0:
		return fmt.Sprintf("**missed** by a factor of %.2f", o.ours.Median/o.row.target.atMost)
	default:
		return fmt.Sprintf("**missed**: %.0f %% of the target", 100*o.ratio()/o.row.target.speedup)
	}
}

// formatTarget returns the text of the table's target column.
func (o outcome) formatTarget() string {
	t := o.row.target
	switch {
	case t.atMost > 0:
		return "≤ " + formatNumber(t.atMost) + " " + o.row.unit
	case t.atLeast > 0:
		return "≥ " + formatNumber(t.atLeast) + " " + o.row.unit
	case t.higherIsBetter:
		return "≥ " + formatNumber(t.speedup) + " : 1"
	default:
		return "≤ 1 : " + formatNumber(t.speedup)
	}
}

// formatRatio returns the ratio of the medians in the form "Moldau : Apache Kafka".
func (o outcome) formatRatio() string {
	ratio := o.ratio()
	switch {
	case ratio == 0:
		return "–"
	case o.row.target.higherIsBetter:
		return formatNumber(ratio) + " : 1"
	default:
		return "1 : " + formatNumber(ratio)
	}
}

// formatTable formats the outcomes as a Markdown table.
func formatTable(all []outcome) string {
	var b strings.Builder
	b.WriteString("| Benchmark | Unit | Target | Moldau | Apache Kafka | Moldau : Kafka | Status |\n" +
		"|---|---|---|---|---|---|---|\n")
	for _, o := range all {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s |\n", o.row.title, o.row.unit, o.formatTarget(),
			formatSpread(o.ours, o.ourRounds, o.oursTimedOut), formatSpread(o.theirs, o.theirRounds, o.theirsTimedOut),
			o.formatRatio(), o.status())
	}
	return b.String()
}

// formatSpread formats the median of a benchmark's measurements, followed by their range and the number of rounds.
func formatSpread(s loadgen.Spread, rounds int, timedOut bool) string {
	more := ""
	if timedOut {
		more = "more than "
	}
	switch rounds {
	case 0:
		return "–"
	case 1:
		return more + formatNumber(s.Median) + " (once)"
	default:
		return fmt.Sprintf("%s%s (%s … %s, %d×)",
			more, formatNumber(s.Median), formatNumber(s.Min), formatNumber(s.Max), rounds)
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
	case a < 1:
		return fmt.Sprintf("%.2f", n)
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

// writePage generates docs/performance.md from the latest results of every benchmark.
func writePage(page, results string) error {
	runs, err := readResults(results)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(page), 0o750); err != nil {
		return err
	}
	return os.WriteFile(page, []byte(pageOf(runs)), 0o644)
}

// pageOf returns the Markdown text of docs/performance.md.
func pageOf(results []*runResults) string {
	var b strings.Builder
	b.WriteString(pageHead)
	all := outcomes(results)
	b.WriteString(formatTable(all))
	b.WriteString("\n" + targetSummary(all) + "\n")
	writeRuns(&b, results, all)
	b.WriteString(pageFoot)
	return b.String()
}

// writeRuns writes a Markdown table of the benchmark runs that the published results come from, followed by the notes
// of those runs.
func writeRuns(b *strings.Builder, results []*runResults, all []outcome) {
	if len(onlyMeasured(all)) == 0 {
		return
	}
	b.WriteString("\n## Benchmark runs\n\n")
	b.WriteString("| Run | Benchmark groups | Machine | Versions | Duration |\n|---|---|---|---|---|\n")
	var notes []string
	for _, r := range results {
		var used []string
		for _, o := range all {
			if o.run == r && !slices.Contains(used, o.row.group) {
				used = append(used, o.row.group)
			}
		}
		if len(used) == 0 {
			continue
		}
		name := r.Started.UTC().Format("2006-01-02T150405Z")
		fmt.Fprintf(b,
			"| [%s](../test/perf/results/%s.json) | %s | %s, %d CPUs, %d GiB, %s, %s %s | %s; %s | %.0f min |\n",
			name, name, strings.Join(used, " "),
			r.Machine.CPU, r.Machine.Processors, r.Machine.MemoryGiB, r.Machine.FileSystem, r.Machine.OS,
			r.Machine.Kernel,
			r.Versions[moldau], r.Versions[kafka], r.Seconds/60)
		notes = append(notes, r.Notes...)
	}
	for _, note := range notes {
		fmt.Fprintf(b, "\nNote: %s\n", note)
	}
}

// targetSummary returns a sentence that states how many targets are met.
func targetSummary(all []outcome) string {
	met := 0
	for _, o := range all {
		if ok, known := o.met(); known && ok {
			met++
		}
	}
	return fmt.Sprintf("%d of %d targets are met.", met, len(all))
}

const pageHead = `# Performance

This page compares Moldau with Apache Kafka on the same machine. It is generated by ` + "`make bench`" + `, and the
measurements of every round are stored in [test/perf/results](../test/perf/results).

Each result is a median, followed in parentheses by the range and the number of rounds. Ratios are written as
Moldau : Kafka. A ratio of 1 : 4 means that Moldau needs a quarter of the resources or time, and 3 : 1 means that it has
three times the throughput. The [performance profile](performance-profile.md) analyzes the targets that are missed.

`

const pageFoot = `
## Method

- **Configuration.** Both brokers run as a single node with the same server.properties, the same file system and the
  same load. All settings are Kafka's defaults, except that the internal topics have a replication factor of 1. No
  default guarantee is weakened. Apache Kafka uses the JVM flags of its own start script (1 GiB heap, G1).
- **Load generator.** The load comes from ` + "`moldau bench`" + `, which runs as a separate process. It uses raw
  connections and pre-encoded requests, so the results reflect the broker and not a client library. It checks every
  response and discards fetched records. End-to-end latency is measured from a record's scheduled send time, not from
  its actual send time. The generator runs a garbage collection just before each measurement, and allocates too little
  to trigger another one during it.
- **CPU pinning.** In the load benchmarks (produce, fetch, requests, flush, end-to-end), the broker is pinned to one CPU
  and the load generator to the other. CPU cost is the user and system time of the broker's process. Each produce round
  writes a fixed volume, so the faster broker is not penalized for more dirty pages. In closed-loop loads, latencies are
  those of a saturated broker.
- **Unpinned benchmarks.** Startup, 10,000 partitions, group restarts and idle nodes run unpinned on an otherwise idle
  machine, because a JVM uses several CPUs during startup.
- **Warm-up.** Before the first round, both brokers receive 4 GB of batches and several seconds of every other load.
  Starts and restarts are cold for both brokers.
- **Alternating rounds.** The brokers take turns, and the order is reversed in every second round. The broker that is
  not being measured is stopped with SIGSTOP, because an idle JVM uses a few percent of the shared CPU. After SIGCONT, a
  broker must create a topic and serve ListOffsets for it. One second later, the load starts with its own warm-up.
- **Prefaulted memory.** Before each measurement, the benchmark touches and releases 4 GiB of memory. A hypervisor may
  reclaim free memory, and the next write to it (by the page cache, for example) then costs several seconds per GB. That
  cost would affect both brokers equally and is many times the cost being compared. One page of each MiB stays resident,
  so the kernel does not report the remainder to the hypervisor, which would reclaim it within seconds and stall a CPU.
  For the same reason, the files of the end-to-end loads are deleted only after the whole run.
- **Recently deleted files.** When ext4 without a journal creates a file, it skips every inode that was deleted in the
  last few minutes. This can take longer than the brokers' own work. The benchmarks with 10,000 partitions therefore
  keep the directories of all rounds until the end, and drop the kernel's caches before each round. Dropping the caches
  requires root. If it fails, this page shows a note.
- **Number of rounds.** With 10,000 partitions, Apache Kafka needs several minutes per round and is measured once. Idle
  nodes and group restarts are measured three times.
- **Three-node clusters.** The nodes are combined brokers and controllers with default timeouts, and share both CPUs
  with their clients. Outages are measured by a franz-go producer with default settings, so they include its back-off.
  Only the benchmark of a paused leader uses client timeouts of 0.3 s. Under load, one cluster completes its warm-up and
  all its rounds before the other starts, because a cluster cannot be paused without triggering failovers.
- **Definitions.** Partitions are "available" when ListOffsets returns the correct offset for each of them. Groups are
  "stable" after a restart when all 500 members have reconnected and sent a successful heartbeat, and DescribeGroups
  reports every group as stable with its five members.

## Running selected benchmarks

To run only some groups, name them. This command prints a table and stores the results, but does not change this page:

    make bench BENCH="produce fetch" ROUNDS=1

To regenerate this page from the latest results of every benchmark, run:

    make bench BENCH="-table"
`
