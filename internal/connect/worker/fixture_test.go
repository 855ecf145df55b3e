package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/moldautest"
)

const alice = "User:alice"

func testCatalog() catalog.Catalog {
	settings := []connect.Setting{
		{Name: "pin", Aliases: []string{"code"}, Type: connect.SettingPassword},
		{Name: "header.*", Type: connect.SettingPassword},
		{Name: "port", Type: connect.SettingInt},
		{Name: "url"},
		{Name: "fail"},
		{Name: "label.*"},
	}
	return catalog.Catalog{
		{
			Class: "test.Source", TaskClass: "test.SourceTask", Settings: settings,
			NewSource:      func(*connect.Config) (connect.Source, error) { return nil, nil },
			TakesSnapshots: func(c *connect.Config) bool { return c.WithPrefix("label.")["snapshots"] != "no" },
			Claims:         func(c *connect.Config) string { return c.WithPrefix("label.")["claim"] },
		},
		{
			Class: "test.Converter",
			NewConverter: func(*connect.Config, connect.ConverterOptions) (connect.Converter, error) {
				return nil, nil
			},
		},
	}
}

// pairs returns base with the changes, each of which has the form key=value.
func pairs(base map[string]string, changes ...string) map[string]string {
	for _, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		base[key] = value
	}
	return base
}

func properties(changes ...string) map[string]string {
	return pairs(map[string]string{
		"group.id": "g", "config.storage.topic": "configs", "offset.storage.topic": "offsets",
		"status.storage.topic": "statuses", "config.storage.replication.factor": "1",
		"offset.storage.replication.factor": "1", "status.storage.replication.factor": "1",
		"offset.storage.partitions": "1", "status.storage.partitions": "2",
		"key.converter": "test.Converter", "value.converter": "test.Converter", "header.converter": "test.Converter",
	}, changes...)
}

func source(changes ...string) api.Config {
	return pairs(map[string]string{"connector.class": "test.Source"}, changes...)
}

// cluster is a broker in virtual time, with workers whose tasks only record that they run.
type cluster struct {
	*moldautest.Broker
	users Users
	t     *testing.T
	// settings holds the changes to the properties of each worker.
	settings []string
	// plugins, if not nil, replaces testCatalog. The workers then run real tasks.
	plugins catalog.Catalog

	mu sync.Mutex
	// running holds the attempts in progress, and starts counts all attempts.
	running map[*attempt]bool
	starts  map[api.TaskID]int
}

type attempt struct {
	node *node
	id   api.TaskID
	spec task.Spec
	task.Supervisor
}

func withCluster(t *testing.T, test func(*testing.T, *cluster), settings ...string) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		test(t, &cluster{
			Broker: moldautest.Start(t, moldautest.WithVirtualNetwork()), t: t, settings: settings,
			running: map[*attempt]bool{}, starts: map[api.TaskID]int{},
		})
	})
}

// node is a worker with its own network connections. It is also the task.Host of the worker.
type node struct {
	*Worker
	task.Host
	cluster *cluster
	// stop ends Run and returns its error. done is closed when Run has returned.
	stop func() error
	done chan struct{}

	// The cluster's mutex guards these fields.
	isCut       bool
	connections []net.Conn
}

func (c *cluster) start(id string) *node {
	n := c.startDormant(id)
	n.Wake()
	c.eventually(id+" is healthy", func() bool { return n.Health().Status == api.Healthy })
	return n
}

func (c *cluster) startDormant(id string) *node {
	settings, err := ParseSettings(properties(c.settings...))
	must.OK(c.t, err)
	n := &node{cluster: c, done: make(chan struct{})}
	opts := Options{
		Settings: settings, ID: id, Catalog: testCatalog(), Runner: runner{node: n}, Host: n, Level: new(slog.LevelVar),
		Logger: slog.New(slog.NewTextHandler(c.t.Output(), nil)).With("worker", id), IsDormant: true,
		Users: c.users,
	}
	if c.plugins != nil {
		opts.Catalog, opts.Runner = c.plugins, &task.Local{Catalog: c.plugins, Host: n, Logger: opts.Logger}
	}
	n.Worker = New(opts)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer close(n.done)
		err = n.Worker.Run(ctx)
	}()
	n.stop = func() error {
		cancel()
		<-n.done
		return err
	}
	c.t.Cleanup(func() { _ = n.stop() })
	return n
}

func (n *node) NewClient(_ map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(n.cluster.Addrs()...), kgo.Dialer(n.dial))...)
}

func (n *node) Registry(string) registryclient.Transport { return nil }

func (n *node) Authorize(context.Context, string, connect.Permission) error { return nil }

func (n *node) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := n.cluster.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	if n.isCut {
		return nil, errors.Join(errors.New("the network is cut"), conn.Close())
	}
	n.connections = append(n.connections, conn)
	return conn, nil
}

// setCut separates the worker from the broker, or connects it again.
func (n *node) setCut(isCut bool) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	n.isCut = isCut
	for _, conn := range n.connections {
		_ = conn.Close()
	}
}

