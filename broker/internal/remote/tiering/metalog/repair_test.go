package metalog

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

func TestFinishedSegmentsAreWrittenAgainAfterTheirLoss(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const warning = "Cannot write lost remote log metadata again"
		lost, intact := storedIn(0), storedIn(1)
		c.createTopic(leader, leader)
		l, stop := c.run(memfs.New())
		must.OK(t, l.Append(c.briefly(), added(lost, 0, remotemeta.DeleteStarted),
			added(lost, 1, remotemeta.CopyFinished), added(lost, 2, remotemeta.CopyStarted)))
		must.OK(t, l.Append(c.briefly(), added(intact, 3, remotemeta.CopyFinished)))
		lose := func() { c.locked(func() { c.batches[0] = nil }) }

		// The Log keeps its position until it knows where the partition begins.
		c.fail(kmsg.ListOffsets, kerr.NotLeaderForPartition.Code)
		lose()
		time.Sleep(time.Second)
		c.logged.Want(c.t, "has lost records", 0)

		c.fail(kmsg.Produce, kerr.NotEnoughReplicas.Code)
		c.fail(kmsg.ListOffsets, 0)
		time.Sleep(requestTimeout * 5 / 2)
		c.logged.Want(c.t, warning, 1)
		c.fail(kmsg.Produce, 0)
		time.Sleep(3 * retries.Max)
		other, stopOther := c.run(memfs.New())
		must.OK(t, other.SyncAll(c.briefly()))
		stopOther()
		wantSegments(t, other, lost, "[1]")
		wantSegments(t, l, lost, "[0 1 2]")
		c.locked(func() {
			if c.end(1) != 1 {
				t.Errorf("the intact partition has %d records", c.end(1))
			}
		})

		// A repair that succeeds at once, or that a shutdown ends, is no reason for a warning.
		lose()
		time.Sleep(3 * retries.Max)
		c.logged.Want(c.t, "Wrote the known remote segments again", 2)
		c.fail(kmsg.Produce, kerr.NotEnoughReplicas.Code)
		lose()
		time.Sleep(retries.Max)
		stop()
		c.logged.Want(c.t, warning, 1)
	})
}

func TestRepairOfAPartitionThatNoLongerExistsEnds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createTopic(leader)
		l := c.open(memfs.New())
		l.lost = []int32{1}
		must.OK(t, l.repair(c.briefly(), 1))
	})
}
