package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

// measureDistinct compares the cost of a row in COUNT(DISTINCT) with a thousand and with a million values. It measures
// the rows that add the million values, and as many rows that repeat them, and reports the more expensive kind. All
// rows have the same key, so that no repartition hides the cost of the state.
func (r *sqlRun) measureDistinct(ctx context.Context) error {
	const few, stride = 1000, 999_983 // The stride is a prime, so it visits all values in a scattered order.
	rows := max(scaled(r.streamsRun, 1_000_000), few)
	var costs []float64
	for _, values := range []int{few, rows} {
		topic := fmt.Sprint("visits", len(costs))
		_, err := r.sql.Execute(ctx, fmt.Sprintf("CREATE STREAM %s (site STRING KEY, visitor STRING) "+
			"WITH (KAFKA_TOPIC='%[1]s', VALUE_FORMAT='JSON', PARTITIONS=1); CREATE TABLE %[1]s_count AS "+
			"SELECT site, COUNT(DISTINCT visitor) AS n FROM %[1]s GROUP BY site;", topic))
		if err != nil {
			return err
		}
		pid, err := r.sqlPID(ctx)
		if err != nil {
			return err
		}
		peak, err := peakMiBDuring(ctx, []int{pid}, func() error {
			for _, phase := range []string{"first", "repeated"} {
				seconds, err := r.processBacklogOf(ctx, func() error {
					return r.appendTo(ctx, topic, rows, func(i int) (int, []byte) {
						return 0, fmt.Appendf(nil, `{"visitor":"%016x"}`, uint64(i*stride%values)*0x9e3779b97f4a7c15)
					})
				})
				if err != nil {
					return err
				}
				costs = append(costs, seconds)
				r.report(fmt.Sprintf("distinct-%d-%s-us", values, phase), seconds/float64(rows)*1e6)
			}
			return nil
		})
		if err != nil {
			return err
		}
		got, err := r.sql.Execute(ctx, "SELECT n FROM "+topic+"_count WHERE site = '"+string(streamsKey(0))+"';")
		if err != nil || len(got) != 1 || got[0]["N"] != strconv.Itoa(values) {
			return errors.Join(err, fmt.Errorf("the count is %v instead of %d", got, values))
		}
		if values == rows {
			r.report("distinct-memory", peak)
		}
	}
	r.report("distinct", max(costs[2], costs[3])/min(costs[0], costs[1]))
	return nil
}

// processBacklogOf calls write while the SQL process is suspended. It returns the CPU time that this process and the
// broker then need until all queries have processed the new records.
func (r *sqlRun) processBacklogOf(ctx context.Context, write func() error) (seconds float64, _ error) {
	// A query may pass on a row about a second after it has read it. The queries have finished when they have had no
	// lag and no progress for longer than that.
	const quietTime, interval = 1500 * time.Millisecond, 250 * time.Millisecond
	pid, pidErr := r.sqlPID(ctx)
	initial, _, err := r.readProgress(ctx)
	if err := errors.Join(pidErr, err); err != nil {
		return 0, err
	}
	err = errors.Join(syscall.Kill(pid, syscall.SIGSTOP), write())
	syncDisks()
	before, cpuErr := cpuSeconds(pid, r.node.pid())
	err = errors.Join(err, cpuErr, syscall.Kill(pid, syscall.SIGCONT))
	for previous, hadLag, changed := initial, true, time.Now(); err == nil; {
		progress, hasLag, readErr := r.readProgress(ctx)
		after, cpuErr := cpuSeconds(pid, r.node.pid())
		if progress != previous || progress == initial || hasLag || hadLag {
			previous, hadLag = progress, hasLag
			changed, seconds = time.Now(), after-before
		}
		if time.Since(changed) >= quietTime {
			return seconds, errors.Join(readErr, cpuErr)
		}
		err = errors.Join(readErr, cpuErr, pause.For(ctx, interval))
	}
	return 0, err
}

// readProgress returns the number of rows that all queries have processed, and reports whether any query may have more
// to read. It fails if a query has failed or has skipped a row.
func (r *sqlRun) readProgress(ctx context.Context) (processed int, hasLag bool, _ error) {
	queries, err := r.sql.Execute(ctx, "SHOW QUERIES;")
	for _, q := range queries {
		count := func(column string) int {
			n, _ := strconv.Atoi(q[column]) // A query that is starting has no counters.
			return n
		}
		if q["State"] == "ERROR" || count("Late")+count("Failed") > 0 {
			return 0, false, fmt.Errorf("a query has failed or has skipped rows: %v", q)
		}
		processed += count("Processed")
		hasLag = hasLag || q["Lag"] != "0"
	}
	return processed, hasLag, err
}
