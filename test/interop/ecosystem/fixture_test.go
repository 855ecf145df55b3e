//go:build e2e

package ecosystem

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary   = flag.String("binary", "", "the `path` of the moldau binary; the tests are skipped without it")
	jars     = flag.String("jars", "", "the `directory` with the jars of pom.xml and the classes of testdata")
	registry = flag.String("registry", "", "the `program` that starts a schema registry")
)

// timeout limits every wait in these tests.
const timeout = 5 * time.Minute

func TestStreamsConnectAndRegistrySurviveCrashes(t *testing.T) {
	if *binary == "" {
		t.Skip("this test needs Java and Maven: run make ecosystem")
	}
	for _, kind := range []string{"kafka", "moldau"} {
		t.Run(kind, func(t *testing.T) {
			b := newBroker(t, kind)
			t.Run("streams in a classic group", func(t *testing.T) { testStreamsWordCount(fixture{t, b}, "classic") })
			t.Run("streams in a streams group", func(t *testing.T) { testStreamsWordCount(fixture{t, b}, "streams") })
			t.Run("streams task handover", func(t *testing.T) { testStreamsFailover(fixture{t, b}) })
			t.Run("streams with joins", func(t *testing.T) { testStreamsJoins(fixture{t, b}) })
			t.Run("connect", func(t *testing.T) { testConnect(fixture{t, b}) })
			t.Run("registry", func(t *testing.T) { testSchemaRegistry(fixture{t, b}) })
		})
	}
	t.Run("three nodes", func(t *testing.T) {
		cluster := moldautest.StartCluster(t, 3, moldautest.WithConfig("group.streams.heartbeat.interval.ms=1000",
			"group.streams.min.heartbeat.interval.ms=1000"))
		testStreamsFailover(fixture{t, &broker{kind: "moldau", cluster: cluster}})
	})
}

// broker is an Apache Kafka or Moldau node that is configured to compact logs frequently.
type broker struct {
	*apachekafka.Node
	kind string
	kill func()
	// cluster is the multi-node Moldau cluster that the test runs against. It is nil if the test uses a single node.
	cluster *moldautest.Cluster
}

func (b *broker) Addr() string {
	if b.cluster != nil {
		return b.cluster.Addr()
	}
	return b.Node.Addr()
}

func newBroker(t *testing.T, kind string) *broker {
	s := fixture{t, &broker{kind: kind, kill: func() {}}}
	install, err := apachekafka.Find()
	must.OK(s.T, err)
	s.Node, err = install.NewNode(apachekafka.Options{
		LogDirs: []string{t.TempDir()},
		WorkDir: t.TempDir(),
		Properties: map[string]string{
			"log.roll.ms":                             "1000",
			"log.cleaner.backoff.ms":                  "500",
			"log.cleaner.min.cleanable.ratio":         "0.01",
			"log.cleaner.dedupe.buffer.size":          "2000000",
			"broker.heartbeat.interval.ms":            "500",
			"broker.session.timeout.ms":               "4000",
			"auto.create.topics.enable":               "false",
			"group.streams.session.timeout.ms":        "15000",
			"group.streams.min.session.timeout.ms":    "15000",
			"group.streams.heartbeat.interval.ms":     "1000",
			"group.streams.min.heartbeat.interval.ms": "1000",
		},
	})
	must.OK(s.T, err)
	if kind == "kafka" {
		must.OK(s.T, s.Format(t.Context(), kafka.NewUUID().String(), ""))
	}
	t.Cleanup(func() { s.kill() })
	s.restartBroker()
	return s.broker
}

// fixture holds a test's state and the broker that the test runs against.
type fixture struct {
	*testing.T
	*broker
}

// restartBroker kills the broker, starts it again and waits until it is ready. In a multi-node cluster, it kills the
// broker that is the group coordinator, and restarts it after another broker has become the coordinator.
func (s fixture) restartBroker() {
	if s.cluster != nil {
		coordinator := s.cluster.Leader(kafka.ConsumerOffsetsTopic, 0)
		coordinator.Kill()
		s.cluster.Leader(kafka.ConsumerOffsetsTopic, 0)
		coordinator.Start()
		return
	}
	s.kill()
	ctx, cancel := context.WithTimeout(s.Context(), timeout)
	defer cancel()
	if s.kind == "kafka" {
		p, err := s.Start(ctx)
		must.OK(s.T, err)
		s.kill = func() { p.Kill() }
		return
	}
	cmd := exec.Command(*binary, "start", s.PropertiesFile(), "--override", "moldau.http.listener=")
	cmd.Env = []string{}
	p, err := moldau.Run(cmd, nil)
	must.OK(s.T, err)
	s.kill = p.Kill
	must.OK(s.T, p.Await(ctx))
}

