//go:build e2e

package cluster

import (
	"fmt"
	"runtime"
	"strings"
	"time"
)

// result holds the numbers that the report shows for one cluster.
type result struct {
	passed bool
	// survived counts how often the cluster survived each fault, by fault name.
	survived map[string]int
	// acked and read count the acknowledged and consumed records, by client library.
	acked, read                map[string]int64
	commits                    int
	transactions, notCommitted int
	compared                   int64 // compared is the total size of the compared replicas in bytes.
}

// recordLoad copies the statistics of a workload, after it has been verified, into the test result.
func (r *result) recordLoad(l *load) {
	r.acked = map[string]int64{}
	r.read = map[string]int64{}
	r.commits = len(l.commits.Snapshot())
	r.transactions, r.notCommitted = l.transactions.Count()
	for _, w := range l.trackers {
		r.acked[w.name], r.read[w.name] = w.tickets, w.deliveries
	}
}

const introduction = `# Cluster faults

Written by ` + "`make cluster ROUNDS=%d`" + ` on %s, %s/%s, %d CPUs, %s, seed %d.

Each node is a process with its own network namespace and ext4 file system. Partitions have three replicas, of which
two must be in sync. One of the two main topics syncs every write. An unresponsive broker or follower times out after
%v, and clients wait %v for a response. Both timeouts are shorter than the defaults.

Three client libraries write to every partition (idempotent, acks=all, unlimited retries) and read all partitions in a
consumer group. A consumer that loses its assignment reads some records again. librdkafka is limited to one in-flight
record per partition ([reason](README.md#why-librdkafka-is-limited)). Transactional producers of both protocol versions
commit, abort, crash and are fenced. One of their topics is compacted.

The test checks the following after each fault:

- No node has exited unexpectedly, and all replicas are in sync again.
- Every record that was sent is acknowledged, and no record is in the log twice.
- Every consumer has read every record at its acknowledged offset, unaltered and in the producer's order.
- No committed offset is lost.
- The replicas of each partition are equal byte for byte, or equivalent if compacted. No other node keeps a copy.
- Each transaction, including its offsets, is either complete or invisible. No transaction stays open.

At the end, all records are read once more, and ` + "`moldau log verify`" + ` checks the files of every node.

`

// renderReport returns the report as Markdown.
func renderReport(results []result) string {
	var b strings.Builder
	fmt.Fprintf(&b, introduction, *rounds, time.Now().UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH,
		runtime.NumCPU(),
		runtime.Version(), *seed, sessionTimeout, requestTimeout)
	row := func(title string, cell func(i int) any) {
		fmt.Fprintf(&b, "| %s |", title)
		for i := range results {
			fmt.Fprintf(&b, " %v |", cell(i))
		}
		b.WriteString("\n")
	}
	head := func(title string) {
		row(title, func(i int) any { return topologies[i] })
		row("---", func(int) any { return "---" })
	}
	head("")
	row("result", func(i int) any { return map[bool]string{true: "passed", false: "**failed**"}[results[i].passed] })
	for _, l := range libraries {
		row("records acknowledged to "+l.name, func(i int) any { return results[i].acked[l.name] })
		row("records read by "+l.name, func(i int) any { return results[i].read[l.name] })
	}
	row("offset commits acknowledged and present at the end", func(i int) any { return results[i].commits })
	row("transactions committed and complete", func(i int) any { return results[i].transactions })
	row("transactions aborted, fenced or abandoned, and not visible",
		func(i int) any { return results[i].notCommitted })
	row("MiB of replicas verified to be equal at the end", func(i int) any { return results[i].compared >> 20 })
	b.WriteString("\n")
	head("faults survived")
	for _, f := range faults {
		row("**"+f.name+"**. "+f.description, func(i int) any { return results[i].survived[f.name] })
	}
	return b.String()
}
