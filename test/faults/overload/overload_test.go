//go:build e2e

package overload

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary   = flag.String("binary", "", "`path` of the moldau binary")
	duration = flag.Duration("duration", 0, "how long to run; the test is skipped if it is 0")
	burners  = flag.Int("burners", 8*runtime.NumCPU(), "number of processes that run a busy loop")
	niceness = flag.Int("nice", 0, "nice value of the busy loops; with 19 they use only otherwise idle CPU time")
)

const (
	nodes           = 3
	topic           = "load"
	partitions      = 12
	produceInterval = 20 * time.Millisecond
	reportInterval  = time.Minute
)

// counters holds the results of a run.
type counters struct {
	fenced, lateResponses, elections, acked, failed atomic.Int64
	symptoms, demotions, bypasses                   atomic.Int64
	// longestLatency is the highest produce latency since the last report, in nanoseconds.
	longestLatency atomic.Int64
}

func (c *counters) String() string {
	return fmt.Sprintf("%d brokers fenced, %d late responses to probes, %d controller elections, "+
		"%d symptoms, %d demotions, %d links bypassed, %d records acknowledged, %d failed",
		c.fenced.Load(), c.lateResponses.Load(), c.elections.Load(),
		c.symptoms.Load(), c.demotions.Load(), c.bypasses.Load(), c.acked.Load(), c.failed.Load())
}

func TestNoLiveBrokerIsFencedWhileTheCPUsAreSaturated(t *testing.T) {
	if *duration == 0 {
		t.Skip("runs for a long time; run it with make overload")
	}
	var c counters
	cluster := startCluster(t, &c)
	ctx, cancel := context.WithTimeout(t.Context(), *duration)
	defer cancel()
	startLoad(ctx, t, cluster.Brokers, &c)
	startBurners(ctx, t)

	began, first := time.Now(), readCPU(t)
	for last := first; pause.For(ctx, reportInterval) == nil; {
		current := readCPU(t)
		load, err := os.ReadFile("/proc/loadavg")
		must.OK(t, err)
		t.Logf("%v: CPU %.1f%%, load average %s, highest latency %v; %v", time.Since(began).Round(time.Second),
			current.utilizationSince(last), strings.Fields(string(load))[0],
			time.Duration(c.longestLatency.Swap(0)).Round(time.Millisecond), &c)
		last = current
	}
	t.Logf("RESULT after %v with %.1f%% of %d CPUs in use: %v", time.Since(began).Round(time.Second),
		readCPU(t).utilizationSince(first), runtime.NumCPU(), &c)
	for i, p := range cluster.Nodes {
		select {
		case <-p.Exited():
			t.Errorf("node %d has exited:\n%s", i+1, p.Output())
		default:
		}
	}
	if c.fenced.Load() > 0 || c.demotions.Load() > 0 || c.failed.Load() > 0 || c.acked.Load() == 0 {
		t.Error("want acknowledged records, no failed records, and no fenced or demoted brokers")
	}
}

// logWatcher counts and prints the relevant log lines of one node. Each Write receives one line.
type logWatcher struct {
	t        *testing.T
	node     int
	counters *counters
}

func (w logWatcher) Write(line []byte) (int, error) {
	for message, counter := range map[string]*atomic.Int64{
		"Fencing broker":                         &w.counters.fenced,
		"A broker has responded to a probe late": &w.counters.lateResponses,
		"Elected leader of the metadata quorum":  &w.counters.elections,
		"This node sees a symptom":               &w.counters.symptoms,
		"Demoting a node":                        &w.counters.demotions,
		"Bypassing a broken link":                &w.counters.bypasses,
	} {
		// The nodes fence each other when the test kills them at its end.
		if text := string(line); strings.Contains(text, message) && w.t.Context().Err() == nil {
			counter.Add(1)
			w.t.Logf("node %d: %s", w.node, text)
		}
	}
	return len(line), nil
}

func startCluster(t *testing.T, c *counters) *moldau.Cluster {
	cluster := moldau.NewCluster(t, nodes, moldau.Options{
		Binary: *binary, Overrides: []string{"log.retention.check.interval.ms=2000"},
	})
	for _, n := range cluster.Nodes {
		n.Log = logWatcher{t: t, node: n.ID, counters: c}
	}
	cluster.Start()
	return cluster
}

// startLoad creates the topic, and writes to it until ctx is done.
func startLoad(ctx context.Context, t *testing.T, seeds []string, c *counters) {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	must.OK(t, err)
	t.Cleanup(client.Close)
	_, err = kadm.NewClient(client).CreateTopic(ctx, partitions, nodes,
		map[string]*string{"min.insync.replicas": new("2")}, topic)
	must.OK(t, err)
	go func() {
		for pause.For(ctx, produceInterval) == nil {
			sent := time.Now()
			client.Produce(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 100)}, func(_ *kgo.Record, err error) {
				if err == nil {
					c.acked.Add(1)
					c.longestLatency.Store(max(c.longestLatency.Load(), int64(time.Since(sent))))
				} else if ctx.Err() == nil {
					c.failed.Add(1)
				}
			})
		}
	}()
}

// startBurners starts busy loops that run until ctx is done or the test process has exited.
func startBurners(ctx context.Context, t *testing.T) {
	for range *burners {
		cmd := exec.CommandContext(ctx, "nice", "-n", strconv.Itoa(*niceness),
			"sh", "-c", "while kill -0 $PPID; do :; done")
		must.OK(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() })
	}
}

// cpuTime is the time that all CPUs have spent since the machine started, in clock ticks.
type cpuTime struct{ idle, total int64 }

func readCPU(t *testing.T) cpuTime {
	stat, err := os.ReadFile("/proc/stat")
	must.OK(t, err)
	var user, nice, system, idle, ioWait, irq, softIRQ, steal int64
	_, err = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d",
		&user, &nice, &system, &idle, &ioWait, &irq, &softIRQ, &steal)
	must.OK(t, err)
	return cpuTime{idle: idle + ioWait, total: user + nice + system + idle + ioWait + irq + softIRQ + steal}
}

// utilizationSince returns the percentage of time in which the CPUs were busy.
func (c cpuTime) utilizationSince(earlier cpuTime) float64 {
	return 100 - 100*float64(c.idle-earlier.idle)/float64(c.total-earlier.total)
}
