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

// outcome holds the latest results for one row of the table.
type outcome struct {
	row  row
	run  *runResults
	ours loadgen.Spread
	// theirs holds Apache Kafka's results, if it was measured.
	theirs loadgen.Spread
	// The rounds fields count the measurements of each broker. The TimedOut fields indicate that a measurement timed
	// out, so the median is a lower bound.
	ourRounds, theirRounds       int
	oursTimedOut, theirsTimedOut bool
}

// outcomes returns, for each row, the results of the newest run that measured it. A row that was never measured has
// zero rounds.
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
				row: r, run: run, ours: loadgen.NewSpread(ours), theirs: loadgen.NewSpread(theirs),
				ourRounds: len(ours), theirRounds: len(theirs), oursTimedOut: oursTimedOut, theirsTimedOut: theirsTimedOut,
			}
			break
		}
		all = append(all, o)
	}
	return all
}

// measured returns only the outcomes that have measurements.
func measured(all []outcome) []outcome {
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
	if o.row.target.higher {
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
	if t.most > 0 {
		return o.ours.Median <= t.most, true
	}
	if t.least > 0 {
		return o.ours.Median >= t.least, true
	}
	ratio := o.ratio()
	return ratio >= t.times, ratio > 0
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
	case o.row.target.least > 0:
		return fmt.Sprintf("**missed** by a factor of %.2f", o.row.target.least/o.ours.Median)
	case o.row.target.most > 0:
		return fmt.Sprintf("**missed** by a factor of %.2f", o.ours.Median/o.row.target.most)
	default:
		return fmt.Sprintf("**missed**: %.0f %% of the target", 100*o.ratio()/o.row.target.times)
	}
}

// formatTarget returns the text of the table's target column.
func (o outcome) formatTarget() string {
	t := o.row.target
	switch {
	case t.most > 0:
		return "≤ " + number(t.most) + " " + o.row.unit
	case t.least > 0:
		return "≥ " + number(t.least) + " " + o.row.unit
	case t.higher:
		return "≥ " + number(t.times) + " : 1"
	default:
		return "≤ 1 : " + number(t.times)
	}
}

// formatRatio returns the ratio of the medians in the form "Moldau : Apache Kafka".
func (o outcome) formatRatio() string {
	ratio := o.ratio()
	switch {
	case ratio == 0:
		return "–"
	case o.row.target.higher:
		return number(ratio) + " : 1"
	default:
		return "1 : " + number(ratio)
	}
}

// table formats the outcomes as a Markdown table.
func table(all []outcome) string {
	var b strings.Builder
	b.WriteString("| Benchmark | Unit | Target | Moldau | Apache Kafka | Moldau : Kafka | Status |\n|---|---|---|---|---|---|---|\n")
	for _, o := range all {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s |\n", o.row.title, o.row.unit, o.formatTarget(),
			spread(o.ours, o.ourRounds, o.oursTimedOut), spread(o.theirs, o.theirRounds, o.theirsTimedOut), o.formatRatio(), o.status())
	}
	return b.String()
}

// spread formats a median, followed by the range and the number of rounds.
func spread(s loadgen.Spread, rounds int, timedOut bool) string {
	more := ""
	if timedOut {
		more = "more than "
	}
	switch rounds {
	case 0:
		return "–"
	case 1:
		return more + number(s.Median) + " (once)"
	default:
		return fmt.Sprintf("%s%s (%s … %s, %d×)", more, number(s.Median), number(s.Min), number(s.Max), rounds)
	}
}

// number formats n with two or three significant digits. Values of 100 or more are rounded to integers with thousands
// separators.
func number(n float64) string {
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

// writePage generates the performance page from the latest results of every row.
func writePage(page, results string) error {
	raws, err := readResults(results)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(page), 0o750); err != nil {
		return err
	}
	return os.WriteFile(page, []byte(pageOf(raws)), 0o644)
}

// pageOf returns the Markdown text of the performance page.
func pageOf(results []*runResults) string {
	var b strings.Builder
	b.WriteString(pageHead)
	all := outcomes(results)
	b.WriteString(table(all))
	b.WriteString("\n" + tally(all) + "\n")
	writeRuns(&b, results, all)
	b.WriteString(pageFoot)
	return b.String()
}

