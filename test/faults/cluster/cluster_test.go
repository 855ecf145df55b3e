//go:build e2e

package cluster

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"
)

var (
	binary  = flag.String("binary", "", "the `path` of moldau; without it nothing is run")
	clients = flag.String("clients", "", "the `directory` that test/interop/clients/run has installed into")
	rounds  = flag.Int("rounds", 1, "how often each fault strikes each cluster")
	only    = flag.String("faults", "", "only the faults whose name matches this `regexp`")
	seed    = flag.Uint64("seed", 0, "chooses the order of faults and their victims; 0 for any")
	report  = flag.String("report", "", "the `file` to write the results to; empty for none")
)

// patience bounds every wait. It tells a cluster that is stuck from a machine that is busy.
const patience = 2 * time.Minute

// shape is of a cluster: all of its nodes are brokers, and the first ones controllers, too.
type shape struct{ nodes, voters int }

func (s shape) String() string { return fmt.Sprintf("%d nodes, %d voters", s.nodes, s.voters) }

var shapes = []shape{{3, 3}, {5, 3}, {5, 5}}

func TestMain(m *testing.M) {
	flag.Parse()
	if *binary != "" && os.Getenv(enclosedVariable) == "" {
		fmt.Fprintf(os.Stderr, "make namespaces: %v: run it as root on Linux, with util-linux\n", enclose())
		os.Exit(1)
	}
	m.Run()
}

const enclosedVariable = "MOLDAU_TEST_ENCLOSED"

// enclose starts this program anew as the first process of new namespaces. It returns only if it cannot.
func enclose() error {
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return os.ErrPermission
	}
	args := []string{unshare, "--net", "--mount", "--pid", "--kill-child", "--mount-proc"}
	return syscall.Exec(unshare, append(args, os.Args...), append(os.Environ(), enclosedVariable+"=1"))
}

func TestFaults(t *testing.T) {
	if *binary == "" {
		t.Skip("it needs root on Linux, Java and Python: make cluster")
	}
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("-seed %d", *seed)
	run(t, "mount", "-t", "tmpfs", "tmpfs", scratch)
	run(t, "ip", "link", "set", "lo", "up")
	results := make([]result, len(shapes))
	t.Cleanup(func() {
		if *report != "" {
			must(t, os.WriteFile(*report, []byte(page(results)), 0o644))
		}
	})
	for i, s := range shapes {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			endure(startCluster(t, i, s), &results[i])
		})
	}
}

// endure lets every fault strike a cluster under load, and judges after each.
func endure(c *cluster, r *result) {
	c.load = startLoad(c)
	c.load.awaitProgress()
	c.rest()
	r.survived = map[string]int{}
	chosen := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !regexp.MustCompile(*only).MatchString(f.name) })
	for range *rounds {
		for _, i := range c.random.Perm(len(chosen)) {
			c.load.resume()
			c.load.awaitProgress()
			c.logf("== %s", chosen[i].name)
			chosen[i].strike(c)
			c.logf("healed")
			c.load.awaitProgress()
			r.compared = c.rest()
			r.survived[chosen[i].name]++
		}
	}
	c.load.readAgain()
	c.load.table.awaitCleaning()
	r.count(c.load)
	c.load.stop()
	c.stop(c.nodes...)
	for _, n := range c.nodes {
		run(c.t, *binary, "log", "verify", n.dir())
	}
	r.passed = !c.t.Failed()
}

// eventually waits until there is no error. The test ends here if anything has failed meanwhile.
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
		case waited > patience:
			c.t.Fatalf("waited %v in vain for %s: %v", patience, what, err)
		}
	}
}

// logf logs with the time, by which the place in the nodes' logs is found.
func (c *cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
