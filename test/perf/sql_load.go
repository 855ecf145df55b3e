package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"moldau.dev/moldau/internal/client/loadgen"
)

// measureThroughput lets a query and an application of package streams process the same backlog.
func (r *sqlRun) measureThroughput(ctx context.Context) error {
	keys := scaled(r.streamsRun, 100_000)
	b := &streamsBacklog{workload: "totals", warmup: 5 * keys, records: 25 * keys, want: &outputDigest{}}
	totals := make([]struct{ n, sum int }, keys)
	for i := range b.records {
		if t, amount := &totals[i%keys], i%1000; amount >= minSQLAmount {
			t.n, t.sum = t.n+1, t.sum+amount
			b.want.add(streamsKey(i%keys), fmt.Appendf(nil, `{"N":%d,"TOTAL":%d}`, t.n, t.sum))
		}
	}
	if err := errors.Join(r.buildGoApp(ctx), r.createInput(ctx, b.records, keys)); err != nil {
		return err
	}
	var sqlRate, streamsRate float64
	for _, isSQL := range roundOrder(r.round, []bool{true, false}) {
		var err error
		if isSQL {
			sqlRate, err = r.measureQueryRate(ctx, b)
		} else {
			streamsRate, err = r.processBacklog(ctx, b, appConfig{kind: moldau})
		}
		if err != nil {
			return err
		}
	}
	r.report("rate", sqlRate)
	r.report("throughput", sqlRate/streamsRate)
	return nil
}

// measureQueryRate verifies the output of a new query, and returns its records per second after the warm-up.
func (r *sqlRun) measureQueryRate(ctx context.Context, b *streamsBacklog) (float64, error) {
	if err := prepareMachine(); err != nil {
		return 0, err
	}
	first, last, err := r.runQuery(ctx, b)
	if err != nil {
		return 0, err
	}
	got, err := r.readOutput(ctx, "totals0", b.want.empty())
	if err != nil {
		return 0, err
	}
	return float64(last.records-first.records) / last.at.Sub(first.at).Seconds(), got.check(b.want)
}

// runQuery creates the node's only query, and waits until it has processed the backlog. It returns the last commit of
// the warm-up and the final commit.
func (r *sqlRun) runQuery(ctx context.Context, b *streamsBacklog) (first, last commitSample, err error) {
	if err := r.createQuery(ctx, 0); err != nil {
		return first, last, err
	}
	if err := r.awaitRunning(ctx, 1); err != nil {
		return first, last, err
	}
	groups, err := r.node.admin.ListGroups(ctx, "Stable")
	if err != nil || len(groups) != 1 {
		return first, last, errors.Join(err, fmt.Errorf("expected one stable group, but found %v", groups.Groups()))
	}
	node := *r.node.broker
	node.kind = groupSQL // The node must not get the signal that restarts the profile of a Go application.
	query := &streamsApp{broker: &node, run: r.streamsRun, id: groups.Groups()[0], input: backlogInput}
	return query.observe(ctx, b)
}

// measureInterference compares the latency of a steady producer before and while 50 queries work through a backlog.
func (r *sqlRun) measureInterference(ctx context.Context) error {
	const queries, records = 50, 1_500_000
	if err := r.createInput(ctx, records, 10_000); err != nil {
		return err
	}
	cluster, err := r.node.openCluster(ctx)
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := prepareMachine(); err != nil {
		return err
	}
	window := loadgen.Window{Warmup: 3 * time.Second, Duration: scaled(r.streamsRun, 15*time.Second)}
	before, err := produceSteadily(ctx, cluster, window)
	for n := 0; n < queries && err == nil; n++ {
		err = r.createQuery(ctx, n)
	}
	if err != nil {
		return err
	}
	if err := r.awaitRunning(ctx, queries); err != nil {
		return err
	}
	began := time.Now()
	lagBefore, beforeErr := r.busyLag(ctx)
	during, err := produceSteadily(ctx, cluster, window)
	lagAfter, afterErr := r.busyLag(ctx)
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return err
	}
	r.report("produce-p99", during.Latency.P99/before.Latency.P99)
	r.report("produce-p99-before", before.Latency.P99)
	r.report("produce-p99-during", during.Latency.P99)
	r.report("produce-query-rate", float64(lagBefore-lagAfter)/time.Since(began).Seconds())
	return nil
}

// busyLag returns the total lag of the queries. It fails unless all of them are running and have a backlog.
func (r *sqlRun) busyLag(ctx context.Context) (total int, _ error) {
	rows, err := r.sql.Execute(ctx, "SHOW QUERIES;")
	for _, row := range rows {
		lag, _ := strconv.Atoi(row["Lag"])
		total += lag
		if lag == 0 || row["State"] != "RUNNING" {
			return 0, fmt.Errorf("a query is not busy: %v", row)
		}
	}
	return total, err
}
