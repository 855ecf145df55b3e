//go:build synctests

package worker

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/moldautest"
)

// Seed 6 cuts off a worker before it has written its first status.
var seeds = flag.Uint64("seeds", 7, "number of seeds to simulate")

const (
	// inputs is the number of counters that the source reads, and eventPartitions that of the partitions of its topic.
	inputs, eventPartitions = 5, 4
	// countInterval is the time in which each counter advances by one.
	countInterval = 400 * time.Millisecond
	// steps is the number of faults in one simulation.
	steps = 25
)

// TestRandomFaults runs an exactly-once source and a buffered sink on three workers and three brokers, in virtual time.
// The topic must get each value once and in order, and the sink must commit no record before it has stored it. The
// bubble fails the test if a goroutine leaks. A seed fixes the faults, but not the order in which goroutines run.
func TestRandomFaults(t *testing.T) {
	for seed := range *seeds {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newSimulation(t, seed)
				for range steps {
					s.disturb()
					s.sleep(5 * time.Second)
				}
				s.check()
			})
		})
	}
}

type simulation struct {
	*cluster
	*rand.Rand
	brokers *moldautest.Cluster
	workers []*node
	// The counters run from begin to end.
	begin time.Time

	// mu guards the fields below.
	mu  sync.Mutex
	end time.Time
	// stored holds the records that the sink has made durable, and committed the highest offsets that it has sent.
	stored    map[connect.Position]bool
	committed map[int32]int64
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{
		Rand: rand.New(rand.NewPCG(seed, 0)), begin: time.Now(), end: time.Now().Add(24 * time.Hour),
		stored: map[connect.Position]bool{}, committed: map[int32]int64{},
		brokers: moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(),
			moldautest.WithLogger(slog.New(slog.DiscardHandler)), moldautest.WithTopic("events", eventPartitions),
			moldautest.WithConfig("transaction.state.log.num.partitions=2")),
	}
	s.cluster = &cluster{
		Broker: s.brokers.Broker(1), t: t,
		settings: []string{
			"exactly.once.source.support=enabled", "offset.storage.partitions=2", "config.storage.replication.factor=3",
			"offset.storage.replication.factor=3", "status.storage.replication.factor=3",
			"key.converter=String", "value.converter=String", "header.converter=SimpleHeader",
		},
		plugins: append(converters.Plugins(), catalog.Catalog{
			{Class: "Counter", NewSource: func(*connect.Config) (connect.Source, error) { return &counter{s: s}, nil }},
			{Class: "Archive", NewSink: func(*connect.Config) (connect.Sink, error) { return &archive{s: s}, nil }},
		}...),
	}
	for _, b := range s.brokers.Brokers() {
		b.Inject(moldautest.Fault{Match: s.noteCommit}, "OffsetCommit")
		s.workers = append(s.workers, s.start(fmt.Sprint("w", b.ID())))
	}
	s.configure("source")
	s.configure("sink")
	return s
}

// sleep waits for a random time below limit.
func (s *simulation) sleep(limit time.Duration) { time.Sleep(time.Duration(s.Int64N(int64(limit)))) }

func pick[T any](s *simulation, choices ...T) T { return choices[s.IntN(len(choices))] }

// request repeats a request on random workers until it succeeds.
func (s *simulation) request(do func(context.Context, *node) error) {
	s.eventually("a request succeeds", func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		err := do(ctx, pick(s, s.workers...))
		if err != nil {
			s.t.Log("A request has failed:", err)
		}
		return err == nil
	})
}

// configure stores the connector with a random number of tasks.
func (s *simulation) configure(name string) {
	config := api.Config{"connector.class": "Counter"}
	if name == "sink" {
		config = api.Config{"connector.class": "Archive", "topics": "events"}
	}
	config["tasks.max"] = strconv.Itoa(1 + s.IntN(4))
	s.request(func(ctx context.Context, n *node) error {
		_, err := n.Put(ctx, name, config, alice)
		return err
	})
}

