//go:build e2e

package process

import (
	"cmp"
	"context"
	"flag"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/history"
)

var (
	drainMegabytes = flag.Int("drain.mb", 24, "the megabytes on the broker that TestDecommissionUnderLoad drains")
	drainBaseline  = flag.Duration("drain.baseline", 0,
		"how long TestDecommissionUnderLoad measures the latency before the drain; 0 skips the comparison")
	drainThrottle = flag.String("drain.throttle", "", "moldau.balancer.throttle.bytes.per.second, if not the default")
)

const drainPartitions = 24

// A broker is decommissioned while producers write with acks=all. No record may fail or be lost. With -v,
// -drain.mb=5000 and -drain.baseline=60s, this is the benchmark of the produce latency during a drain. It then needs
// 20 GB in the temporary directory.
func TestDecommissionUnderLoad(t *testing.T) {
	ctx := t.Context()
	c := startCluster(t, "moldau.balancer.mode=off")
	fourth := c.addBroker(4)
	if *drainThrottle != "" {
		c.runCommand("configs", "set", "broker", "default", "moldau.balancer.throttle.bytes.per.second="+*drainThrottle)
	}
	cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	createOnFourthBroker(t, cl, "large")
	createOnFourthBroker(t, cl, "checked")
	fill(t, cl, "large", *drainMegabytes)

	ledger := history.NewLedger()
	latencies := new(latencyProbe)
	producing, stopProducing := context.WithCancel(ctx)
	var producers sync.WaitGroup
	defer producers.Wait()
	defer stopProducing()
	checked := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	producers.Go(func() {
		ledger.Produce(producing, checked, history.SteadyProducer{
			Name:       "producer",
			Topic:      "checked",
			Partitions: drainPartitions,
			Interval:   20 * time.Millisecond,
			Fail:       func(err error) { t.Error(err) },
		})
	})
	producers.Go(func() { latencies.run(producing, t, cl, "large") })
	if err := pause.For(ctx, *drainBaseline); err != nil {
		t.Fatal(err)
	}

	began := time.Now()
	if out := c.runCommand("cluster", "decommission", "4", "--yes"); !strings.Contains(out, "Node 4 has left") {
		t.Errorf("the command printed %q", out)
	}
	ended := time.Now()
	stop(t, fourth)
	stopProducing()
	producers.Wait()
	if err := cmp.Or(cl.Flush(ctx), checked.Flush(ctx), ledger.ReadAll(ctx, c.client())); err != nil {
		t.Error(err)
	}
	during := latencies.between(began, ended)
	t.Logf("drained %d MB in %v: produce p50 %v, p99 %v, maximum %v", *drainMegabytes,
		ended.Sub(began).Round(time.Second), percentile(during, 50), percentile(during, 99), percentile(during, 100))
	if *drainBaseline > 0 {
		before := latencies.between(began.Add(-*drainBaseline), began)
		t.Logf("before the drain: p50 %v, p99 %v; the p99 during the drain is %.2f times as high",
			percentile(before, 50), percentile(before, 99),
			float64(percentile(during, 99))/float64(percentile(before, 99)))
	}
	c.stop(ctx)
}

// runCommand runs a moldau command against the cluster, and returns its output.
func (c *cluster) runCommand(args ...string) string {
	c.t.Helper()
	out, err := exec.CommandContext(c.t.Context(), binary, append(args, "-b", c.Brokers[0])...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

// createOnFourthBroker creates a topic with three replicas. Broker 4 has a replica of each partition, and leads a third
// of them.
func createOnFourthBroker(t *testing.T, cl *kgo.Client, name string) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("2")}},
	}
	for p := range int32(drainPartitions) {
		replicas := slices.Insert([]int32{p/3%3 + 1, (p/3+1)%3 + 1}, int(p%3), 4)
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: replicas})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// fill writes megabytes of records to the topic, in batches of 100 kB, and then flushes the page cache.
func fill(t *testing.T, cl *kgo.Client, topic string, megabytes int) {
	t.Helper()
	value := make([]byte, 1000)
	for written := 0; written < megabytes*1000; {
		var records []*kgo.Record
		for i := range 100 * drainPartitions {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(i / 100), Value: value})
		}
		if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		written += len(records)
	}
	if *drainBaseline > 0 {
		// Otherwise the writeback of these records would slow down the baseline.
		if err := exec.CommandContext(t.Context(), "sync").Run(); err != nil {
			t.Fatal(err)
		}
	}
}

// latencyProbe produces 500 records of 1 kB per second, without waiting for their acknowledgements.
type latencyProbe struct {
	mu      sync.Mutex // mu guards samples.
	samples []latencySample
}

type latencySample struct {
	sent    time.Time
	latency time.Duration
}

func (p *latencyProbe) run(ctx context.Context, t *testing.T, cl *kgo.Client, topic string) {
	value := make([]byte, 1000)
	for n := int32(0); pause.For(ctx, 2*time.Millisecond) == nil; n++ {
		sent := time.Now()
		record := &kgo.Record{Topic: topic, Partition: n % drainPartitions, Value: value}
		cl.Produce(context.WithoutCancel(ctx), record, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.samples = append(p.samples, latencySample{sent, time.Since(sent)})
		})
	}
}

// between returns the sorted latencies of the records that were sent in the given period.
func (p *latencyProbe) between(start, end time.Time) (latencies []time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.samples {
		if s.sent.After(start) && s.sent.Before(end) {
			latencies = append(latencies, s.latency)
		}
	}
	slices.Sort(latencies)
	return latencies
}

func percentile(sorted []time.Duration, percent int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)-1)*percent/100].Round(time.Microsecond)
}
