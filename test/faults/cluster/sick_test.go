//go:build e2e

package cluster

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/apachekafka"
)

var sickReport = flag.String("sick-report", "",
	"`file` to write the comparison of sick nodes to, which runs Apache Kafka too; empty for no report")

const (
	// sickNodeBound is the longest time for which a sick node may block the writes of a new client.
	sickNodeBound = 15 * time.Second
	// outageTimeout is the time after which a measurement ends without a result.
	outageTimeout = time.Minute
	// A slowdown's latency is measured for latencyWindow, before the fault and after slowdownSettling.
	latencyWindow    = 10 * time.Second
	slowdownSettling = 20 * time.Second
	probeTopic       = "probe"
)

// outage holds the measurements of one injection of a sickness.
type outage struct {
	// blocked holds the time until a new client could write to every partition, followed by that for each of the
	// libraries. A time is at most outageTimeout.
	blocked []time.Duration
	// before and during are the 99th percentiles of the produce latency. Only a slowdown has them.
	before, during time.Duration
}

// This test leaves the timeouts of the nodes and the producers at their defaults.
func TestSickNodeDoesNotStopTheCluster(t *testing.T) {
	if *security != "" {
		return // The security settings do not cover the replication listener.
	}
	prepareNamespaces(t)
	var own, rival map[string][]outage
	t.Run("Moldau", func(t *testing.T) { own = injectSicknesses(t, len(topologies)+1, nil, *rounds) })
	if *sickReport == "" {
		return
	}
	kafka := must.Get(apachekafka.Find())(t)
	t.Run("Apache Kafka", func(t *testing.T) { rival = injectSicknesses(t, len(topologies)+2, kafka, 1) })
	if !t.Failed() {
		must.OK(t, os.WriteFile(*sickReport, []byte(renderSickReport(own, rival, kafka.Version())), 0o644))
	}
}

// injectSicknesses returns the outages by the name of the sickness. If kafka is not nil, it runs that broker.
func injectSicknesses(t *testing.T, network int, kafka *apachekafka.Install, rounds int) map[string][]outage {
	c := startCluster(t, network, topology{nodes: 3, voters: 3}, options{isProduction: true, kafka: kafka})
	c.createTopic(probeTopic, nil)
	c.load = startLoad(c)
	c.awaitRecoveryAndVerify()
	outages := map[string][]outage{}
	for range rounds {
		for _, s := range sicknesses {
			isLeftOut := s.onlyMoldau && kafka != nil
			if isLeftOut || !regexp.MustCompile(*only).MatchString(s.name) {
				continue
			}
			c.load.resume()
			c.load.awaitProgress()
			c.awaitLastingHealth()
			o := c.measureOutage(s)
			c.logf("== %s: %+v", s.name, o)
			if kafka == nil && !s.isSlowdown && o.blocked[0] > sickNodeBound {
				t.Errorf("a new client could not write for more than %v", sickNodeBound)
			}
			outages[s.name] = append(outages[s.name], o)
			c.load.awaitProgress()
			c.awaitRecoveryAndVerify()
		}
	}
	c.load.readAgain()
	return outages
}

// awaitLastingHealth waits until all replicas have been in sync for longer than a symptom takes to appear. The last
// fault can cause another demotion after it has ended, because TCP waits before it retransmits.
func (c *cluster) awaitLastingHealth() {
	c.eventually("lasting health", func(context.Context) error {
		c.awaitInSync()
		time.Sleep(4 * time.Second)
		return c.checkInSync(c.t.Context(), c.nodes[0], assignment{})
	})
}

func (c *cluster) measureOutage(s sickness) (o outage) {
	victim := c.activeController()
	if !s.ofController {
		victim = c.others(victim)[0]
	}
	c.logf("%s: %v", s.name, victim)
	if s.isSlowdown {
		producer := c.newProducer(c.nodes...)
		defer producer.Close()
		c.measureP99(producer, time.Second) // The first records wait for connections and for a producer ID.
		o.before = c.measureP99(producer, latencyWindow)
		defer s.inject(c, victim)()
		c.measureP99(producer, slowdownSettling)
		o.during = c.measureP99(producer, latencyWindow)
		return o
	}
	healthy := c.others(victim)
	defer s.inject(c, victim)()
	began := time.Now()
	ctx, cancel := context.WithTimeout(c.t.Context(), outageTimeout)
	defer cancel()
	o.blocked = make([]time.Duration, 1+len(c.load.trackers))
	var measuring sync.WaitGroup
	for i, w := range c.load.trackers {
		mark := w.nextRecords()
		measuring.Go(func() {
			for w.ackedUpTo(mark) != nil && ctx.Err() == nil {
				time.Sleep(50 * time.Millisecond)
			}
			o.blocked[1+i] = min(time.Since(began), outageTimeout)
		})
	}
	c.awaitNewClient(ctx, healthy)
	o.blocked[0] = min(time.Since(began), outageTimeout)
	measuring.Wait()
	return o
}

