package node

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metrics/health"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// get sends an HTTP GET request and returns the response.
func get(t *testing.T, url, accept string) (status int, body string, header http.Header) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", accept)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text), resp.Header
}

// TestReadinessReportsRecoveryProgress blocks the opening of one log, and queries the HTTP endpoints meanwhile.
func TestReadinessReportsRecoveryProgress(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	n := startNodeOn(t, mem)
	n.createTopic("events", 3, nil)
	n.stop()

	faulty := faultfs.New(mem)
	held, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	faulty.SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.ReadDir && filepath.Base(op.Path) == "events-1" {
			once.Do(func() { close(held) })
			<-release
		}
	})
	lines, logged := io.Pipe()
	n = prepareNodeOn(t, faulty, "moldau.http.listener=localhost:0")
	n.cfg.Logger = slog.New(slog.NewTextHandler(logged, nil))
	address := make(chan string, 1)
	go func() {
		scanner := bufio.NewScanner(lines)
		for scanner.Scan() {
			if _, rest, ok := strings.Cut(scanner.Text(), "moldau.http.listener="); ok {
				address <- rest
			}
		}
	}()
	defer logged.Close()
	started := make(chan error, 1)
	go func() {
		var err error
		n.Node, err = Start(t.Context(), n.cfg)
		started <- err
	}()
	url := "http://" + <-address
	<-held
	// The test blocks the opening of one log. Wait until /readyz reports that the other two are open.
	must.Eventually(t, "two of three logs are open", func() bool {
		status, body, _ := get(t, url+"/readyz", "")
		return status == http.StatusServiceUnavailable && body == "not ok\nstart: recovering logs: 2 of 3\n"
	})
	if status, body, _ := get(t, url+"/healthz", ""); status != http.StatusOK || body != "ok\n" {
		t.Errorf("a node that recovers its logs is not healthy: %d %q", status, body)
	}
	_, body, _ := get(t, url+"/metrics", "")
	if !strings.Contains(body, "kafka_log_logmanager_remaininglogstorecover 1\n") ||
		!strings.Contains(body, "kafka_server_kafkaserver_brokerstate 2\n") {
		t.Errorf("metrics during recovery:\n%s", body)
	}
	close(release)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.stop)
	if status, body, _ := get(t, url+"/readyz", ""); status != http.StatusOK || body != "ok\n" {
		t.Errorf("/readyz of a ready node: got %d %q", status, body)
	}
}

func TestReadinessReportsOfflineLogDirectory(t *testing.T) {
	t.Parallel()
	faulty := faultfs.New(memfs.New())
	n := startNodeOn(t, faulty, "moldau.http.listener=localhost:0")
	n.createTopic("events", 4, nil)
	faulty.Inject(faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write},
		Path:  "/b/*/*",
		Err:   io.ErrClosedPipe,
	})
	c := n.raw()
	for p := range int32(4) {
		// Ignore errors, because appends to the two partitions in the faulty log directory /b are meant to fail.
		_ = c.produce("events", p)
	}
	url := "http://" + n.HTTPAddr().String()
	status, body, header := get(t, url+"/readyz", "application/json")
	var got health.Report
	if err := json.Unmarshal([]byte(body), &got); err != nil || header.Get("Content-Type") != "application/json" {
		t.Fatalf("%q: %v", body, err)
	}
	// The node stays ready, because it still serves the partitions in its healthy log directory.
	if status != http.StatusOK || !got.OK || len(got.Reasons) != 1 || got.Reasons[0].Component != "log.dirs" ||
		!strings.Contains(got.Reasons[0].Detail, "/b is offline") {
		t.Errorf("%d %s", status, body)
	}
	s := n.scrape()
	s.want(1, "kafka_log_logmanager_offlinelogdirectorycount")
	s.want(1, "kafka_log_logmanager_logdirectoryoffline", "logdirectory", "/b")
	s.want(0, "kafka_log_logmanager_logdirectoryoffline", "logdirectory", "/a")
	s.want(2, "kafka_server_replicamanager_offlinereplicacount")
}

// A broker that is unregistered while it runs is not ready until it is restarted.
func TestReadinessReportsUnregisteredBroker(t *testing.T) {
	t.Parallel()
	n := startNode(t, "moldau.http.listener=localhost:0", "broker.heartbeat.interval.ms=50")
	n.createTopic("events", 1, nil)
	n.produce("events", 0, 10)
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = 1
	if resp := sendRequest[*kmsg.UnregisterBrokerResponse](n.raw(), req); resp.ErrorCode != 0 {
		t.Fatalf("error %d: %v", resp.ErrorCode, resp.ErrorMessage)
	}
	url := "http://" + n.HTTPAddr().String()
	must.Eventually(t, "the node is not ready", func() bool {
		status, body, _ := get(t, url+"/readyz", "")
		return status == http.StatusServiceUnavailable &&
			strings.Contains(body, "the broker is not registered any more (STALE_BROKER_EPOCH") &&
			strings.Contains(body, "restart it")
	})
	if status, body, _ := get(t, url+"/healthz", ""); status != http.StatusOK {
		t.Errorf("/healthz: got %d %q, want 200 because the controller still runs", status, body)
	}
	n.restart()
	n.produce("events", 10, 10)
	checkContiguous(t, "events", n.consume("events", 20), 20)
}

