package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

const (
	// replicasPerBroker is the same at each size of the group scale-growth.
	replicasPerBroker = 10_000
	// scaleSettle is how long a large cluster is left alone before its idle CPU time is measured.
	scaleSettle = 10 * time.Second
	// diskPerReplica is the disk space in bytes that a large cluster needs for each replica.
	diskPerReplica = 40 << 10
)

// scaleOptions holds the flags of the groups that run large clusters.
type scaleOptions struct {
	brokers []int
	groups  int
	idle    time.Duration
	// clients is set in the child processes of the group scale-clients.
	clients string
}

func (o *scaleOptions) addFlags(flags *flag.FlagSet) {
	o.brokers = []int{3, 10, 30, 100}
	flags.Func("scale-brokers", "comma-separated `sizes` of the clusters of the group scale-growth "+
		"(default 3,10,30,100); 100 brokers need 20 GiB of memory and 40 GB of disk", func(text string) error {
		o.brokers = nil
		for field := range strings.SplitSeq(text, ",") {
			n, err := strconv.Atoi(field)
			if err != nil || n < numRacks {
				return fmt.Errorf("%q is not a number of at least %d", field, numRacks)
			}
			o.brokers = append(o.brokers, n)
		}
		return nil
	})
	flags.DurationVar(&o.idle, "scale-idle", 2*time.Minute, "how long to measure the CPU time of an idle cluster; "+
		"the default includes one of Go's periodic garbage collections, and every idle fetch")
	flags.IntVar(&o.groups, "scale-groups", 10_000,
		"number of groups of five members in the group scale-clients; the table's labels assume the default")
	flags.StringVar(&o.clients, "scale-clients-of", "",
		"run only the members of -scale-groups groups against this `address`; the group scale-clients uses it")
}

// A scaleCost is one of the measurements of a large cluster.
type scaleCost struct{ name, title, unit string }

// scaleCosts lists the measurements of measureLargeCluster in the order of the page.
var scaleCosts = []scaleCost{
	{"form", "Form the cluster", "s"},
	{"create", "Create the partitions", "s"},
	{"idle-cpu", "Idle CPU", "% of a core"},
	{"idle-memory", "Private memory when idle", "MiB"},
	{"metrics", "Scrape the metrics of a broker", "s"},
	{"health", "moldau cluster health", "s"},
	{"doctor", "moldau doctor", "s"},
	{"console", "Load the console's overview", "s"},
	{"rack-write", "Rack killed: 100 partitions are writable", "s"},
	{"rack", "Rack killed and restarted: healthy", "s"},
	{"outage", "All nodes killed and restarted: healthy", "s"},
}

// measureGrowth measures clusters of several sizes once. Each broker has the same number of replicas, so a cost that
// grows faster than the number of brokers grows faster than the work.
func (s *suite) measureGrowth(ctx context.Context) (failed error) {
	for _, brokers := range s.options.scale.brokers {
		partitions := (brokers*replicasPerBroker + 2) / 3
		s.logf("scale-growth: %d brokers", brokers)
		err := s.measureLargeCluster(ctx, brokers, partitions, func(cost string, v float64) {
			s.record(measurement{Metric: growthMetric(brokers, cost), Broker: moldau, Value: v})
		})
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("%d brokers: %w", brokers, err))
		}
	}
	return failed
}

func growthMetric(brokers int, cost string) string { return fmt.Sprintf("growth-%d-%s", brokers, cost) }

