package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	process "moldau.dev/moldau/test/harness/moldau"
)

// pullWarmup is the number of requests whose latency is ignored.
const pullWarmup = 1000

// measurePullQueries looks up random keys. The node and its SQL process share one CPU, and the client has the other.
func (r *sqlRun) measurePullQueries(ctx context.Context) (err error) {
	if err := r.node.stop(ctx); err != nil {
		return err
	}
	if err := r.node.startAndAwait(ctx, r.options.brokerCore); err != nil {
		return err
	}
	thousands := scaled(r.streamsRun, 100)
	if err := r.createInput(ctx, thousands*1000, thousands*1000); err != nil {
		return err
	}
	if err := r.runQuery(ctx, thousands*1000); err != nil {
		return err
	}
	// With a GOMAXPROCS of 1, the requests would wait for the thread that sleeps until the next one is due.
	unpin, err := pinThisProcess(r.options.loadCore, 4)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unpin()) }()
	// After a stall, the requests wait for one of these connections. Opening hundreds more would prolong the stall.
	r.node.http.Transport = &http.Transport{MaxConnsPerHost: 64, MaxIdleConnsPerHost: 64}
	r.sql = process.NewSQLAt("http://"+r.node.httpAddr, &http.Client{Transport: r.node.http.Transport})
	// With its small heap, the client would collect garbage four times a second, which alone delays 1% of the requests.
	defer debug.SetGCPercent(debug.SetGCPercent(2000))
	syncDisks()
	if err := pause.For(ctx, settleDelay); err != nil {
		return err
	}
	return errors.Join(r.measureLookups(ctx, thousands), r.measureEmptyRequests(ctx))
}

// runQuery creates the node's only query, and waits until it has processed so many records.
func (r *sqlRun) runQuery(ctx context.Context, records int) error {
	err := r.createQuery(ctx, 0)
	if err == nil {
		err = r.awaitRunning(ctx, 1)
	}
	if err != nil {
		return err
	}
	groups, err := r.node.admin.ListGroups(ctx, "Stable")
	if err != nil || len(groups) != 1 {
		return errors.Join(err, fmt.Errorf("expected one stable group, but found %v", groups.Groups()))
	}
	query := &streamsApp{broker: r.node.broker, run: r.streamsRun, id: groups.Groups()[0], input: backlogInput}
	return query.awaitCommits(ctx, func(committed, _ int) (bool, error) { return committed >= records, nil })
}

// numPullRequests returns the number of requests of one run, with its warm-up. One is sent every millisecond.
func (r *sqlRun) numPullRequests() int {
	return pullWarmup + int(scaled(r.streamsRun, percentileTime).Milliseconds())
}

// measureLookups reports the latency and the CPU time of queries for the keys of so many thousand records.
func (r *sqlRun) measureLookups(ctx context.Context, thousands int) error {
	random, amounts := newStreamsRandom(), make([]int, r.numPullRequests())
	statements := make([]string, len(amounts))
	for i := range amounts {
		amounts[i] = minSQLAmount + random.IntN(1000-minSQLAmount)
		key := streamsKey(random.IntN(thousands)*1000 + amounts[i])
		statements[i] = fmt.Sprintf("SELECT * FROM totals0 WHERE id = '%s';", key)
	}
	pid, err := r.sqlPID(ctx)
	if err != nil {
		return err
	}
	before, beforeErr := cpuSeconds(pid, r.node.pid())
	latenciesMs, err := timeEveryMillisecond(ctx, len(statements), func(ctx context.Context, i int) error {
		rows, err := r.sql.Execute(ctx, statements[i])
		if err == nil && (len(rows) != 1 || rows[0]["TOTAL"] != fmt.Sprint(amounts[i])) {
			return fmt.Errorf("%s returns %v, but the total is %d", statements[i], rows, amounts[i])
		}
		return err
	})
	after, afterErr := cpuSeconds(pid, r.node.pid())
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return err
	}
	r.report("pull-p50", median(latenciesMs[pullWarmup:]))
	r.report("pull-p99", percentile99(latenciesMs[pullWarmup:]))
	r.report("pull-cpu-ms", (after-before)*1e3/float64(len(statements)))
	return nil
}

// measureEmptyRequests reports the cost of a request that the node serves without the SQL process. It shows how
// much of a query's latency and CPU time is due to HTTP and to the machine.
func (r *sqlRun) measureEmptyRequests(ctx context.Context) error {
	count, url := r.numPullRequests(), "http://"+r.node.httpAddr+"/sql/status"
	before, beforeErr := cpuSeconds(r.node.pid())
	latenciesMs, err := timeEveryMillisecond(ctx, count, func(ctx context.Context, _ int) error {
		return r.node.call(ctx, http.MethodGet, url, nil, new(any))
	})
	after, afterErr := cpuSeconds(r.node.pid())
	if err = errors.Join(beforeErr, err, afterErr); err == nil {
		r.report("pull-empty-cpu-ms", (after-before)*1e3/float64(count))
		r.report("pull-empty-p50", median(latenciesMs[pullWarmup:]))
		r.report("pull-empty-p99", percentile99(latenciesMs[pullWarmup:]))
	}
	return err
}

// timeEveryMillisecond starts one request per millisecond, without waiting for the earlier ones. It returns the
// milliseconds from the time at which each request was due to its response.
func timeEveryMillisecond(ctx context.Context, count int, request func(context.Context, int) error) ([]float64, error) {
	latenciesMs, began := make([]float64, count), time.Now()
	group, running := errgroup.WithContext(ctx)
	for i := 0; i < count && running.Err() == nil; i++ {
		due := began.Add(time.Duration(i) * time.Millisecond)
		sleepUntil(due)
		group.Go(func() error {
			err := request(running, i)
			latenciesMs[i] = ms(time.Since(due))
			return err
		})
	}
	return latenciesMs, errors.Join(group.Wait(), ctx.Err())
}
