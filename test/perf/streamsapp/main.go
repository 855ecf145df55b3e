// Command streamsapp is the Go application of the benchmark group "streams" in test/perf. testdata/StreamsApp.java has
// the same topologies for Kafka Streams. The application runs until it receives SIGTERM.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/pprof"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/streams"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "streamsapp:", err)
		os.Exit(1)
	}
}

func run() error {
	var (
		workload = flag.String("workload", "filter", "the topology: filter, count or join")
		id       = flag.String("id", "benchmark", "the application ID; the output goes to the topic ID-output")
		input    = flag.String("input", "input", "the input `topic`; the join also reads the topic \"table\"")
		broker   = flag.String("broker", "localhost:9092", "the `address` of a broker")
		stateDir = flag.String("state-dir", "state", "the state `directory`")
		profile  = flag.String("profile", "", "write the profiles `PREFIX`.cpu and PREFIX.heap; "+
			"SIGUSR1 discards the CPU samples so far")
	)
	flag.Parse()
	t, err := newTopology(*workload, *id, *input)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	if *profile != "" {
		group.Go(func() error { return writeProfiles(ctx, *profile) })
	}
	group.Go(func() error {
		return t.Run(ctx, streams.Config{
			Brokers: []string{*broker}, StateDir: *stateDir,
			CommitInterval: 100 * time.Millisecond, Threads: 1,
		})
	})
	return group.Wait()
}

// half is half the size of a value, in bytes.
const half = 50

func newTopology(workload, id, input string) (*streams.Topology, error) {
	t := streams.New(id)
	records, output := streams.From[string, string](t, input), id+"-output"
	switch workload {
	case "filter":
		kept := records.Filter(func(_, value string) bool { return value[0] < 'n' })
		streams.Map(kept, func(_, value string) string { return value[half:] + value[:half] }).To(output)
	case "count":
		records.GroupByKey().Count("counts").To(output)
	case "join":
		table := streams.TableFrom[string, string](t, "table")
		streams.JoinTable(records, table, func(left, right string) string {
			return left[:half] + right[:half]
		}).To(output)
	default:
		return nil, fmt.Errorf("unknown workload %q: use filter, count or join", workload)
	}
	return t, nil
}

// writeProfiles profiles the CPU from the last SIGUSR1, or else from the start, until ctx ends. It then writes a heap
// profile.
func writeProfiles(ctx context.Context, prefix string) error {
	restart := make(chan os.Signal, 1)
	signal.Notify(restart, syscall.SIGUSR1)
	for ctx.Err() == nil {
		file, err := os.Create(prefix + ".cpu")
		if err != nil {
			return err
		}
		if err = pprof.StartCPUProfile(file); err == nil {
			select {
			case <-restart:
			case <-ctx.Done():
			}
			pprof.StopCPUProfile()
		}
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	file, err := os.Create(prefix + ".heap")
	if err != nil {
		return err
	}
	return errors.Join(pprof.WriteHeapProfile(file), file.Close())
}