// newProducer returns a client with franz-go's default settings, which include acks=all.
func (c *cluster) newProducer(seeds ...*node) *kgo.Client {
	return must.Get(kgo.NewClient(kgo.SeedBrokers(addressesOf(seeds)...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)))(c.t)
}

// awaitNewClient starts new clients until one of them has written to every partition, or until ctx is done.
func (c *cluster) awaitNewClient(ctx context.Context, seeds []*node) {
	ctx, succeed := context.WithCancel(ctx)
	defer succeed()
	for ctx.Err() == nil {
		producer := c.newProducer(seeds...)
		time.AfterFunc(2*time.Second, producer.Close)
		go func() {
			var records []*kgo.Record
			for p := range int32(partitionsPerTopic) {
				records = append(records, &kgo.Record{Topic: probeTopic, Partition: p})
			}
			if producer.ProduceSync(ctx, records...).FirstErr() == nil {
				succeed()
			}
		}()
		_ = pause.For(ctx, 250*time.Millisecond)
	}
}

// measureP99 sends 200 records per second for a duration. A record that is not acknowledged soon after that counts with
// the time for which it has waited.
func (c *cluster) measureP99(producer *kgo.Client, d time.Duration) time.Duration {
	const interval = 5 * time.Millisecond
	var mu sync.Mutex
	sent, acked := make([]time.Time, d/interval), make([]time.Time, d/interval)
	began := time.Now()
	for i := range sent {
		time.Sleep(time.Until(began.Add(time.Duration(i) * interval)))
		sent[i] = time.Now()
		record := &kgo.Record{Topic: probeTopic, Partition: int32(i % partitionsPerTopic), Value: make([]byte, 100)}
		producer.TryProduce(c.t.Context(), record, func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				acked[i] = time.Now()
			}
		})
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	_ = producer.Flush(ctx)
	mu.Lock()
	defer mu.Unlock()
	var latencies []time.Duration
	for i := range sent {
		if acked[i].IsZero() {
			latencies = append(latencies, time.Since(sent[i]))
		} else {
			latencies = append(latencies, acked[i].Sub(sent[i]))
		}
	}
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100]
}

const sickIntroduction = `# Sick brokers

Written by ` + "`make sick ROUNDS=%d`" + ` on %s, %s/%s, %d CPUs, with Apache Kafka %s.

Three combined nodes each have a network namespace, two ext4 file systems and a separate listener for replication.
Partitions have three replicas, of which two must be in sync. The timeouts of the nodes and the producers have their
defaults. One node gets a fault that leaves its process running. The load and the checks after each fault are those of
the [cluster faults](cluster.md): no acknowledged record was lost, duplicated or reordered.

Moldau's values are the worst of %d injections, and Apache Kafka's are from one. Three JVMs and the clients saturate a
small machine, so compare each broker's latency only with its own.

`

// renderSickReport returns the comparison as Markdown.
func renderSickReport(own, rival map[string][]outage, kafkaVersion string) string {
	var b strings.Builder
	fmt.Fprintf(&b, sickIntroduction, *rounds, time.Now().UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH,
		runtime.NumCPU(), kafkaVersion, *rounds)
	brokers := []struct {
		name    string
		outages map[string][]outage
	}{{"Moldau", own}, {"Apache Kafka", rival}}
	table := func(title string, columns []string, isSlowdown bool, cells func([]outage) []string) {
		fmt.Fprintf(&b, "## %s\n\n| Fault of one node | Broker | %s |\n|---|---|%s\n",
			title, strings.Join(columns, " | "), strings.Repeat("---|", len(columns)))
		for _, s := range sicknesses {
			for _, broker := range brokers {
				if outages := broker.outages[s.name]; s.isSlowdown == isSlowdown && len(outages) > 0 {
					fmt.Fprintf(&b, "| %s | %s | %s |\n", s.name, broker.name, strings.Join(cells(outages), " | "))
				}
			}
		}
	}
	clients := []string{"New client"}
	for _, l := range libraries {
		clients = append(clients, "Running "+l.name)
	}
	table("Time until every partition accepts `acks=all`", clients, false, func(outages []outage) (cells []string) {
		for i := range clients {
			var worst time.Duration
			for _, o := range outages {
				worst = max(worst, o.blocked[i])
			}
			if worst == outageTimeout {
				cells = append(cells, fmt.Sprintf("over %.0f s", worst.Seconds()))
			} else {
				cells = append(cells, fmt.Sprintf("%.1f s", worst.Seconds()))
			}
		}
		return cells
	})
	b.WriteString("\n")
	table("Produce p99 of a running franz-go client", []string{"Before", "After 20 s"}, true,
		func(outages []outage) []string {
			worst := slices.MaxFunc(outages, func(a, b outage) int { return int(a.during - b.during) })
			return []string{
				fmt.Sprintf("%.1f ms", worst.before.Seconds()*1000),
				fmt.Sprintf("%.1f ms", worst.during.Seconds()*1000),
			}
		})
	return b.String()
}
