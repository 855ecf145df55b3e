package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/moldautest"
)

// With --wait, a script can run "cluster health" before the cluster is up.
func TestHealthCommandWithWaitFlagWaitsUntilClusterIsUp(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t)
	b.Stop()
	health := func(flags ...string) (code int, out string) {
		var stdout, stderr bytes.Buffer
		code = cli.Main(append([]string{"cluster", "health", "-b", b.Addr()}, flags...), strings.NewReader(""),
			&stdout, &stderr)
		return code, stdout.String() + stderr.String()
	}
	if code, out := health(); code != 1 {
		t.Errorf("got exit code %d for a cluster that is down, want 1: %s", code, out)
	}
	waited := make(chan string)
	go func() {
		code, out := health("--wait", "1m")
		if code == 0 {
			out = ""
		}
		waited <- out
	}()
	b.Start()
	if out := <-waited; out != "" {
		t.Error(out)
	}
}

func TestUnreadableLogDirectoriesAreReported(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("orders", 1))
	b.Inject(moldautest.Fault{Error: "UNKNOWN_SERVER_ERROR"}, "DescribeLogDirs")
	var out bytes.Buffer
	code := cli.Main([]string{"cluster", "health", "-b", b.Addr()}, strings.NewReader(""), &out, &out)
	if code != 4 || !strings.Contains(out.String(), "is unknown: the disks of broker 1 could not be read") {
		t.Errorf("got exit code %d and:\n%s", code, &out)
	}
	// The console shows this snapshot.
	snapshot, err := admin.New(b.Client(), admin.Options{}).Snapshot(t.Context())
	if err != nil || snapshot.TopicsErr == nil {
		t.Errorf("got %+v and the error %v, want a snapshot that reports missing sizes", snapshot, err)
	}
}