// launch starts a program and returns a function that kills it with SIGKILL.
func (s fixture) launch(name string, args ...string) (kill func()) {
	var out bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.WaitDelay = time.Second
	must.OK(s.T, cmd.Start())
	kill = sync.OnceFunc(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	s.Cleanup(func() {
		kill()
		if s.Failed() {
			s.Logf("output of %s:\n%s", name, out.Bytes()[max(out.Len()-8000, 0):])
		}
	})
	return kill
}

func (s fixture) java(args ...string) (kill func()) {
	flags := []string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-Dlog4j2.level=WARN",
		"-Djava.io.tmpdir=" + s.TempDir(), "-cp", *jars + ":" + *jars + "/*",
	}
	return s.launch("java", append(flags, args...)...)
}

func (s fixture) file(lines ...string) string {
	path := filepath.Join(s.TempDir(), "file")
	must.OK(s.T, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func (s fixture) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(s.Addr(), ",")...),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	must.OK(s.T, err)
	s.Cleanup(cl.Close)
	return cl
}

func (s fixture) createTopics(topics ...string) {
	created, err := kadm.NewClient(s.client()).CreateTopics(s.Context(), 2, -1, nil, topics...)
	must.OK(s.T, errors.Join(err, created.Error()))
}

func (s fixture) eventually(description string, try func(context.Context) error) {
	s.Helper()
	must.Within(s, timeout, description, func() error {
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		return try(ctx)
	})
}

// checkCompacted returns nil if the first records of a topic have an offset gap, which shows that the topic was
// compacted.
func (s fixture) checkCompacted(ctx context.Context, topic string) error {
	cl := s.client(kgo.ConsumeTopics(topic), kgo.KeepControlRecords())
	defer cl.Close()
	next := map[int32]int64{}
	for r := range cl.PollFetches(ctx).RecordsAll() {
		if r.Offset > next[r.Partition] {
			return nil
		}
		next[r.Partition]++
	}
	return fmt.Errorf("%s has not been compacted", topic)
}

// call repeats an HTTP request until it succeeds, and returns the response body.
func (s fixture) call(method, url, body string) (respBody string) {
	s.Helper()
	s.eventually(url, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, method, "http://"+url, strings.NewReader(body))
		must.OK(s.T, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		respBody = string(text)
		if resp.StatusCode >= 300 {
			return fmt.Errorf("%s %s: %s %s", method, url, resp.Status, text)
		}
		return err
	})
	return respBody
}

// counter consumes a topic and checks that the committed values of each key are 1, 2, 3 and so on.
type counter struct {
	fixture
	topic string
	cl    *kgo.Client
	last  map[string]int
	total int
}

func (s fixture) newCounter(topic string) *counter {
	return &counter{
		fixture: s,
		topic:   topic,
		last:    map[string]int{},
		cl:      s.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())),
	}
}

func (c *counter) await(total int) {
	c.Helper()
	c.eventually("the records", func(ctx context.Context) error {
		for c.total < total && ctx.Err() == nil {
			for r := range c.cl.PollFetches(ctx).RecordsAll() {
				c.total++
				c.last[string(r.Key)]++
				if string(r.Value) != strconv.Itoa(c.last[string(r.Key)]) {
					c.Fatalf("not exactly once: record %d of key %q is %s", c.last[string(r.Key)], r.Key, r.Value)
				}
			}
		}
		if c.total < total {
			return fmt.Errorf("%s has %d of %d records", c.topic, c.total, total)
		}
		return nil
	})
}

// awaitOpen waits until the topic has an open transaction. It returns an upper bound for the number of records in the
// topic.
func (c *counter) awaitOpen() (records int) {
	admin := kadm.NewClient(c.cl)
	c.eventually("an open transaction", func(ctx context.Context) error {
		ends, _ := admin.ListEndOffsets(ctx, c.topic)
		stable, _ := admin.ListCommittedOffsets(ctx, c.topic)
		err := errors.New("no transaction is open")
		records = 0
		stable.Each(func(o kadm.ListedOffset) {
			end := ends[o.Topic][o.Partition].Offset
			records += int(end)
			if o.Err == nil && o.Offset < end {
				err = nil
			}
		})
		return err
	})
	return records
}