// measureLargeCluster takes a cluster through the steps of scaleCosts. After each failure it checks that the cluster
// has exactly the acknowledged records.
func (s *suite) measureLargeCluster(ctx context.Context, brokers, partitions int, report reporter) (err error) {
	if err := s.makeRoom(int64(3 * partitions * diskPerReplica)); err != nil {
		return err
	}
	s.dropCachesFor(groupGrowth)
	c, err := s.installation.newLargeCluster(ctx, brokers)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, killAll(c.nodes())) }()
	s.previousNodes = append(s.previousNodes, c.nodes()...)
	kill := func(nodes []*broker) step { return func(context.Context) error { return killAll(nodes) } }
	// The failure of a tool fails the benchmark, but only after the remaining steps.
	var toolErr error
	defer func() { err = errors.Join(err, toolErr) }()
	tool := func(cost string, run step) step {
		return func(ctx context.Context) error {
			if err := report.timed(cost, run)(ctx); err != nil {
				s.logf("FAILED %v", err)
				toolErr = errors.Join(toolErr, err)
			}
			return nil
		}
	}
	idle, topics := s.options.scale.idle, (partitions+scalePartitions-1)/scalePartitions
	return runSteps(ctx,
		report.timed("form", c.start),
		report.timed("create", c.createTopics(topics), c.awaitLogs(topics), c.awaitHealthy),
		c.write,
		c.measureIdle(idle, report),
		c.measureMemory(report),
		tool("metrics", c.get("/metrics")),
		tool("health", c.command("cluster", "health")),
		tool("doctor", c.doctor()),
		report.timed("rack", kill(c.rack()), report.timed("rack-write", c.write), c.start),
		c.checkRecords,
		report.timed("outage", kill(c.nodes()), c.start), c.write, c.checkRecords,
		// The console comes last, because it enlarges the heap of its broker, which then recovers more slowly.
		tool("console", c.get("/api/v1/overview")),
	)
}

// makeRoom deletes the earlier large clusters if fewer than the given bytes of disk are free. Deleting takes minutes,
// so it otherwise waits until the results have been saved.
func (s *suite) makeRoom(needed int64) error {
	if freeDisk(s.installation.dir) < needed {
		if err := remove(s.previousNodes); err != nil {
			return err
		}
		s.previousNodes = nil
	}
	if free := freeDisk(s.installation.dir); free < needed {
		return fmt.Errorf("the cluster needs %d GB of disk, but only %d GB are free: change -dir or -scale-brokers",
			needed/1e9, free/1e9)
	}
	return nil
}

// A step is one action of a benchmark with a large cluster.
type step = func(context.Context) error

// A reporter records the value of a scaleCost.
type reporter func(cost string, value float64)

// timed returns a step that runs the given steps and reports their duration in seconds.
func (report reporter) timed(cost string, steps ...step) step {
	return func(ctx context.Context) error {
		began := time.Now()
		if err := runSteps(ctx, steps...); err != nil {
			return fmt.Errorf("%s: %w", cost, err)
		}
		report(cost, time.Since(began).Seconds())
		return nil
	}
}

// runSteps runs the steps in order until one fails or exceeds scaleTimeout.
func runSteps(ctx context.Context, steps ...step) error {
	for _, run := range steps {
		ctx, cancel := context.WithTimeout(ctx, scaleTimeout)
		err := run(ctx)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// measureIdle returns a step that reports the CPU usage of all nodes during the given time. It first waits until they
// use less than one core, because the nodes write a snapshot of the metadata after the creation of many partitions.
func (c *largeCluster) measureIdle(duration time.Duration, report reporter) step {
	return func(ctx context.Context) (err error) {
		for cores := 1.0; cores >= 1 && err == nil; {
			cores, err = c.coresDuring(ctx, scaleSettle)
		}
		if err != nil {
			return err
		}
		cores, err := c.coresDuring(ctx, duration)
		if err == nil {
			report("idle-cpu", 100*cores)
		}
		return err
	}
}

// coresDuring waits for a duration, and returns the number of cores that all nodes have used meanwhile.
func (c *largeCluster) coresDuring(ctx context.Context, duration time.Duration) (float64, error) {
	before, err := c.usage()
	began := time.Now()
	if err = errors.Join(err, pause.For(ctx, duration)); err != nil {
		return 0, err
	}
	after, err := c.usage()
	return (after.CPUSeconds - before.CPUSeconds) / time.Since(began).Seconds(), err
}

// measureMemory returns a step that reports the private memory of all nodes.
func (c *largeCluster) measureMemory(report reporter) step {
	return func(context.Context) error {
		used, err := c.usage()
		if err == nil {
			report("idle-memory", used.Private)
		}
		return err
	}
}
