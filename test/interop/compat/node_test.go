//go:build e2e

package compat

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/test/harness/apachekafka"
)

const (
	startTimeout = 90 * time.Second
	stopTimeout  = 30 * time.Second
)

// settings is the default configuration of both Apache Kafka and Moldau.
var settings = map[string]string{
	"quota.window.size.seconds":            fmt.Sprint(quotaWindow.Seconds()),
	"controller.quota.window.size.seconds": fmt.Sprint(quotaWindow.Seconds()),
	// These long intervals prevent session expiry, retention and the producer snapshots of idle logs during the
	// scenarios, even on a slow machine.
	"log.flush.offset.checkpoint.interval.ms":                     "3600000",
	"group.consumer.session.timeout.ms":                           "1700000",
	"group.consumer.max.session.timeout.ms":                       "1700000",
	"group.share.session.timeout.ms":                              "1700000",
	"group.share.max.session.timeout.ms":                          "1700000",
	"group.streams.session.timeout.ms":                            "1700000",
	"group.streams.max.session.timeout.ms":                        "1700000",
	"log.initial.task.delay.ms":                                   "3600000",
	"log.retention.check.interval.ms":                             "3600000",
	"log.segment.delete.delay.ms":                                 "0",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms": "200",
	"group.min.session.timeout.ms":                                "100",
	"alter.log.dirs.replication.quota.window.size.seconds":        "600",
	"num.replica.alter.log.dirs.threads":                          "1",
}

// startBoth starts Apache Kafka and Moldau with the default settings. The test's cleanup stops them if they are still
// running. Each suffix adds a log directory, whose path is the first directory's path plus the suffix.
func startBoth(t *testing.T, install *apachekafka.Install, suffixes ...string) (kafka, moldau *node) {
	t.Helper()
	return startBothWith(t, install, settings, nil, suffixes...)
}

// startBothWith is like startBoth, but takes the settings and, if they require SASL, the credentials to log in with.
func startBothWith(
	t *testing.T, install *apachekafka.Install, settings map[string]string, login sasl.Client, suffixes ...string,
) (kafka, moldau *node) {
	t.Helper()
	binary := *binaryPath
	if binary == "" {
		t.Fatal("this test needs the moldau binary: run make compat, or pass -binary with an absolute path")
	}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	dir := t.TempDir()
	prepare := func(name string) *apachekafka.Node {
		work := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Join(work, "data"), 0o700); err != nil {
			t.Fatal(err)
		}
		dirs := []string{filepath.Join(work, "data")}
		for _, suffix := range suffixes {
			dirs = append(dirs, dirs[0]+suffix)
		}
		n, err := install.NewNode(apachekafka.Options{LogDirs: dirs, WorkDir: work, Properties: settings})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	kafkaNode, moldauNode := prepare("kafka"), prepare("moldau")
	if err := kafkaNode.Format(ctx, "4L6g3nShT-eMCtK--X86sw", ""); err != nil {
		t.Fatal(err)
	}
	running, err := kafkaNode.Start(ctx)
	if err != nil {
		t.Fatal(err)
	}
	stopKafka := sync.OnceFunc(func() { stop(t, kafkaName, running.Stop, running.Output) })
	t.Cleanup(stopKafka)
	stopMoldau := startMoldau(ctx, t, binary, moldauNode.PropertiesFile())
	both := func(name string, n *apachekafka.Node) *node {
		probed, err := probe(t.Context(), name, n.Addr(), false, login)
		if err != nil {
			t.Fatal(err)
		}
		if probed.atController, err = probe(t.Context(), name, n.ControllerAddr(), true, login); err != nil {
			t.Fatal(err)
		}
		return probed
	}
	kafka, moldau = both(kafkaName, kafkaNode), both("Moldau", moldauNode)
	kafka.stop, kafka.dir = stopKafka, filepath.Join(dir, "kafka", "data")
	moldau.stop, moldau.dir = stopMoldau, filepath.Join(dir, "moldau", "data")
	return kafka, moldau
}

// stop stops a broker. It prints the broker's log if the test has failed and COMPAT_LOGS is set.
func stop(t *testing.T, name string, stop func(context.Context) error, output func() string) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := stop(ctx); err != nil {
		t.Errorf("stop %s: %v", name, err)
	}
	if t.Failed() && os.Getenv("COMPAT_LOGS") != "" {
		t.Logf("log of %s:\n%s", name, output())
	}
}

// startMoldau starts moldau with the given server.properties and waits until it is ready. The returned function stops
// the process, and is also registered as a test cleanup.
func startMoldau(ctx context.Context, t *testing.T, binary, properties string) (end func()) {
	t.Helper()
	cmd := exec.Command(binary, "start", properties, "--override", "moldau.http.listener=")
	// Remove inherited KAFKA_ environment variables, because the node would read them as settings.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KAFKA_") })
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var (
		mu     sync.Mutex // mu guards log.
		log    strings.Builder
		ready  = make(chan struct{})
		exited = make(chan error, 1)
	)
	go func() {
		markReady := sync.OnceFunc(func() { close(ready) })
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			mu.Lock()
			log.WriteString(lines.Text() + "\n")
			mu.Unlock()
			if strings.Contains(lines.Text(), `msg="Node is ready"`) {
				markReady()
			}
		}
		exited <- cmd.Wait()
	}()
	output := func() string {
		mu.Lock()
		defer mu.Unlock()
		return log.String()
	}
	end = sync.OnceFunc(func() {
		stop(t, "Moldau", func(ctx context.Context) error {
			// Ignore the error. Sending SIGTERM fails if the process has already exited, and the select below handles
			// that case.
			_ = cmd.Process.Signal(syscall.SIGTERM)
			select {
			case err := <-exited:
				return err
			case <-ctx.Done():
				return errors.Join(ctx.Err(), cmd.Process.Kill())
			}
		}, output)
	})
	t.Cleanup(end)
	select {
	case <-ready:
	case err := <-exited:
		exited <- err
		t.Fatalf("moldau exited during startup: %v\n%s", err, output())
	case <-ctx.Done():
		t.Fatal(fmt.Errorf("moldau did not become ready: %w\n%s", ctx.Err(), output()))
	}
	return end
}