func TestPprofIsDisabledUnlessConfigured(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]int{"false": http.StatusNotFound, "true": http.StatusOK} {
		n := startNode(t, "moldau.http.listener=localhost:0", "moldau.http.pprof="+setting)
		status, _, _ := get(t, "http://"+n.HTTPAddr().String()+"/debug/pprof/goroutine?debug=1", "")
		if status != want {
			t.Errorf("moldau.http.pprof=%s: status %d, want %d", setting, status, want)
		}
	}
}

func TestPprofSamplesLocksOnlyDuringARequest(t *testing.T) {
	t.Parallel()
	n := startNode(t, "moldau.http.listener=localhost:0", "moldau.http.pprof=true")
	url := "http://" + n.HTTPAddr().String() + "/debug/pprof/"
	before := runtime.SetMutexProfileFraction(-1)
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	req := must.Get(http.NewRequestWithContext(ctx, http.MethodGet, url+"mutex?seconds=200", nil))(t)
	requests.Go(func() {
		if resp, err := http.DefaultClient.Do(req); err == nil {
			_ = resp.Body.Close()
		}
	})
	must.Eventually(t, "sampling is on", func() bool { return runtime.SetMutexProfileFraction(-1) == 1 })
	if status, _, _ := get(t, url+"mutex", ""); status != http.StatusConflict {
		t.Errorf("a concurrent request: status %d, want 409", status)
	}
	cancel()
	must.Eventually(t, "sampling is off", func() bool { return runtime.SetMutexProfileFraction(-1) == before })
	if status, body, _ := get(t, url+"block?seconds=1&debug=1", ""); status != http.StatusOK || body == "" {
		t.Errorf("the block profile: status %d with %d bytes", status, len(body))
	}
}

// Clients that repeatedly send garbage, or request topics that cannot be created, must not fill the disk with log
// lines.
func TestRepeatedLogLinesAreRateLimited(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New(), "default.replication.factor=3")
	var garbage, topics atomic.Int64
	n.cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		switch {
		case strings.Contains(string(line), "Closing connection that sent an invalid request"):
			garbage.Add(1)
		case strings.Contains(string(line), "Auto topic creation failed") &&
			strings.Contains(string(line), "lower default.replication.factor"):
			topics.Add(1)
		}
	}), nil))
	n.start()
	for range 200 {
		conn := n.dial("PLAINTEXT")
		_, _ = conn.Write([]byte("\xff\xff\xff\xff"))
		_, _ = io.ReadAll(conn)
		_ = conn.Close()
	}
	c := n.raw()
	begun := time.Now()
	for i := range 200 {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = true
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = kmsg.StringPtr("t" + string(rune('a'+i%26)) + string(rune('a'+i/26)))
		req.Topics = append(req.Topics, topic)
		sendRequest[*kmsg.MetadataResponse](c, req)
	}
	must.Eventually(t, "both problems are logged", func() bool { return garbage.Load() >= 1 && topics.Load() >= 20 })
	// The log rate limiter allows an initial burst of lines, and then one line per second.
	most := int64(20 + time.Since(begun)/time.Second + 30)
	if garbage.Load() > 4 || topics.Load() > most {
		// Expect fewer log lines for the malformed requests. They all come from one address, so the stricter per-client
		// rate limit applies.
		t.Errorf("%d and %d lines of 200 each, want 4 and %d at most", garbage.Load(), topics.Load(), most)
	}
}

type writerFunc func(line []byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// If the default HTTP port is in use and the user has not configured it, the node logs a warning and starts anyway.
func TestNodeWarnsAndStartsIfDefaultHTTPPortIsInUse(t *testing.T) {
	t.Parallel()
	if l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "localhost:9080"); err == nil {
		defer l.Close()
	}
	n := prepareNodeOn(t, memfs.New())
	n.cfg.Overrides = slices.DeleteFunc(n.cfg.Overrides, func(o string) bool { return o == "moldau.http.listener=" })
	var log bytes.Buffer
	n.cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	n.start()
	n.stop()
	if !strings.Contains(log.String(), "Set moldau.http.listener to another one") {
		t.Errorf("the log has no such warning: %s", log.String())
	}
}

func TestUnsupportedSettingsAreRejectedOrLogged(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]struct{ rejected, warned string }{
		"create.topic.policy.class.name=com.example.Policy": {
			rejected: "Java classes are not supported. Replace it with topic rules (moldau.topic.rule.NAME)",
		},
		"authorizer.class.name=com.example.Authorizer": {rejected: "which is built in"},
		"metric.reporters=com.example.Reporter": {
			warned: "metric.reporters (metrics are served in Prometheus format",
		},
		"metric.reporters=org.apache.kafka.common.metrics.JmxReporter": {},
		"num.io.threads=5": {
			warned: "num.io.threads (Moldau does not use these thread pools",
		},
	} {
		var log bytes.Buffer
		_, err := Config{Overrides: []string{setting}, Logger: slog.New(slog.NewTextHandler(&log, nil))}.resolve()
		if (err != nil) != (want.rejected != "") || err != nil && !strings.Contains(err.Error(), want.rejected) {
			t.Errorf("%s: %v, want %q", setting, err, want.rejected)
		}
		if (log.Len() > 0) != (want.warned != "") || !strings.Contains(log.String(), want.warned) {
			t.Errorf("%s: log %q, want %q", setting, log.String(), want.warned)
		}
	}
}
