//go:build e2e

package overload

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/moldau"
)

var only = flag.String("phase", "", "run only the phases whose names match this `regexp`")

const (
	// phaseTime is the shortest duration of a phase.
	phaseTime = 30 * time.Second
	producers = 4
	// pacedRate is in bytes per second, for all producers together.
	pacedRate = 20 << 20
)

// stress is a cluster of four brokers, whose clients send as much as it accepts.
type stress struct {
	t        *testing.T
	counters *counters
	cluster  *moldau.Cluster
	// extra is the broker without the controller role.
	extra *moldau.Node
}

// phase is a load, and an operation that runs beside it.
type phase struct {
	name string
	// The producers write records of recordSize bytes to the first hotPartitions partitions.
	hotPartitions, recordSize int
	// readers is the number of consumers that read the first partition again and again.
	readers int
	// operate is optional. The producers then send only pacedRate, because replicas could not catch up otherwise.
	operate func(*stress)
}

var phases = []phase{
	{name: "overload with large records", hotPartitions: partitions, recordSize: 64 << 10},
	{name: "overload with small records", hotPartitions: partitions, recordSize: 100},
	{name: "one hot partition", hotPartitions: 1, recordSize: 64 << 10},
	{name: "consumers of one broker", hotPartitions: partitions, recordSize: 100, readers: 16},
	{name: "rolling restart", hotPartitions: partitions, recordSize: 8 << 10, operate: (*stress).restartAll},
	{name: "drain", hotPartitions: partitions, recordSize: 8 << 10, operate: (*stress).drain},
}

func TestNoHealthyNodeIsDemoted(t *testing.T) {
	if *duration == 0 {
		t.Skip("runs for a long time; run it with make overload")
	}
	s := &stress{t: t, counters: new(counters)}
	s.cluster = startCluster(t, s.counters)
	s.extra = s.cluster.NewBroker(nodes + 1)
	s.extra.Log = logWatcher{t: t, node: s.extra.ID, counters: s.counters}
	s.extra.Start()
	operator := s.connect()
	defer operator.Close()
	must.Get(kadm.NewClient(operator).CreateTopic(t.Context(), partitions, nodes, map[string]*string{
		"min.insync.replicas": new("2"), "segment.bytes": new("134217728"), "retention.bytes": new("134217728"),
		"file.delete.delay.ms": new("1000"),
	}, topic))(t)
	filter := regexp.MustCompile(*only)
	chosen := slices.DeleteFunc(slices.Clone(phases), func(p phase) bool { return !filter.MatchString(p.name) })
	began := time.Now()
	for i := 0; time.Since(began) < *duration; i++ {
		p, cpu := chosen[i%len(chosen)], readCPU(t)
		s.run(p)
		t.Logf("%v: %s, CPU %.1f%%; %v", time.Since(began).Round(time.Second), p.name,
			readCPU(t).utilizationSince(cpu), s.counters)
	}
	if c := s.counters; c.demotions.Load() > 0 || c.bypasses.Load() > 0 || c.acked.Load() == 0 {
		t.Error("want acknowledged records, no demotions and no bypassed links")
	}
}

func (s *stress) connect(opts ...kgo.Opt) *kgo.Client {
	return must.Get(kgo.NewClient(append(opts, kgo.SeedBrokers(s.cluster.Brokers...))...))(s.t)
}

func (s *stress) run(p phase) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	for range producers {
		clients.Go(func() { s.produce(ctx, p) })
	}
	for range p.readers {
		clients.Go(func() { s.reread(ctx) })
	}
	end := time.Now().Add(phaseTime)
	if p.operate != nil {
		p.operate(s)
	}
	_ = pause.For(ctx, time.Until(end))
}

func (s *stress) produce(ctx context.Context, p phase) {
	client := s.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedBytes(32<<20),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	value := make([]byte, p.recordSize)
	_, _ = rand.Read(value) // It never fails.
	count := func(_ *kgo.Record, err error) {
		if err == nil {
			s.counters.acked.Add(1)
		}
	}
	began, interval := time.Now(), time.Duration(producers*p.recordSize)*time.Second/pacedRate
	for i := 0; ctx.Err() == nil; i++ {
		if p.operate != nil {
			time.Sleep(time.Until(began.Add(time.Duration(i) * interval)))
		}
		client.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(i % p.hotPartitions), Value: value}, count)
	}
}

func (s *stress) reread(ctx context.Context) {
	for ctx.Err() == nil {
		first := map[int32]kgo.Offset{0: kgo.NewOffset().AtStart()}
		client := s.connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: first}))
		reading, cancel := context.WithTimeout(ctx, 2*time.Second)
		for reading.Err() == nil {
			client.PollFetches(reading)
		}
		cancel()
		client.Close()
	}
}

func (s *stress) command(args ...string) {
	args = append(args, "-b", s.cluster.Brokers[0])
	out, err := exec.CommandContext(s.t.Context(), *binary, args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

func (s *stress) restartAll() {
	for _, n := range append([]*moldau.Node{s.extra}, s.cluster.Nodes...) {
		s.command("cluster", "may-stop", fmt.Sprint(n.ID), "--wait", "10m")
		must.OK(s.t, n.Stop(s.t.Context()))
		n.Start()
	}
}

// drain decommissions the extra broker, and then moves replicas back to it.
func (s *stress) drain() {
	id := fmt.Sprint(s.extra.ID)
	s.command("cluster", "decommission", id, "--yes")
	s.command("cluster", "decommission", "--cancel", id, "--yes")
	s.command("cluster", "health", "--wait", "10m")
	s.command("partitions", "balance", "--yes")
}