// writeRuns writes a table of the runs from which the outcomes were taken, followed by their notes.
func writeRuns(b *strings.Builder, results []*runResults, all []outcome) {
	if len(measured(all)) == 0 {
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
		fmt.Fprintf(b, "| [%s](../test/perf/results/%s.json) | %s | %s, %d CPUs, %d GiB, %s, %s %s | %s; %s | %.0f min |\n", name, name, strings.Join(used, " "),
			r.Machine.CPU, r.Machine.Processors, r.Machine.MemoryGiB, r.Machine.FileSystem, r.Machine.OS, r.Machine.Kernel,
			r.Versions[moldau], r.Versions[kafka], r.Seconds/60)
		notes = append(notes, r.Notes...)
	}
	for _, note := range notes {
		fmt.Fprintf(b, "\nNote: %s\n", note)
	}
}

// tally returns a sentence that states how many targets are met.
func tally(all []outcome) string {
	met := 0
	for _, o := range all {
		if ok, known := o.met(); known && ok {
			met++
		}
	}
	return fmt.Sprintf("%d of %d targets are met.", met, len(all))
}

const pageHead = `# Performance

Moldau beside Apache Kafka, on one machine, in one run. ` + "`make bench`" + ` measures, and writes this page; the
numbers of every round are in [test/perf/results](../test/perf/results). Medians, and in parentheses the range and how often
it was measured. "Reached" is Moldau to Apache Kafka, so that 1 : 4 is a quarter of the cost or the time, and 3 : 1 is three
times as much done. [Where the time goes](performance-profile.md) is about the targets that are missed.

`

const pageFoot = `
## How it is measured

- **Same for both**: one node, a server.properties with Kafka's defaults (replication factors of the internal topics are 1, because
  there is one node), directories on the same file system, the same load. Nothing that weakens a default guarantee is set. Apache Kafka has
  the JVM flags of its own start script (1 GiB of heap, G1).
- **The load** is ` + "`moldau bench`" + `, a process of its own: raw connections and requests that are encoded once, so that the broker is measured and not a
  client. Answers are checked, fetched records are skipped. End-to-end latency counts from when a record was due, not from when it could be sent. The
  load collects its garbage just before it measures, and makes too little of it to collect any in a window.
- **Under load** (produce, fetch, requests, flush, end to end) the broker is pinned to one processor and the load to the other. Costs are user and system
  time of the broker's process. Produce has a fixed volume per round, so that nobody pays for more dirty pages. Where the load is a closed
  loop, latencies are those of a saturated broker.
- **What a person waits for** (starts, ten thousand partitions, groups) and idle nodes run unpinned on a machine that does nothing else: a JVM starts on
  several processors.
- **Warm**: both get 4 GB of batches and some seconds of every other load before the first round. Starts and restarts are cold for both, as they are.
- **In turns**: rounds alternate, and every round begins with the other one. The one that is not measured is stopped (SIGSTOP), because an idle JVM takes some
  percent of the processor that the other one is pinned to; after SIGCONT a broker must create a topic and answer for it, and gets
  a second, before its load begins with a warm-up of its own.
- **Memory that is there**: before everything that is measured 4 GiB are taken from the machine and given back. A hypervisor may take memory back
  while it is free; whoever writes to it next, a page cache for instance, would pay some seconds per GB for its return, in the same way for both brokers
  and many times what is to be compared. A page of each MiB stays taken, so that the hypervisor is not told of the rest, which it would take within
  seconds, and hold up a processor for that. For the same reason files of the end-to-end loads are not removed before all is over.
- **Files deleted before**: with ten thousand partitions the directories of all rounds stay until the last one is over, and the system's caches are dropped before
  each (a run that may not, for want of root, says so), because ext4 without a journal searches past every inode that was deleted in the last minutes
  whenever it makes a file, which can take longer than all that the brokers do.
- **Fewer rounds**: with ten thousand partitions Apache Kafka takes minutes, and is measured once; idle nodes and groups three times.
- **Three nodes** are brokers and controllers at once, with default time-outs, and share both processors with their clients. Outages are those that a
  franz-go producer with its default settings sees, its own pauses included; only that of a paused leader has time-outs of 0.3 s. Under load a cluster is warmed up and has all its rounds before the
  other one starts: a cluster that is paused falls apart.
- "All answer" is ListOffsets without error, with the right offset, for every partition. "Stable" is a heartbeat answered to each of 500 members that connect
  again, and every group described as stable with its five members.

Pieces run alone: ` + "`make bench BENCH=\"produce fetch\" ROUNDS=1`" + ` prints its table and keeps its numbers, and leaves this page; ` + "`make bench BENCH=\"-table\"`" + ` writes the
page from the newest numbers of every row.
`
