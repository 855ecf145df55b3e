//go:build e2e

package mixed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

var binary string

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// controller is a node that is a controller only, of any origin. start returns when it serves.
type controller struct {
	addr string
	// keeps is how long a session lives on after a clean stop.
	keeps time.Duration
	start func(ctx context.Context) (stop func(ctx context.Context) error, err error)
}

// world is a controller, and a broker of Moldau under it.
type world struct {
	t              *testing.T
	ctx            context.Context
	controller     controller
	stopController func(ctx context.Context) error
	options        moldau.Options
	addr           string
	broker         *moldau.Process
}

// snapshotsEvery has the controllers write snapshots all the time: a new broker is sent to one.
const snapshotsEvery = "metadata.log.max.record.bytes.between.snapshots"

// underEach runs a test under controllers of either origin.
func underEach(t *testing.T, test func(ctx context.Context, t *testing.T, c controller)) {
	for name, configure := range map[string]func(ctx context.Context, t *testing.T) controller{"Apache Kafka": apacheKafka, "Moldau": ours} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			test(ctx, t, configure(ctx, t))
		})
	}
}

func apacheKafka(ctx context.Context, t *testing.T) controller {
	kafka, err := apachekafka.Find()
	if err != nil {
		t.Skip(err)
	}
	node, err := kafka.NewNode(apachekafka.Options{LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(), ControllerOnly: true, Properties: map[string]string{
		snapshotsEvery: "2000",
	}})
	check(t, err, "settings of the controller")
	check(t, node.Format(ctx, "MoldauMixedCluster0001", ""), "format the controller")
	return controller{node.ControllerAddr(), 9 * time.Second, func(ctx context.Context) (func(context.Context) error, error) {
		p, err := node.Start(ctx)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { _ = p.Kill() })
		return p.Stop, nil
	}}
}

func ours(_ context.Context, t *testing.T) controller {
	addresses, err := moldau.FreeAddresses(1)
	check(t, err, "find a port")
	options := moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
		"process.roles=controller", "listeners=CONTROLLER://" + addresses[0], "controller.quorum.bootstrap.servers=" + addresses[0],
		snapshotsEvery + "=2000",
	}}
	return controller{addresses[0], 0, func(ctx context.Context) (func(context.Context) error, error) {
		p, err := moldau.Start(ctx, options)
		if err != nil {
			return nil, err
		}
		t.Cleanup(p.Kill)
		return p.Stop, nil
	}}
}

func TestLifeOfABroker(t *testing.T) { underEach(t, live) }

func live(ctx context.Context, t *testing.T, c controller) {
	addresses, err := moldau.FreeAddresses(1)
	check(t, err, "find a port")
	w := &world{t: t, ctx: ctx, controller: c, addr: addresses[0], options: moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
		"process.roles=broker", "node.id=2", "listeners=PLAINTEXT://" + addresses[0], "controller.quorum.bootstrap.servers=" + c.addr,
		"offsets.topic.num.partitions=4", "offsets.topic.replication.factor=1", // Apache Kafka wants a broker for each.
	}}}
	w.stopController, err = c.start(ctx)
	check(t, err, "start the controller")
	w.startBroker()
	t.Cleanup(func() { w.broker.Kill() })

	w.topic("events")
	w.produce("events", 0, 100)
	w.consume("events", 100)
	w.topic("limited")
	w.reconfigure("limited")

	check(t, w.broker.Stop(ctx), "stop the broker")
	if log := w.broker.Output(); strings.Contains(log, "Stopping without a controlled shutdown") {
		t.Errorf("the shutdown was not controlled:\n%s", log)
	}
	if took := w.startBroker(); took > c.keeps+5*time.Second {
		t.Errorf("the broker was back %v after a clean stop:\n%s", took, w.broker.Output())
	}
	w.produce("events", 100, 200)
	w.consume("events", 200)
	w.topic("placed") // The controller takes the broker for one like any other again.

	w.broker.Kill()
	if took := w.startBroker(); took > 15*time.Second {
		t.Errorf("the broker was back %v after a kill:\n%s", took, w.broker.Output())
	}
	w.produce("events", 200, 300)
	w.consume("events", 300)

	// Without a controller clients are served, and nothing can be changed.
	check(t, w.stopController(ctx), "stop the controller")
	w.produce("events", 300, 400)
	w.consume("events", 400)
	w.stopController, err = c.start(ctx)
	check(t, err, "start the controller again")
	w.topic("late")
	w.produce("late", 0, 10)
	w.consume("late", 10)
	if n := strings.Count(w.broker.Output(), `msg="Registered broker"`); n != 1 {
		t.Errorf("the broker has registered %d times", n)
	}
	check(t, w.broker.Stop(ctx), "stop the broker")
	check(t, w.stopController(ctx), "stop the controller")
}

// startBroker returns how long it took until the broker served.
func (w *world) startBroker() time.Duration {
	w.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	var err error
	w.broker, err = moldau.Start(ctx, w.options)
	check(w.t, err, "start the broker")
	return time.Since(began)
}

func (w *world) client(opts ...kgo.Opt) *kgo.Client {
	w.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(w.addr)}, opts...)...)
	check(w.t, err, "client")
	return cl
}

func (w *world) topic(name string) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	_, err := kadm.NewClient(cl).CreateTopic(w.ctx, 3, 1, nil, name)
	check(w.t, err, "create "+name)
	_, err = kadm.NewClient(cl).CreateTopic(w.ctx, 3, 1, nil, name)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		w.t.Errorf("create %s again: %v", name, err)
	}
}

func (w *world) produce(topic string, from, to int) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	var records []*kgo.Record
	for i := from; i < to; i++ {
		records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: fmt.Append(nil, "value ", i)})
	}
	ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
	defer cancel()
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		w.t.Fatalf("produce %d to %d: %v\n%s", from, to, err, w.broker.Output())
	}
}

// consume reads a topic in a group of its own, and checks that each record is there once.
func (w *world) consume(topic string, count int) {
	w.t.Helper()
	cl := w.client(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(fmt.Sprint("group-", topic, count)), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
	defer cancel()
	var got []string
	for len(got) < count {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			w.t.Fatalf("%d of %d records of %s: %v\n%s", len(got), count, topic, err, w.broker.Output())
		}
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Key)) })
	}
	check(w.t, cl.CommitUncommittedOffsets(ctx), "commit offsets")
	slices.Sort(got)
	if unique := len(slices.Compact(got)); unique != count {
		w.t.Errorf("%d different records of %s, not %d", unique, topic, count)
	}
}

// reconfigure changes a topic through the controller and waits until the broker heeds it.
func (w *world) reconfigure(topic string) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	alter := func(value string) {
		resp, err := adm.AlterTopicConfigs(w.ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "max.message.bytes", Value: &value}}, topic)
		check(w.t, err, "alter "+topic)
		check(w.t, resp[0].Err, "alter "+topic)
	}
	alter("100")
	large := &kgo.Record{Topic: topic, Value: make([]byte, 1000)}
	deadline := time.Now().Add(10 * time.Second)
	for err := error(nil); !errors.Is(err, kerr.MessageTooLarge); {
		if err = cl.ProduceSync(w.ctx, large).FirstErr(); time.Now().After(deadline) {
			w.t.Fatalf("the broker does not heed max.message.bytes: %v", err)
		}
	}
	alter("1000000")
}

func check(t *testing.T, err error, what string) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
