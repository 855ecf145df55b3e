// Command budgets prints each of the project's budgets beside its value. Run it with "make budgets".
//
// Usage:
//
//	budgets [build] [ci]
//
// The binary and a running node are measured on every run, which takes two minutes. The other measurements are slow,
// so they run only if an argument names them, and test/budgets/recorded.json keeps their last results. They measure
// a clone of HEAD:
//
//	build   "make build" and "make test" with an empty build cache, compared with the commands of release 0.3.0
//	ci      .ci/run with empty caches of the compiler and the linters, and then again in a second clone
//
// The exit status is 1 if a budget is exceeded or a value is unknown.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
)

const recordedFile = "test/budgets/recorded.json"

// A budget is the upper limit of one measured value.
type budget struct {
	key, name string
	limit     float64
	format    string
}

var budgets = []budget{
	{"start", "Process start to first acknowledged record", 100, "%.0f ms"},
	{"idle-rss", "Idle resident memory of one node", 48, "%.1f MiB"},
	{"size", "Stripped binary", 100, "%.1f MB"},
	{"build", "CPU time of the first make build, relative to 0.3.0", 0.6, "%.3f"},
	{"test", "CPU time of make test after it, relative to 0.3.0", 0.6, "%.3f"},
	{"ci-warm", ".ci/run with warm caches", 35, "%.1f min"},
	{"ci-cold", ".ci/run with cold caches", 55, "%.1f min"},
	{"heavy", "Cloud, Parquet and database imports of the public packages", 0, "%.0f"},
}

// A result is a value, together with the time and the commit of its measurement.
type result struct {
	Value    float64 `json:"value"`
	Measured string  `json:"measured"`
}

// A measurement returns values by the keys of their budgets. It may use the empty directory dir.
type measurement func(ctx context.Context, dir string) (map[string]float64, error)

var slowMeasurements = map[string]measurement{"build": measureBuild, "ci": measureCI}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "budgets:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, slow []string) error {
	for _, name := range slow {
		if slowMeasurements[name] == nil {
			return fmt.Errorf("%q is not a measurement: use build or ci", name)
		}
	}
	results := map[string]result{}
	text, err := os.ReadFile(recordedFile)
	if err == nil {
		err = json.Unmarshal(text, &results)
	}
	if err != nil {
		return fmt.Errorf("read the recorded results: %w", err)
	}
	for _, name := range slow {
		if err := record(ctx, slowMeasurements[name], results); err != nil {
			return err
		}
	}
	for _, m := range []measurement{measureSize, measureDependencies, measureNode} {
		err = errors.Join(err, m.addTo(ctx, results, "now"))
	}
	return errors.Join(err, report(os.Stdout, results))
}

// record adds the values of a slow measurement to the results, and saves them even if a later step of it has failed.
func record(ctx context.Context, m measurement, results map[string]result) error {
	commit, err := command(ctx, ".", "git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return err
	}
	measured := time.Now().Format(time.DateOnly) + " at " + strings.TrimSpace(string(commit))
	failure := m.addTo(ctx, results, measured)
	text, err := json.MarshalIndent(results, "", "  ")
	if err == nil {
		err = os.WriteFile(recordedFile, append(text, '\n'), 0o644)
	}
	return errors.Join(failure, err)
}

func (m measurement) addTo(ctx context.Context, results map[string]result, measured string) error {
	// The tests of the documentation mount their own /tmp, which would hide a clone there.
	dir, err := os.MkdirTemp("/var/tmp", "moldau-budgets-")
	if err != nil {
		return err
	}
	values, err := m(ctx, dir)
	for key, value := range values {
		results[key] = result{value, measured}
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// report prints the table. It returns an error unless every budget is known to hold.
func report(w io.Writer, results map[string]result) error {
	var failure error
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(cells ...string) { _, _ = fmt.Fprintln(table, strings.Join(cells, "\t")) }
	row("BUDGET", "LIMIT", "VALUE", "STATUS", "MEASURED")
	for _, b := range budgets {
		limit := fmt.Sprintf(b.format, b.limit)
		switch r, ok := results[b.key]; {
		case !ok:
			row(b.name, limit, "-", "unknown", "-")
			failure = errors.Join(failure, fmt.Errorf("not measured: %s", b.name))
		case r.Value > b.limit:
			row(b.name, limit, fmt.Sprintf(b.format, r.Value), "exceeded", r.Measured)
			failure = errors.Join(failure, fmt.Errorf("exceeded: %s", b.name))
		default:
			row(b.name, limit, fmt.Sprintf(b.format, r.Value), "ok", r.Measured)
		}
	}
	row("\nTo repeat the slow measurements, run: make budgets MEASURE='build ci'")
	return errors.Join(failure, table.Flush())
}
