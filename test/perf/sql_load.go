package main

import (
	"context"
	"errors"
	"fmt"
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
