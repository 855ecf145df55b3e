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

// settings are those of both brokers.
var settings = map[string]string{
	"quota.window.size.seconds": fmt.Sprint(quotaWindow.Seconds()), "controller.quota.window.size.seconds": fmt.Sprint(quotaWindow.Seconds()),
	// Neither members expire nor does retention run while scenarios do, however slow the machine is.
	"group.consumer.session.timeout.ms": "1700000", "group.consumer.max.session.timeout.ms": "1700000",
	"group.share.session.timeout.ms": "1700000", "group.share.max.session.timeout.ms": "1700000",
	"group.streams.session.timeout.ms": "1700000", "group.streams.max.session.timeout.ms": "1700000",
	"log.initial.task.delay.ms": "3600000", "log.retention.check.interval.ms": "3600000", "log.segment.delete.delay.ms": "0",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms": "200",
	"group.min.session.timeout.ms":                                "100", "alter.log.dirs.replication.quota.window.size.seconds": "600", "num.replica.alter.log.dirs.threads": "1",
}

// startBoth starts the two brokers with the same settings. They stop with the
// test, if not before. Further log directories have the path of the first with a suffix.
func startBoth(t *testing.T, install *apachekafka.Install, suffixes ...string) (kafka, moldau *node) {
	t.Helper()
	return startBothWith(t, install, settings, nil, suffixes...)
}

// startBothWith takes other settings, and the login that they ask for, or nil.
func startBothWith(t *testing.T, install *apachekafka.Install, settings map[string]string, login sasl.Client, suffixes ...string) (kafka, moldau *node) {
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
	stopKafka := sync.OnceFunc(func() { stop(t, "Apache Kafka", running.Stop, running.Output) })
	t.Cleanup(stopKafka)
	stopMoldau := startMoldau(ctx, t, binary, moldauNode.PropertiesFile())
	both := func(name string, n *apachekafka.Node) *node {
		met, err := meet(t.Context(), name, n.Addr(), false, login)
		if err != nil {
			t.Fatal(err)
		}
		if met.atController, err = meet(t.Context(), name, n.ControllerAddr(), true, login); err != nil {
			t.Fatal(err)
		}
		return met
	}
	kafka, moldau = both("Apache Kafka", kafkaNode), both("Moldau", moldauNode)
	kafka.stop, kafka.dir = stopKafka, filepath.Join(dir, "kafka", "data")
	moldau.stop, moldau.dir = stopMoldau, filepath.Join(dir, "moldau", "data")
	return kafka, moldau
}

// stop ends a broker, and shows its log if the test has failed.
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

// startMoldau runs moldau with that server.properties until it serves. What it
// returns ends it, and is called at the end of the test anyway.
func startMoldau(ctx context.Context, t *testing.T, binary, properties string) (end func()) {
	t.Helper()
	cmd := exec.Command(binary, "start", properties, "--override", "moldau.http.listener=")
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KAFKA_") }) // They would be settings.
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var (
		mu     sync.Mutex // Guards log.
		log    strings.Builder
		ready  = make(chan struct{})
		exited = make(chan error, 1)
	)
	go func() {
		serves := sync.OnceFunc(func() { close(ready) })
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			mu.Lock()
			log.WriteString(lines.Text() + "\n")
			mu.Unlock()
			if strings.Contains(lines.Text(), `msg="Node is ready"`) {
				serves()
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
			_ = cmd.Process.Signal(syscall.SIGTERM) // It may have ended by itself, which exited tells.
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
		t.Fatalf("moldau ended while it started: %v\n%s", err, output())
	case <-ctx.Done():
		t.Fatal(fmt.Errorf("moldau does not serve: %w\n%s", ctx.Err(), output()))
	}
	return end
}
