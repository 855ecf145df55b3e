package node

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// A broker that starts before its controller waits, reports the reason at /readyz, and continues when the controller is
// up.
func TestStartingBrokerReportsUnreachableController(t *testing.T) {
	t.Parallel()
	controllerAddress := testport.Address(t)
	lines, logged := io.Pipe()
	defer logged.Close()
	address := make(chan string, 1)
	go func() {
		for scanner := bufio.NewScanner(lines); scanner.Scan(); {
			if _, rest, ok := strings.Cut(scanner.Text(), "moldau.http.listener="); ok {
				address <- rest
			}
		}
	}()
	n := &testNode{t: t, cfg: Config{Logger: slog.New(slog.NewTextHandler(logged, nil)), Overrides: []string{
		"process.roles=broker", "node.id=2", "listeners=PLAINTEXT://localhost:0",
		"controller.quorum.bootstrap.servers=" + controllerAddress,
		"log.dirs=" + t.TempDir(), "moldau.http.listener=localhost:0",
	}}}
	started := make(chan error, 1)
	go func() {
		var err error
		n.Node, err = Start(t.Context(), n.cfg)
		started <- err
	}()
	url := "http://" + <-address + "/readyz"
	const want = "not ok\nstart: formatting the log directories: cannot reach any controller: " +
		"start them, or correct controller.quorum.bootstrap.servers ("
	must.Eventually(t, "/readyz reports the unreachable controller", func() bool {
		status, body, _ := get(t, url, "")
		return status == http.StatusServiceUnavailable &&
			strings.HasPrefix(body, want+controllerAddress+": connect: connection refused)")
	})
	controller := prepareNodeOn(t, memfs.New(), "process.roles=controller", "listeners=CONTROLLER://"+controllerAddress,
		"controller.quorum.bootstrap.servers="+controllerAddress)
	controller.start()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.stop)
	if status, body, _ := get(t, url, ""); status != http.StatusOK || body != "ok\n" {
		t.Errorf("/readyz of a ready node: got %d %q", status, body)
	}
}

func TestBrokerWaitsForControllersWithoutLimitByDefault(t *testing.T) {
	t.Parallel()
	for name, environ := range map[string][]string{"formatted": {"CLUSTER_ID=abc"}, "without a cluster ID": nil} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n := prepareNodeOn(t, memfs.New(), "process.roles=broker", "node.id=2",
					"listeners=PLAINTEXT://localhost:0", "controller.quorum.bootstrap.servers=127.0.0.1:9093")
				n.cfg.Environ = environ
				n.useVirtualNetwork()
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				if _, err := Start(ctx, n.cfg); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() == nil {
					t.Errorf("the broker has given up before its caller: %v", err)
				}
			})
		})
	}
}

func TestBrokerStartTimesOutWithoutControllers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const controller = "127.0.0.1:9093"
		n := prepareNodeOn(t, memfs.New(), "process.roles=broker", "node.id=2", "listeners=PLAINTEXT://localhost:0",
			"controller.quorum.bootstrap.servers="+controller, "initial.broker.registration.timeout.ms=300")
		n.cfg.Environ = []string{"CLUSTER_ID=abc"}
		n.useVirtualNetwork()
		_, err := Start(t.Context(), n.cfg)
		if err == nil || !strings.Contains(err.Error(), "cannot reach any controller") ||
			!strings.Contains(err.Error(), controller) {
			t.Errorf("got %v, want an error that names the unreachable controller", err)
		}
	})
}
