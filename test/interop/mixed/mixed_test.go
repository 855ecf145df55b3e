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

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

var binary string

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// controller is a controller-only node of Apache Kafka or Moldau. Its start function returns when the node is ready.
type controller struct {
	addr string
	// sessionLinger is how long the controller keeps a broker's session alive after a clean shutdown of that broker.
	sessionLinger time.Duration
	start         func(ctx context.Context) (stop func(ctx context.Context) error, err error)
}

// fixture is a controller and one Moldau broker that is registered with it.
type fixture struct {
	t              *testing.T
	ctx            context.Context
	controller     controller
	stopController func(ctx context.Context) error
	options        moldau.Options
	addr           string
	broker         *moldau.Process
}

// snapshotsEvery is the setting that makes controllers write snapshots frequently, so that a new broker has to fetch a
// snapshot.
const snapshotsEvery = "metadata.log.max.record.bytes.between.snapshots"

// withEachController runs a test once with an Apache Kafka controller and once with a Moldau controller.
func withEachController(t *testing.T, test func(ctx context.Context, t *testing.T, c controller)) {
	for name, configure := range map[string]func(ctx context.Context, t *testing.T) controller{
		"Apache Kafka": kafkaController,
		"Moldau":       moldauController,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			test(ctx, t, configure(ctx, t))
		})
	}
}

func kafkaController(ctx context.Context, t *testing.T) controller {
	kafka, err := apachekafka.Find()
	if err != nil {
		t.Skip(err)
	}
	node, err := kafka.NewNode(apachekafka.Options{
		LogDirs:        []string{t.TempDir()},
		WorkDir:        t.TempDir(),
		ControllerOnly: true,
		Properties: map[string]string{
			snapshotsEvery: "2000",
		},
	})
	check(t, err, "settings of the controller")
	check(t, node.Format(ctx, "MoldauMixedCluster0001", ""), "format the controller")
	return controller{
		node.ControllerAddr(), 9 * time.Second, func(ctx context.Context) (func(context.Context) error, error) {
			p, err := node.Start(ctx)
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { _ = p.Kill() })
			return p.Stop, nil
		},
	}
}

func moldauController(_ context.Context, t *testing.T) controller {
	address := testport.Address(t)
	options := moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
		"process.roles=controller", "listeners=CONTROLLER://" + address,
		"controller.quorum.bootstrap.servers=" + address,
		snapshotsEvery + "=2000",
	}}
	return controller{address, 0, func(ctx context.Context) (func(context.Context) error, error) {
		p, err := moldau.Start(ctx, options)
		if err != nil {
			return nil, err
		}
		t.Cleanup(p.Kill)
		return p.Stop, nil
	}}
}

func TestBrokerSurvivesRestartsAndControllerOutage(t *testing.T) {
	withEachController(t, testRestartsAndOutage)
}

func testRestartsAndOutage(ctx context.Context, t *testing.T, c controller) {
	address := testport.Address(t)
	f := &fixture{
		t:          t,
		ctx:        ctx,
		controller: c,
		addr:       address,
		options: moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
			"process.roles=broker", "node.id=2", "listeners=PLAINTEXT://" + address,
			"controller.quorum.bootstrap.servers=" + c.addr,
			// Use replication factor 1 for __consumer_offsets, because the cluster has only one broker.
			"offsets.topic.num.partitions=4", "offsets.topic.replication.factor=1",
		}},
	}
	var err error
	f.stopController, err = c.start(ctx)
	check(t, err, "start the controller")
	f.startBroker()
	t.Cleanup(func() { f.broker.Kill() })

	f.createTopic("events")
	f.produce("events", 0, 100)
	f.consume("events", 100)
	f.createTopic("limited")
	f.reconfigure("limited")

	check(t, f.broker.Stop(ctx), "stop the broker")
	if log := f.broker.Output(); strings.Contains(log, "Stopping without a controlled shutdown") {
		t.Errorf("the shutdown was not controlled:\n%s", log)
	}
	if took := f.startBroker(); took > c.sessionLinger+5*time.Second {
		t.Errorf("the broker took %v to restart after a clean stop:\n%s", took, f.broker.Output())
	}
	f.produce("events", 100, 200)
	f.consume("events", 200)
	f.createTopic("placed") // The controller must assign replicas to the restarted broker again.

	f.broker.Kill()
	if took := f.startBroker(); took > 15*time.Second {
		t.Errorf("the broker took %v to restart after a kill:\n%s", took, f.broker.Output())
	}
	f.produce("events", 200, 300)
	f.consume("events", 300)

	// While the controller is down, the broker must keep serving producers and consumers.
	check(t, f.stopController(ctx), "stop the controller")
	f.produce("events", 300, 400)
	f.consume("events", 400)
	f.stopController, err = c.start(ctx)
	check(t, err, "start the controller again")
	f.createTopic("late")
	f.produce("late", 0, 10)
	f.consume("late", 10)
	if n := strings.Count(f.broker.Output(), `msg="Registered broker"`); n != 1 {
		t.Errorf("the broker registered %d times, want 1", n)
	}
	check(t, f.broker.Stop(ctx), "stop the broker")
	check(t, f.stopController(ctx), "stop the controller")
}

