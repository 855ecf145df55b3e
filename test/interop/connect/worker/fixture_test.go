//go:build e2e

package worker

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/connectors/files"
	"moldau.dev/moldau/internal/connect/connectors/mirror"
	"moldau.dev/moldau/internal/connect/restapi"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/connect/worker"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/test/harness/apachekafka"
)

var jars = flag.String("jars", "", "the directory with the jars of pom.xml")

const timeout = 2 * time.Minute

// The tests share a broker, because its start takes longer than they do.
func TestAgainstJavaWorker(t *testing.T) {
	if *jars == "" {
		t.Skip("-jars is not set")
	}
	install, err := apachekafka.Find()
	must.OK(t, err)
	node, err := install.NewNode(apachekafka.Options{
		LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(),
		Properties: map[string]string{
			"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1",
			"transaction.state.log.num.partitions": "1",
		},
	})
	must.OK(t, err)
	must.OK(t, node.Format(t.Context(), "Y29ubmVjdC13b3JrZXItMQ", ""))
	process, err := node.Start(t.Context())
	must.OK(t, err)
	defer func() { must.OK(t, process.Kill()) }()
	classes := t.TempDir()
	must.OK(t, exec.CommandContext(t.Context(), "javac", "-d", classes, "testdata/AppInfoParser.java").Run())
	b := &broker{address: node.Addr(), classPath: classes + ":" + filepath.Join(*jars, "*")}
	t.Run("ResponsesAreEqual", func(t *testing.T) { testResponses(t, b) })
	t.Run("HandoverLosesAndRepeatsNothing", func(t *testing.T) { testHandover(t, b) })
	t.Run("MirrorContinuesAfterHandover", func(t *testing.T) { testMirrorHandover(t, b) })
}

// broker is the task.Host of Moldau's workers. It allows everything.
type broker struct {
	task.Host
	address string
	// classPath is that of a Java worker.
	classPath string
}

func (b *broker) NewClient(_ map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(b.address))...)
}

func (*broker) Authorize(context.Context, string, connect.Permission) error { return nil }

func (*broker) Registry(string) registryclient.Transport { return nil }

// properties returns the settings of the Connect cluster with the given name.
func (b *broker) properties(group string) map[string]string {
	properties := map[string]string{
		"bootstrap.servers": b.address, "group.id": group, "exactly.once.source.support": "enabled",
		"key.converter":            "org.apache.kafka.connect.storage.StringConverter",
		"value.converter":          "org.apache.kafka.connect.storage.StringConverter",
		"consumer.isolation.level": "read_committed", "offset.flush.interval.ms": "500",
		"offset.storage.partitions": "3", "status.storage.partitions": "3",
		"plugin.discovery": "service_load", "moldau.connect.allowed.paths": os.TempDir(),
	}
	for _, kind := range []string{"config", "offset", "status"} {
		properties[kind+".storage.topic"] = group + "-" + kind
		properties[kind+".storage.replication.factor"] = "1"
	}
	return properties
}

// server is a running worker of either kind.
type server struct {
	url string
	// stop stops the worker gracefully.
	stop func()
}

func (b *broker) startJava(t *testing.T, group string) *server {
	s := &server{url: "http://" + testport.Address(t)}
	properties := b.properties(group)
	properties["listeners"] = s.url
	var text strings.Builder
	for key, value := range properties {
		fmt.Fprintf(&text, "%s=%s\n", key, value)
	}
	file := filepath.Join(t.TempDir(), "worker.properties")
	must.OK(t, os.WriteFile(file, []byte(text.String()), 0o600))
	cmd := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m",
		"-cp", b.classPath,
		"org.apache.kafka.connect.cli.ConnectDistributed", file)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	must.OK(t, cmd.Start())
	s.stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait() // The JVM reports the signal as its exit status.
	})
	t.Cleanup(s.stop)
	s.await(t, "GET /health", `"healthy"`)
	return s
}

func (b *broker) newWorker(t *testing.T, group, id string) *worker.Worker {
	settings, err := worker.ParseSettings(b.properties(group))
	must.OK(t, err)
	plugins := catalog.Catalog(slices.Concat(converters.Plugins(), files.Plugins(), mirror.Plugins()))
	logger := slog.New(slog.NewTextHandler(t.Output(), nil)).With("worker", id)
	return worker.New(worker.Options{
		Settings: settings, ID: id, Catalog: plugins, Host: b, Logger: logger, Level: new(slog.LevelVar),
		Runner: &task.Local{Catalog: plugins, Host: b, Logger: logger},
	})
}

func (b *broker) startMoldau(t *testing.T, group, id string) *server {
	w := b.newWorker(t, group, id)
	listener := httptest.NewServer(restapi.New(w, restapi.Options{}))
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- w.Run(ctx) }()
	s := &server{url: listener.URL, stop: sync.OnceFunc(func() {
		listener.Close()
		cancel()
		must.OK(t, <-result)
	})}
	t.Cleanup(s.stop)
	s.await(t, "GET /health", `"healthy"`)
	return s
}

// response has the status 0 if the request has failed. Its body is then the error.
type response struct {
	status         int
	location, body string
}

// send sends a request that has the form "METHOD PATH" or "METHOD PATH BODY".
func (s *server) send(t *testing.T, text string) response {
	parts := append(strings.SplitN(text, " ", 3), "")
	request, err := http.NewRequestWithContext(t.Context(), parts[0], s.url+parts[1], strings.NewReader(parts[2]))
	must.OK(t, err)
	request.Header.Set("Content-Type", "application/json")
	received, err := http.DefaultClient.Do(request)
	if err != nil {
		return response{body: err.Error()}
	}
	defer received.Body.Close()
	body, err := io.ReadAll(received.Body)
	must.OK(t, err)
	return response{received.StatusCode, strings.TrimPrefix(received.Header.Get("Location"), s.url), string(body)}
}

// await repeats a request until the worker is not rebalancing, and the body matches a regular expression.
func (s *server) await(t *testing.T, request, pattern string) (r response) {
	t.Helper()
	must.Eventually(t, "the response", func() error {
		r = s.send(t, request)
		isRebalancing := r.status >= http.StatusConflict && transient.MatchString(r.body)
		if r.status == 0 || isRebalancing || !regexp.MustCompile(pattern).MatchString(r.body) {
			return fmt.Errorf("%s: got %d %s, want %s", request, r.status, r.body, pattern)
		}
		return nil
	})
	return r
}

// transient matches the errors with which a Java worker asks the client to try again.
var transient = regexp.MustCompile(`rebalance|stale configuration|no known leader`)
