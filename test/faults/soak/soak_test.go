//go:build e2e

package soak

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	duration = flag.Duration("duration", 5*time.Second, "duration of the load")
	data     = flag.String("data", "", "data `directory` to use and keep; empty for a temporary directory")
	report   = flag.String("report", "", "`directory` to write soak.md, soak.svg and soak.csv to; empty for no report")
)

// binary is the path of the moldau binary under test.
var binary string

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// soak holds the state of one soak test run.
type soak struct {
	t     *testing.T
	node  *node
	began time.Time

	ledger     *history.Ledger
	commits    *history.Commits
	deliveries *history.Deliveries
	deletions  *deletions

	latencies latencies
	stats     counters

	mu         sync.Mutex // mu guards violations.
	violations []string
}

// counters counts the operations that the soak test has performed, such as produced records and broker restarts.
type counters struct {
	produced, failed, read                      atomic.Int64
	members, assignments, commits               atomic.Int64
	topicsCreated, topicsDeleted                atomic.Int64
	configsChanged, recordsDeleted, adminFailed atomic.Int64
	stops, kills                                atomic.Int64
}

// TestSoakHasNoDataLossOrLeaks runs the load, verifies the data, and checks the resource usage for leaks.
func TestSoakHasNoDataLossOrLeaks(t *testing.T) {
	dir := *data
	if dir == "" {
		dir = t.TempDir()
	}
	s := &soak{
		t:          t,
		began:      time.Now(),
		ledger:     history.NewLedger(topicsWithDeletion()...),
		commits:    history.NewCommits(),
		deliveries: history.NewDeliveries(),
		deletions:  newDeletions(),
	}
	var err error
	if s.node, err = startNode(t, dir); err != nil {
		t.Fatal(err)
	}
	defer s.node.kill()
	s.createTopics()
	samples := s.runLoad()
	s.rereadKeptTopic()
	s.stopNode()
	v := checkLeaks(samples, *duration)
	for _, line := range v.failures() {
		t.Error(line)
	}
	t.Log(v.text())
	if *report != "" {
		if err := s.write(*report, samples, v); err != nil {
			t.Error(err)
		}
	}
}

// reportViolation records incorrect broker behavior and fails the test.
func (s *soak) reportViolation(err error) {
	const maxReported = 50
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = append(s.violations, fmt.Sprintf("after %v: %v", time.Since(s.began).Round(time.Second), err))
	if len(s.violations) <= maxReported {
		s.t.Error(s.violations[len(s.violations)-1])
		fmt.Fprintln(os.Stderr, "VIOLATION", s.violations[len(s.violations)-1])
	}
}

// client returns a new client for the node, whose address does not change across restarts.
func (s *soak) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.node.addr), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.MetadataMinAge(250 * time.Millisecond),
		// Retry if the broker is killed before the first response on a connection. franz-go would otherwise treat that
		// EOF as a configuration error.
		kgo.AlwaysRetryEOF(),
	}, opts...)...)
	if err != nil {
		panic(err) // NewClient fails only for invalid options.
	}
	return cl
}

func (s *soak) createTopics() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	adm := kadm.NewClient(s.client())
	defer adm.Close()
	for _, topic := range topics {
		if _, err := adm.CreateTopic(ctx, topic.partitions, 1, topic.configs, topic.name); err != nil {
			s.t.Fatal(err)
		}
	}
}

// runLoad runs all workloads for the configured duration, waits for their outstanding requests, and returns the
// samples.
func (s *soak) runLoad() []sample {
	ctx, cancel := context.WithTimeout(context.Background(), *duration)
	defer cancel()
	var load, watch sync.WaitGroup
	for _, topic := range topics {
		for i, codec := range topic.codecs {
			load.Go(func() { s.runProducers(ctx, topic, i, codec) })
		}
	}
	for _, g := range groups {
		load.Go(func() { s.runGroup(ctx, g) })
	}
	for _, loop := range []func(context.Context){
		s.probe, s.churnTopics, s.changeConfigs, s.deleteRecords, s.watchGroups, s.watchLogs, s.runRestarts,
	} {
		load.Go(func() { loop(ctx) })
	}
	watching, stop := context.WithCancel(context.Background())
	defer stop()
	watch.Go(func() { s.verify(watching) })
	var samples []sample
	watch.Go(func() { samples = s.sample(watching) })
	load.Wait()
	s.awaitVerified()
	stop()
	watch.Wait()
	return samples
}

// sleepWithJitter sleeps for a random time between d/2 and 3d/2, and reports whether ctx is still active. The jitter
// varies how the workloads interleave.
func sleepWithJitter(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d/2 + rand.N(d)):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// awaitVerified waits until the verifying consumer has read all acknowledged records.
func (s *soak) awaitVerified() {
	deadline := time.Now().Add(time.Minute)
	for s.deletions.describeUnverified(s.ledger.AckedEndOffsets()) != "" {
		if time.Now().After(deadline) {
			s.reportViolation(errors.New("some acknowledged records cannot be read: " +
				s.deletions.describeUnverified(s.ledger.AckedEndOffsets())))
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// rereadKeptTopic consumes the topic with unlimited retention again from offset 0 and verifies its records.
func (s *soak) rereadKeptTopic() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	reader := s.ledger.Reader()
	offsets := map[int32]kgo.Offset{}
	ends := map[int32]int64{}
	for p, end := range s.ledger.AckedEndOffsets() {
		if p.Topic == keptTopic {
			offsets[p.Partition], ends[p.Partition] = kgo.NewOffset().At(0), end
		}
	}
	cl := s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{keptTopic: offsets}))
	defer cl.Close()
	for len(ends) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			s.reportViolation(fmt.Errorf("the audit did not finish: %w", err))
			return
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if err := reader.Read(r); err != nil {
				s.reportViolation(fmt.Errorf("audit: %w", err))
			}
			if end, ok := ends[r.Partition]; ok && r.Offset+1 >= end {
				delete(ends, r.Partition)
			}
		})
	}
	for partition := range offsets {
		if err := reader.CheckEnd(history.Partition{Topic: keptTopic, Partition: partition}); err != nil {
			s.reportViolation(err)
		}
	}
}

// stopNode shuts the node down and checks that it exits cleanly.
func (s *soak) stopNode() {
	if err := s.node.restart(true, false); err != nil {
		s.reportViolation(err)
	}
}
