//go:build e2e

package cluster

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

var (
	binary  = flag.String("binary", "", "`path` of the moldau binary; the test is skipped if it is empty")
	clients = flag.String("clients", "", "`directory` into which test/interop/clients/run installed the clients")
	rounds  = flag.Int("rounds", 1, "number of times to inject each fault into each cluster")
	only    = flag.String("faults", "", "inject only the faults whose names match this `regexp`")
	seed    = flag.Uint64("seed", 1, "seed that determines the order of the faults and the affected nodes")
	report  = flag.String("report", "", "`file` to write the report to; empty for no report")
)

// waitTimeout bounds every wait. It is long enough to distinguish a stuck cluster from a busy machine.
const waitTimeout = 2 * time.Minute

// topology is the size of a cluster. All nodes are brokers, and the first nodes are also voters.
type topology struct{ nodes, voters int }

func (s topology) String() string { return fmt.Sprintf("%d nodes, %d voters", s.nodes, s.voters) }

var topologies = []topology{{3, 3}, {5, 3}, {5, 5}}

func TestMain(m *testing.M) {
	flag.Parse()
	if *binary != "" && os.Getenv(inNamespacesEnv) == "" {
		fmt.Fprintf(os.Stderr,
			"cannot create namespaces: %v: run the test as root on Linux with util-linux installed\n",
			reexecInNamespaces())
		os.Exit(1)
	}
	m.Run()
}

const inNamespacesEnv = "MOLDAU_TEST_ENCLOSED"

// reexecInNamespaces re-executes the test binary as the first process in new namespaces. It returns only on failure.
func reexecInNamespaces() error {
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return os.ErrPermission
	}
	args := []string{unshare, "--net", "--mount", "--pid", "--kill-child=TERM", "--mount-proc"}
	return syscall.Exec(unshare, append(args, os.Args...), append(os.Environ(), inNamespacesEnv+"=1"))
}

// prepareNamespaces creates an empty scratch directory for a test. It skips the test unless the -binary flag is set.
func prepareNamespaces(t *testing.T) {
	if *binary == "" {
		t.Skip("requires root on Linux, Java and Python; run it with make cluster")
	}
	run(t, "mount", "-t", "tmpfs", "tmpfs", scratch)
	run(t, "ip", "link", "set", "lo", "up")
}

func TestClusterLosesNoDataUnderFaults(t *testing.T) {
	prepareNamespaces(t)
	t.Logf("-seed %d", *seed)
	results := make([]result, len(topologies))
	t.Cleanup(func() {
		if *report != "" {
			must.OK(t, os.WriteFile(*report, []byte(renderReport(results)), 0o644))
		}
	})
	for i, s := range topologies {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			injectFaults(startCluster(t, i, s, options{timeouts: shortTimeouts}), &results[i])
		})
	}
}

// injectFaults injects every selected fault into a cluster under load and verifies the cluster after each fault.
func injectFaults(c *cluster, r *result) {
	c.load = startLoad(c)
	c.load.awaitProgress()
	c.awaitRecoveryAndVerify()
	r.survived = map[string]int{}
	chosen := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return !regexp.MustCompile(*only).MatchString(f.name)
	})
	for range *rounds {
		for _, i := range c.rng.Perm(len(chosen)) {
			c.load.resume()
			c.load.awaitProgress()
			c.logf("== %s", chosen[i].name)
			chosen[i].inject(c)
			c.logf("fault removed")
			c.load.awaitProgress()
			r.compared = c.awaitRecoveryAndVerify()
			r.survived[chosen[i].name]++
		}
	}
	c.load.readAgain()
	c.load.table.awaitCleaning()
	r.recordLoad(c.load)
	c.load.stop()
	c.stop(c.nodes...)
	for _, n := range c.nodes {
		run(c.t, *binary, "log", "verify", n.dir())
	}
	r.passed = !c.t.Failed()
}

// eventually retries try until it returns nil. It stops the test if any failure is reported in the meantime.
func (c *cluster) eventually(what string, try func(context.Context) error) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		c.checkAlive()
		if c.t.Failed() {
			c.t.FailNow()
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), 3*requestTimeout)
		err := try(ctx)
		cancel()
		switch waited := time.Since(began); {
		case err == nil && waited > time.Second:
			c.logf("waited %.1fs for %s", waited.Seconds(), what)
			return
		case err == nil:
			return
		case waited > waitTimeout:
			c.t.Fatalf("timed out after %v waiting for %s: %v", waitTimeout, what, err)
		}
	}
}

// logf logs with a timestamp, so that the message can be matched with the nodes' logs.
func (c *cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}
