//go:build e2e

package process

import (
	"context"
	"flag"
	"regexp"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/moldau"
)

var previous = flag.String("previous", "", "the absolute `path` of the binary of the last release")

// A cluster that the last release has created is upgraded, rolled back and upgraded again, one node at a time and under
// load. The producers must see no errors, and no record may be lost or duplicated. At the rollback, the metadata
// contains a decommission, a move of the balancer, and its settings.
func TestUpgradeAndRollback(t *testing.T) {
	if *previous == "" {
		t.Skip("run make upgrade-test, or pass -previous")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	settings := []string{
		// Frequent snapshots make each version read the snapshots of the other one, and not only its log.
		"metadata.log.max.record.bytes.between.snapshots=1024",
		// Each version asks the controller of the other one whether it may stop.
		"moldau.shutdown.wait.ms=30000",
		"moldau.balancer.delay.ms=3600000",
	}
	c := newCluster(t, *previous, settings...)
	c.Start()
	finish := c.startLoad(ctx)

	t.Log("upgrade")
	c.Options = moldau.Options{Binary: binary, Overrides: settings}
	c.roll(ctx)

	t.Log("decommission a broker, and let the balancer begin to fill another one")
	leaving := c.NewBroker(4)
	leaving.Start()
	c.awaitCommand(ctx, "cluster decommission 4 --yes", "")
	stop(t, leaving.Process)
	c.awaitCommand(ctx,
		"configs set broker default moldau.balancer.delay.ms=0 moldau.balancer.throttle.bytes.per.second=1", "")
	added := c.NewBroker(5)
	added.Start()
	c.awaitCommand(ctx, "cluster balancer status -o json", `"topic": "`+rollingTopic+`"`)

	t.Log("rollback")
	c.Options = moldau.Options{Binary: *previous, Overrides: settings}
	stop(t, added.Process)
	added.Start()
	c.roll(ctx)
	// The last release completes the balancer's moves once the throttle allows it.
	c.awaitCommand(ctx, "configs set broker default moldau.balancer.throttle.bytes.per.second=100000000", "")
	c.awaitCommand(ctx, "partitions status -o json", `^\[\]`)
	c.awaitCommand(ctx, "cluster nodes", `(?m)^ +5 .* up +\d+ +[1-9]`)

	t.Log("second upgrade")
	c.Options = moldau.Options{Binary: binary, Overrides: settings}
	c.roll(ctx)
	c.awaitCommand(ctx, "cluster decommission -o json", `"nodeId": 4,\s+"phase": "complete"`)

	finish()
	stop(t, added.Process)
	c.stop(ctx)
}

// awaitCommand repeats a command of the current binary until it succeeds and its output matches the pattern.
func (c *cluster) awaitCommand(ctx context.Context, line, pattern string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	want := regexp.MustCompile(pattern)
	for {
		out, code := runCommand(c.t, c.Nodes[0].Process, strings.Fields(line)...)
		if code == 0 && want.MatchString(out) {
			return
		}
		if pause.For(ctx, 250*time.Millisecond) != nil {
			c.t.Fatalf("moldau %s: exit code %d, want 0 and the output %s:\n%s", line, code, pattern, out)
		}
	}
}