// startBroker starts the broker and returns how long it took to become ready.
func (f *fixture) startBroker() time.Duration {
	f.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
	defer cancel()
	var err error
	f.broker, err = moldau.Start(ctx, f.options)
	check(f.t, err, "start the broker")
	return time.Since(began)
}

func (f *fixture) client(opts ...kgo.Opt) *kgo.Client {
	f.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(f.addr)}, opts...)...)
	check(f.t, err, "client")
	return cl
}

func (f *fixture) createTopic(name string) {
	f.t.Helper()
	cl := f.client()
	defer cl.Close()
	_, err := kadm.NewClient(cl).CreateTopic(f.ctx, 3, 1, nil, name)
	check(f.t, err, "create "+name)
	_, err = kadm.NewClient(cl).CreateTopic(f.ctx, 3, 1, nil, name)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		f.t.Errorf("create %s again: %v", name, err)
	}
}

func (f *fixture) produce(topic string, from, to int) {
	f.t.Helper()
	cl := f.client()
	defer cl.Close()
	var records []*kgo.Record
	for i := from; i < to; i++ {
		records = append(records, &kgo.Record{
			Topic: topic,
			Key:   fmt.Append(nil, i),
			Value: fmt.Append(nil, "value ", i),
		})
	}
	ctx, cancel := context.WithTimeout(f.ctx, 20*time.Second)
	defer cancel()
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		f.t.Fatalf("produce %d to %d: %v\n%s", from, to, err, f.broker.Output())
	}
}

// consume reads a topic with a new group and checks that it receives count distinct records.
func (f *fixture) consume(topic string, count int) {
	f.t.Helper()
	cl := f.client(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(fmt.Sprint("group-", topic, count)),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(f.ctx, 20*time.Second)
	defer cancel()
	var got []string
	for len(got) < count {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			f.t.Fatalf("%d of %d records of %s: %v\n%s", len(got), count, topic, err, f.broker.Output())
		}
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Key)) })
	}
	check(f.t, cl.CommitUncommittedOffsets(ctx), "commit offsets")
	slices.Sort(got)
	if unique := len(slices.Compact(got)); unique != count {
		f.t.Errorf("got %d distinct records of %s, want %d", unique, topic, count)
	}
}

// reconfigure changes a topic config through the controller and waits until the broker enforces it.
func (f *fixture) reconfigure(topic string) {
	f.t.Helper()
	cl := f.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	alter := func(value string) {
		resp, err := adm.AlterTopicConfigs(f.ctx,
			[]kadm.AlterConfig{{Op: kadm.SetConfig, Name: "max.message.bytes", Value: &value}}, topic)
		check(f.t, err, "alter "+topic)
		check(f.t, resp[0].Err, "alter "+topic)
	}
	alter("100")
	large := &kgo.Record{Topic: topic, Value: make([]byte, 1000)}
	deadline := time.Now().Add(10 * time.Second)
	for err := error(nil); !errors.Is(err, kerr.MessageTooLarge); {
		err = cl.ProduceSync(f.ctx, large).FirstErr()
		if time.Now().After(deadline) {
			f.t.Fatalf("the broker does not enforce max.message.bytes: %v", err)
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
