//go:build e2e

package process

import (
	"context"
	"flag"
	"slices"
	"testing"
	"time"
)

var previous = flag.String("previous", "", "the absolute `path` of the binary of the last release")

// A cluster that the last release has created is upgraded, rolled back and upgraded again, one node at a time and under
// load. The producers must see no errors, and no record may be lost or duplicated.
func TestUpgradeAndRollback(t *testing.T) {
	if *previous == "" {
		t.Skip("run make upgrade-test, or pass -previous")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	// Frequent snapshots make each version read the snapshots of the other one, and not only its log.
	common := []string{"metadata.log.max.record.bytes.between.snapshots=1024"}
	current := slices.Concat(common, []string{"moldau.shutdown.wait.ms=30000"})
	c := startClusterOf(t, *previous, common...)
	finish := c.startLoad(ctx)

	t.Log("upgrade")
	c.binary, c.overrides = binary, current
	c.roll(ctx)

	t.Log("rollback")
	c.binary, c.overrides = *previous, common
	c.roll(ctx)

	t.Log("second upgrade")
	c.binary, c.overrides = binary, current
	c.roll(ctx)

	finish()
	c.stop(ctx)
}
