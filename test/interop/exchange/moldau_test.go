//go:build e2e

package exchange

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/test/harness/apachekafka"
	harness "moldau.dev/moldau/test/harness/moldau"
)

var (
	kafka      *apachekafka.Install
	kafkaError error
	binary     string
)

func TestMain(m *testing.M) {
	kafka, kafkaError = apachekafka.Find()
	os.Exit(harness.Main(m, &binary))
}

// broker is a running Apache Kafka or Moldau process.
type broker interface {
	Stop(ctx context.Context) error
	Kill() error
	Output() string
}

// moldau is a running moldau process.
type moldau struct {
	cmd    *exec.Cmd
	exited chan struct{}
	err    error

	mu  sync.Mutex // mu guards log.
	log strings.Builder
}

// startMoldau starts moldau with the given server.properties and waits until it is ready.
func startMoldau(ctx context.Context, properties string) (*moldau, error) {
	m := &moldau{
		cmd:    exec.Command(binary, "start", properties, "--override", "moldau.http.listener="),
		exited: make(chan struct{}),
	}
	// Remove inherited KAFKA_ environment variables, because the node would read them as settings.
	m.cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KAFKA_") })
	stderr, err := m.cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := m.cmd.Start(); err != nil {
		return nil, err
	}
	ready := make(chan struct{})
	go func() {
		markReady := sync.OnceFunc(func() { close(ready) })
		lines := bufio.NewScanner(stderr)
		for lines.Buffer(nil, 1<<20); lines.Scan(); {
			m.mu.Lock()
			m.log.WriteString(lines.Text() + "\n")
			m.mu.Unlock()
			if strings.Contains(lines.Text(), `msg="Node is ready"`) {
				markReady()
			}
		}
		m.err = m.cmd.Wait()
		close(m.exited)
	}()
	select {
	case <-ready:
		return m, nil
	case <-m.exited:
		return nil, fmt.Errorf("moldau exited during startup: %w\n%s", m.err, m.Output())
	case <-ctx.Done():
		err := ctx.Err()
		return nil, fmt.Errorf("moldau did not become ready: %w\n%s", errors.Join(err, m.Kill()), m.Output())
	}
}

func (m *moldau) Output() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.log.String()
}

func (m *moldau) Stop(ctx context.Context) error {
	if err := m.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-m.exited:
		return m.err
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("moldau did not stop: %w\n%s", ctx.Err(), m.Output()), m.Kill())
	}
}

func (m *moldau) Kill() error {
	select {
	case <-m.exited:
		return nil
	default:
	}
	_ = m.cmd.Process.Kill() // The error is ignored because the process may already have exited.
	<-m.exited
	return nil
}

// startTimeout and stopTimeout bound each start and stop of either broker.
const startTimeout, stopTimeout = 90 * time.Second, 60 * time.Second