// runner runs tasks that report once a second, need stopTime to stop, and fail if their setting fail is not empty.
type runner struct {
	task.Runner
	node *node
}

const stopTime = 300 * time.Millisecond

func (r runner) Run(ctx context.Context, spec task.Spec, supervisor task.Supervisor) error {
	a := &attempt{r.node, api.TaskID{Connector: spec.Connector, Task: spec.Index}, spec, supervisor}
	defer r.node.cluster.register(a)()
	if _, err := testCatalog().Build(spec.Config, spec.Worker.Environment, connect.ConverterOptions{}); err != nil {
		return err
	}
	if reason := spec.Config["fail"]; reason != "" {
		return errors.New(reason)
	}
	if err := supervisor.Confirm(ctx); err != nil {
		return err
	}
	for count := int64(1); ; count++ {
		supervisor.Report(task.Report{
			IsOpen: true, Read: count, Written: count, LastWrite: time.Now(), Topics: []string{"events"},
		})
		select {
		case <-ctx.Done():
			time.Sleep(stopTime)
			return nil
		case <-time.After(time.Second):
		}
	}
}

func (r runner) Check(ctx context.Context, spec task.Spec) (task.Verdict, error) {
	time.Sleep(10 * time.Millisecond) // Concurrent requests overlap in this time.
	if spec.Config["url"] == "unreachable" {
		return task.Verdict{Mistakes: []task.Mistake{{Name: "url", Message: "cannot connect"}}}, nil
	}
	return (&task.Local{Catalog: testCatalog(), Host: r.node}).Check(ctx, spec)
}

func (r runner) EditOffsets(_ context.Context, spec task.Spec, _ []connect.Offset) error {
	if running := r.node.cluster.attempts(spec.Connector); len(running) > 0 {
		return fmt.Errorf("%d tasks still run", len(running))
	}
	return nil
}

// register fails the test if the task already runs on a worker that can reach the broker.
func (c *cluster) register(a *attempt) (unregister func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for other := range c.running {
		if other.id == a.id && !other.node.isCut {
			c.t.Errorf("%s runs on both %s and %s", a.id, other.node.opts.ID, a.node.opts.ID)
		}
	}
	c.running[a] = true
	c.starts[a.id]++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.running, a)
	}
}

func (c *cluster) attempts(connector string) []*attempt {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(c.running)), func(a *attempt) bool {
		return a.id.Connector != connector
	})
}

// startsOf returns how often the tasks of a connector have been started.
func (c *cluster) startsOf(connector string) (total int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, count := range c.starts {
		if id.Connector == connector {
			total += count
		}
	}
	return total
}

// eventually waits for a condition, and returns the virtual time that this has taken.
func (c *cluster) eventually(what string, isTrue func() bool) time.Duration {
	c.t.Helper()
	start := time.Now()
	must.Within(c.t, time.Minute, what, isTrue)
	return time.Since(start)
}

func (n *node) put(name string, config api.Config) {
	n.cluster.t.Helper()
	_, err := n.Put(n.cluster.t.Context(), name, config, alice)
	must.OK(n.cluster.t, err)
}

// awaitStates waits until a connector and its tasks have the given states, separated by spaces.
func (n *node) awaitStates(name, want string) (status *api.Status) {
	n.cluster.t.Helper()
	n.cluster.eventually(name+" is "+want, func() bool {
		var err error
		status, err = n.Status(n.cluster.t.Context(), name)
		must.OK(n.cluster.t, err)
		states := string(status.Connector.State)
		for _, t := range status.Tasks {
			states += " " + string(t.State)
		}
		return states == want
	})
	return status
}

// awaitLoad waits until the worker runs count tasks, and returns the virtual time that this has taken.
func (n *node) awaitLoad(count int) time.Duration {
	n.cluster.t.Helper()
	return n.cluster.eventually(fmt.Sprintf("%s runs %d tasks", n.opts.ID, count), func() bool {
		tasks := n.LocalTasks()
		return len(tasks) == count &&
			!slices.ContainsFunc(tasks, func(t LocalTask) bool { return t.State != api.Running })
	})
}

// write appends records to a topic, as a Java worker would. Each has the form key=value.
func (c *cluster) write(topic string, records ...string) {
	producer := c.Client()
	for _, record := range records {
		key, value, _ := strings.Cut(record, "=")
		r := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
		must.OK(c.t, producer.ProduceSync(c.t.Context(), r).FirstErr())
	}
}

// configRecords returns the committed records of the config topic in the form key=value.
func (c *cluster) configRecords() (records []string) {
	for _, r := range c.Records("configs", 0) {
		records = append(records, string(r.Key)+"="+string(r.Value))
	}
	return records
}

func wantError(t *testing.T, err error, code int, text string) {
	t.Helper()
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != code || !strings.Contains(e.Message, text) {
		t.Errorf("got the error %v, want the status %d and %q", err, code, text)
	}
}
