//go:build e2e

package process

import (
	"context"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/moldau"
)

var previous = flag.String("previous", "", "the absolute `path` of the binary of the last release")

// A cluster that the last release has created is upgraded, rolled back and upgraded again, one node at a time and under
// load. The producers must see no errors, and no record may be lost or duplicated. At the rollback, the metadata
// contains everything that the last release does not know: a decommission, a move of the balancer, and its settings.
func TestUpgradeAndRollback(t *testing.T) {
	if *previous == "" {
		t.Skip("run make upgrade-test, or pass -previous")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	// Frequent snapshots make each version read the snapshots of the other one, and not only its log.
	common := []string{"metadata.log.max.record.bytes.between.snapshots=1024"}
	current := slices.Concat(common, []string{"moldau.shutdown.wait.ms=30000", "moldau.balancer.delay.ms=3600000"})
	c := startClusterOf(t, *previous, common...)
	finish := c.startLoad(ctx)

	t.Log("upgrade")
	c.binary, c.overrides = binary, current
	c.roll(ctx)

	t.Log("decommission a broker, and let the balancer begin to fill another one")
	leaving := c.startBroker(4, t.TempDir())
	c.awaitCommand(ctx, "cluster decommission 4 --yes", "")
	stop(t, leaving)
	c.awaitCommand(ctx,
		"configs set broker default moldau.balancer.delay.ms=0 moldau.balancer.throttle.bytes.per.second=1", "")
	dir := t.TempDir()
	added := c.startBroker(5, dir)
	c.awaitCommand(ctx, "cluster balancer status -o json", `"topic": "`+rollingTopic+`"`)

	t.Log("rollback")
	c.binary, c.overrides = *previous, common
	stop(t, added)
	added = c.startBroker(5, dir)
	c.roll(ctx)
	// The last release knows no throttle for the balancer's moves, so it completes them.
	c.awaitCommand(ctx, "partitions status -o json", `^\[\]`)
	c.awaitCommand(ctx, "cluster nodes", `(?m)^ +5 .* up +\d+ +[1-9]`)

	t.Log("second upgrade")
	c.binary, c.overrides = binary, current
	c.roll(ctx)
	c.awaitCommand(ctx, "cluster decommission -o json", `"nodeId": 4,\s+"phase": "complete"`)

	finish()
	stop(t, added)
	c.stop(ctx)
}

// startBroker starts a node that is only a broker, and waits until it is ready.
func (c *cluster) startBroker(id int, dir string) *moldau.Process {
	c.t.Helper()
	p := c.launchNode(dir, fmt.Sprint("node.id=", id), "process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0")
	await(c.t, p)
	return p
}

// awaitCommand repeats a command of the current binary until it succeeds and its output matches the pattern.
func (c *cluster) awaitCommand(ctx context.Context, line, pattern string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	want := regexp.MustCompile(pattern)
	for {
		out, code := runCommand(c.t, c.nodes[0], strings.Fields(line)...)
		if code == 0 && want.MatchString(out) {
			return
		}
		if pause.For(ctx, 250*time.Millisecond) != nil {
			c.t.Fatalf("moldau %s: exit code %d, want 0 and the output %s:\n%s", line, code, pattern, out)
		}
	}
}
