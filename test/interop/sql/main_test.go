//go:build e2e

package sql

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary string
	tools  = flag.String("tools", "", "the directory into which 'make sql-test' has installed the clients")
)

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// node has the addresses of a running node, as host:port.
type node struct{ kafka, rest, postgres, http string }

func startNode(t *testing.T) node {
	t.Helper()
	addresses := testport.Addresses(t, 3)
	n := node{rest: addresses[0], postgres: addresses[1], http: addresses[2]}
	process, err := moldau.Start(t.Context(), moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
		"moldau.sql.listener=" + n.rest, "moldau.sql.postgres.listener=" + n.postgres, "moldau.sql.nice=0",
		"moldau.http.listener=" + n.http,
	}})
	if err != nil {
		t.Fatal(err)
	}
	stopAtCleanup(t, process)
	n.kafka = process.Addr()
	return n
}

func stopAtCleanup(t *testing.T, process *moldau.Process) {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := process.Stop(ctx); err != nil || t.Failed() {
			t.Errorf("the process exited with %v. Its log:\n%s", err, process.Output())
		}
	})
}

// execute runs statements with the shell.
func (n node) execute(t *testing.T, script string) {
	t.Helper()
	run(t, binary, "sql", "--server", "http://"+n.rest, "-e", script)
}

// run returns the output of a program, which must succeed.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	output, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, output)
	}
	return string(output)
}