func (s *simulation) disturb() {
	name, i, broker := pick(s, "source", "sink"), s.IntN(len(s.workers)), pick(s, s.brokers.Brokers()...)
	worker, outage := s.workers[i], pick(s, time.Second, 10*time.Second, 90*time.Second)
	faults := []struct {
		name  string
		apply func()
	}{
		{"change the tasks", func() { s.configure(name) }},
		{"delete and create", func() {
			s.request(func(ctx context.Context, n *node) error { return ignoreNotFound(n.Delete(ctx, name)) })
			s.configure(name)
		}},
		{"pause or stop", func() {
			for _, t := range []target{pick(s, targetPaused, targetStopped), targetStarted} {
				s.request(func(ctx context.Context, n *node) error { return n.setTarget(ctx, name, t) })
				s.sleep(time.Second)
			}
		}},
		{"restart or kill a worker", func() {
			worker.setCut(pick(s, false, true))
			must.OK(s.t, worker.stop())
			s.sleep(outage)
			s.workers[i] = s.start(worker.opts.ID)
		}},
		{"cut off a worker", func() {
			worker.setCut(true)
			s.configure(name)
			s.sleep(outage)
			worker.setCut(false)
		}},
		{"restart or kill a broker", func() {
			pick(s, broker.Stop, broker.Kill)()
			s.sleep(outage)
			broker.Start()
		}},
		{"kill all brokers", func() {
			for _, b := range s.brokers.Brokers() {
				b.Kill()
			}
			s.sleep(outage)
			var starting sync.WaitGroup
			for _, b := range s.brokers.Brokers() {
				starting.Go(b.Start)
			}
			starting.Wait()
		}},
		{"disturb requests", func() {
			for range 4 {
				fault := pick(s, moldautest.Fault{DropResponse: true}, moldautest.Fault{Disconnect: true},
					moldautest.Fault{Delay: outage / 4})
				fault.Times = 1 + s.IntN(3)
				api := pick(s, "Produce", "EndTxn", "InitProducerId", "OffsetCommit", "OffsetFetch", "JoinGroup",
					"SyncGroup", "Heartbeat", "ListOffsets", "Metadata", "FindCoordinator")
				for _, b := range s.brokers.Brokers() {
					defer b.Inject(fault, api).Remove()
				}
			}
			s.configure(name)
			s.sleep(10 * time.Second)
		}},
	}
	fault := pick(s, faults...)
	s.t.Logf("%s Fault: %s (%s, %s, broker %d, up to %v)", time.Now().Format(time.TimeOnly), fault.name, name,
		worker.opts.ID, broker.ID(), outage)
	fault.apply()
}

func ignoreNotFound(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == http.StatusNotFound {
		return nil
	}
	return err
}

// check stops the counters, and compares them with the topic and the archive.
func (s *simulation) check() {
	s.mu.Lock()
	s.end = time.Now()
	s.mu.Unlock()
	total := inputs * int(s.count())
	took := s.eventually("the sink has stored all records", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.stored) >= total
	})
	s.t.Logf("The sink has caught up after %v", took)
	admin := kadm.NewClient(s.Client())
	s.eventually("the sink has committed all records", func() bool {
		committed, _ := admin.FetchOffsets(s.t.Context(), "connect-sink")
		s.mu.Lock()
		defer s.mu.Unlock()
		for p := range s.stored {
			if offset, _ := committed.Lookup(p.Topic, p.Partition); offset.At <= p.Offset {
				return false
			}
		}
		return true
	})
	for _, name := range []string{"source", "sink"} {
		s.eventually("all tasks of the "+name+" run", func() bool {
			status, err := pick(s, s.workers...).Status(s.t.Context(), name)
			return err == nil &&
				!slices.ContainsFunc(status.Tasks, func(t api.TaskStatus) bool { return t.State != api.Running })
		})
	}
	next := map[string]int{}
	for _, r := range s.Records("events", total) {
		if want := strconv.Itoa(next[string(r.Key)]); string(r.Value) != want {
			s.t.Fatalf("the counter %s has the value %s at offset %d, want %s", r.Key, r.Value, r.Offset, want)
		}
		next[string(r.Key)]++
	}
}

// count returns the number of values that each counter has reached.
func (s *simulation) count() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(min(time.Since(s.begin), s.end.Sub(s.begin)) / countInterval)
}

