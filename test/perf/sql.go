package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	process "moldau.dev/moldau/test/harness/moldau"
)

// sqlOptions holds the flags of the group "sql". The flag -streams-scale also applies to it.
type sqlOptions struct {
	selected []string
	nice     string
}

func (o *sqlOptions) addFlags(flags *flag.FlagSet) {
	addSelectionFlag(flags, groupSQL, &o.selected, slices.Sorted(maps.Keys(sqlBenchmarks())))
	flags.StringVar(&o.nice, "sql-nice", "", "`value` of moldau.sql.nice; use 0 for a trial on a busy machine")
}

func sqlBenchmarks() map[string]func(*sqlRun, context.Context) error {
	return map[string]func(*sqlRun, context.Context) error{
		"idle":     (*sqlRun).measureIdleQueries,
		"pull":     (*sqlRun).measurePullQueries,
		"distinct": (*sqlRun).measureDistinct,
	}
}

// sqlRun is one round of one benchmark of the group "sql", on a new unpinned node.
type sqlRun struct {
	*streamsRun
	sql *process.SQL
}

// measureSQL runs the group "sql". If one benchmark fails, the others still run.
func (s *suite) measureSQL(ctx context.Context) (failed error) {
	o, properties := s.options.sql, map[string]string{}
	if o.nice != "" {
		properties["moldau.sql.nice"] = o.nice
	}
	if scale := s.options.streams.scale; scale != 1 || o.nice != "" {
		s.results.Notes = append(s.results.Notes,
			fmt.Sprintf("%s: a trial with scale %g and the properties %v.", groupSQL, scale, properties))
	}
	for round := 0; round < s.options.rounds && failed == nil; round++ {
		for _, name := range o.selected {
			s.logf("sql, round %d of %d: %s", round+1, s.options.rounds, name)
			err := s.withTableNode(ctx, properties, func(n *tableNode) error {
				ctx, cancel := context.WithTimeout(ctx, 2*awaitTimeout)
				defer cancel()
				return sqlBenchmarks()[name](&sqlRun{&streamsRun{s, n, name, round}, process.NewSQL(n.httpAddr)}, ctx)
			})
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			}
		}
	}
	return failed
}

func (r *sqlRun) report(metric string, value float64) {
	r.record(measurement{Metric: "sql-" + metric, Broker: moldau, Round: r.round, Value: value})
}

// sqlValue returns a JSON value of about 100 bytes.
func sqlValue(amount int) []byte {
	return fmt.Appendf(nil, `{"amount":%d,"region":"north","note":"%s"}`, amount, streamsValue(amount)[:60])
}

// createInput writes records whose keys take turns, and declares the stream "orders" for them. The amount of record i
// is i modulo 1,000.
func (r *sqlRun) createInput(ctx context.Context, records, keys int) error {
	err := r.fillTopic(ctx, backlogInput, nil, records, func(i int) (int, []byte) {
		return i % keys, sqlValue(i % 1000)
	})
	if err == nil {
		_, err = r.sql.Execute(ctx, "CREATE STREAM orders (id STRING KEY, amount BIGINT, region STRING, note STRING) "+
			"WITH (KAFKA_TOPIC='"+backlogInput+"', VALUE_FORMAT='JSON');")
	}
	return err
}

// minSQLAmount is the condition of the benchmarks' query.
const minSQLAmount = 100

// createQuery creates the table and the topic totalsN.
func (r *sqlRun) createQuery(ctx context.Context, n int) error {
	_, err := r.sql.Execute(ctx, fmt.Sprintf("CREATE TABLE totals%d WITH (KAFKA_TOPIC='totals%[1]d') AS "+
		"SELECT id, COUNT(*) AS n, SUM(amount) AS total FROM orders WHERE amount >= %d GROUP BY id;", n, minSQLAmount))
	return err
}

// awaitRunning polls until so many queries are running. It polls less often if the list is long.
func (r *sqlRun) awaitRunning(ctx context.Context, queries int) error {
	for {
		err := r.sql.CheckRunning(ctx, queries)
		if err == nil {
			return nil
		}
		if pause.For(ctx, time.Duration(5+queries/10)*time.Millisecond) != nil {
			return fmt.Errorf("%w\n%s", err, r.node.logTail())
		}
	}
}

// sqlPID returns the ID of the node's SQL process.
func (r *sqlRun) sqlPID(ctx context.Context) (int, error) {
	children, err := process.Children(ctx, r.node.pid())
	for pid := range children {
		return pid, nil
	}
	return 0, errors.Join(err, errors.New("the node has no SQL process"))
}

// measureIdleQueries creates 200 queries one after another, and measures the memory once they are idle.
func (r *sqlRun) measureIdleQueries(ctx context.Context) error {
	if err := r.createInput(ctx, 200, 100); err != nil {
		return err
	}
	for n := range scaled(r.streamsRun, 200) {
		if err := r.createQuery(ctx, n); err != nil {
			return err
		}
		if err := r.awaitRunning(ctx, n+1); err != nil {
			return err
		}
	}
	pid, err := r.sqlPID(ctx)
	if err = errors.Join(err, pause.For(ctx, scaled(r.streamsRun, 20*time.Second))); err != nil {
		return err
	}
	peak, err := peakMiBDuring(ctx, []int{pid}, func() error { return pause.For(ctx, r.options.duration) })
	if err == nil {
		r.report("memory", peak)
	}
	return err
}
