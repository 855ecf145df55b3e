//go:build e2e

package cluster

import (
	"fmt"
	"runtime"
	"strings"
	"time"
)

// result is what the page tells of one cluster.
type result struct {
	passed                     bool
	survived                   map[string]int   // By fault.
	acked, read                map[string]int64 // By library.
	commits                    int
	transactions, notCommitted int
	compared                   int64 // Bytes.
}

// count takes the numbers of a load that was judged.
func (r *result) count(l *load) {
	r.acked, r.read, r.commits = map[string]int64{}, map[string]int64{}, len(l.commits.Snapshot())
	r.transactions, r.notCommitted = l.transactions.Count()
	for _, w := range l.witnesses {
		r.acked[w.name], r.read[w.name] = w.tickets, w.deliveries
	}
}

const introduction = `# Faults of a cluster

Written by ` + "`make cluster ROUNDS=%d`" + ` on %s, %s/%s, %d CPUs, %s, seed %d.

Each node is a process with a network namespace and an ext4 file system of its own. Partitions have three replicas, of which two have to be in sync; half
of them sync every write. A silent broker or follower is given up after %v, and clients wait %v for an answer: both less than by default. Three client libraries
write to every partition (idempotent, acks=all, no end of retries) and read all of them in a group. librdkafka has one record of a partition under way at a time
([why](README.md#what-the-runs-have-found)).

After each fault: no node has ended by itself, and all replicas are in sync again; every record that was sent is acknowledged; every consumer has read it at that offset,
unaltered and in its producer's order; none is in the log twice; no committed offset is lost; the replicas of each partition are equal byte by byte, and no other node keeps one.
Transactional producers of both protocols commit, abort, crash and are fenced, over a compacted topic too: each transaction is whole or unseen, with its offsets, and none stays open.
At the end everything is read once more, and ` + "`moldau log verify`" + ` checks every node's files. A consumer that loses its place in its group reads some records again.

`

// page is the report in Markdown.
func page(results []result) string {
	var b strings.Builder
	fmt.Fprintf(&b, introduction, *rounds, time.Now().UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(),
		runtime.Version(), *seed, sessionTimeout, requestTimeout)
	row := func(title string, cell func(i int) any) {
		fmt.Fprintf(&b, "| %s |", title)
		for i := range results {
			fmt.Fprintf(&b, " %v |", cell(i))
		}
		b.WriteString("\n")
	}
	head := func(title string) {
		row(title, func(i int) any { return shapes[i] })
		row("---", func(int) any { return "---" })
	}
	head("")
	row("verdict", func(i int) any { return map[bool]string{true: "passed", false: "**not passed**"}[results[i].passed] })
	for _, l := range libraries {
		row("records acknowledged to "+l.name, func(i int) any { return results[i].acked[l.name] })
		row("records read by "+l.name, func(i int) any { return results[i].read[l.name] })
	}
	row("commits acknowledged, and there at the end", func(i int) any { return results[i].commits })
	row("transactions committed, and whole", func(i int) any { return results[i].transactions })
	row("transactions aborted, fenced or left open, and unseen", func(i int) any { return results[i].notCommitted })
	row("MiB of replicas that are equal at the end", func(i int) any { return results[i].compared >> 20 })
	b.WriteString("\n")
	head("faults survived")
	for _, f := range faults {
		row("**"+f.name+"**. "+f.what, func(i int) any { return results[i].survived[f.name] })
	}
	return b.String()
}