// noteCommit is a Fault.Match that observes the commits of the sink, and matches none.
func (s *simulation) noteCommit(request kmsg.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, topic := range request.(*kmsg.OffsetCommitRequest).Topics {
		for _, p := range topic.Partitions {
			s.committed[p.Partition] = max(s.committed[p.Partition], p.Offset)
		}
	}
	return false
}

func (s *simulation) store(p connect.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stored[p] && p.Offset < s.committed[p.Partition] {
		s.t.Errorf("the sink has committed %v before it has stored it", p)
	}
	s.stored[p] = true
}

// misbehave makes a call of a connector slow, or returns an error, at random.
func misbehave(ctx context.Context) error {
	switch n := rand.N(400); {
	case n == 0:
		return errors.New("the other system has failed")
	case n < 10:
		return connect.Retriable(errors.New("the other system is busy"))
	case n < 20:
		return pause.For(ctx, rand.N(2*time.Second))
	}
	return nil
}

// counter is a source of the simulation's counters. next holds the next value of each counter that the task owns.
type counter struct {
	s    *simulation
	next map[string]int64
}

func (c *counter) Open(_ context.Context, task *connect.SourceTask) error {
	c.next = map[string]int64{}
	for i := task.Index; i < inputs; i += task.Count {
		name := strconv.Itoa(i)
		c.next[name], _ = task.Offset(map[string]any{"counter": name})["next"].(int64)
	}
	return nil
}

func (c *counter) Poll(ctx context.Context) (batch connect.Batch, _ error) {
	if err := errors.Join(pause.For(ctx, countInterval), misbehave(ctx)); err != nil {
		return batch, err
	}
	end := c.s.count()
	for name, next := range c.next {
		for ; next < end; next++ {
			batch.Records = append(batch.Records, connect.Record{
				Topic: "events", Key: connect.String(name), Value: connect.String(strconv.FormatInt(next, 10)),
			})
		}
		c.next[name] = next
		batch.Offsets = append(batch.Offsets,
			connect.Offset{Partition: map[string]any{"counter": name}, Offset: map[string]any{"next": next}})
	}
	return batch, nil
}

func (c *counter) Close() error { return nil }

// archive is a sink that stores its buffered records at random times. buffers has a key for each assigned partition.
type archive struct {
	s       *simulation
	buffers map[connect.TopicPartition][]connect.Position
}

func (a *archive) Open(context.Context, *connect.SinkTask) error {
	a.buffers = map[connect.TopicPartition][]connect.Position{}
	return nil
}

func (a *archive) Assign(
	ctx context.Context, partitions []connect.TopicPartition,
) (map[connect.TopicPartition]connect.Checkpoint, error) {
	if err := misbehave(ctx); err != nil {
		return nil, err
	}
	for _, p := range partitions {
		if _, ok := a.buffers[p]; ok {
			a.s.t.Errorf("%v is assigned twice", p)
		}
		a.buffers[p] = nil
	}
	return nil, nil
}

func (a *archive) Revoke(partitions []connect.TopicPartition) {
	for _, p := range partitions {
		delete(a.buffers, p)
	}
}

func (a *archive) Write(ctx context.Context, records []connect.SinkRecord) error {
	if err := misbehave(ctx); err != nil {
		return err
	}
	for _, r := range records {
		buffer, ok := a.buffers[r.Origin.TopicPartition]
		if !ok || len(buffer) > 0 && buffer[len(buffer)-1].Offset >= r.Origin.Offset {
			a.s.t.Errorf("%v is not assigned, or is out of order", r.Origin)
		}
		a.buffers[r.Origin.TopicPartition] = append(buffer, r.Origin)
	}
	return nil
}

func (a *archive) Flush(ctx context.Context) (map[connect.TopicPartition]int64, error) {
	pending := map[connect.TopicPartition]int64{}
	for p, buffer := range a.buffers {
		due := rand.N(len(buffer) + 1)
		for _, position := range buffer[:due] {
			a.s.store(position)
		}
		a.buffers[p] = buffer[due:]
		if due < len(buffer) {
			pending[p] = buffer[due].Offset
		}
	}
	return pending, misbehave(ctx)
}

func (a *archive) Close() error { return nil }
