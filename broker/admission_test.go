package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
)

// awaitCharged waits until the node has charged CPU time to each of the kinds.
func (n *testNode) awaitCharged(kinds ...admission.Kind) {
	n.t.Helper()
	for _, k := range kinds {
		must.Eventually(n.t, k.String()+" has passed through the admission control", func() bool {
			return n.scrape().value("moldau_background_cpu_seconds_total", "kind", k.String()) > 0
		})
	}
}

func TestCompactionPassesThroughTheAdmissionControl(t *testing.T) {
	t.Parallel()
	n := startNode(t, "log.cleaner.backoff.ms=10")
	n.createTopic("events", 1, map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("1")})
	cl := n.client()
	must.Eventually(t, "compaction has passed through the admission control", func() bool {
		produceBatches(t, cl, "k")
		return n.scrape().value("moldau_background_cpu_seconds_total", "kind", "compaction") > 0
	})
}

func TestWorkThatFreesDiskSpaceIsUrgentOnALowDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackgroundWork(func() *config.Broker { return &config.Broker{BackgroundMinCPUPercent: 10} })
		free := make(chan int64, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go w.watchDisks(ctx, func() []storage.DirInfo {
			return []storage.DirInfo{{TotalBytes: -1, UsableBytes: -1}, {TotalBytes: 1000, UsableBytes: <-free}}
		})
		for _, usable := range []int64{500, 90, 0, 110} {
			free <- usable
			w.checkDisks <- struct{}{}
			synctest.Wait()
			if urgent := w.limits().IsUrgent; urgent[admission.Upload] != (usable < 100) || urgent[admission.SQL] {
				t.Errorf("with %d free bytes of 1000, the urgent kinds are %v", usable, urgent)
			}
			time.Sleep(diskCheckInterval)
		}
	})
}
