package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/record"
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

func TestOnlyAppendsOutsideTheBackgroundWorkOfNodesAreMeasured(t *testing.T) {
	t.Parallel()
	n := startNode(t, securedSettings()...)
	must.Get(kadm.NewClient(n.client(loginAs("root"))).CreateTopic(t.Context(), 1, 1, nil, "t"))(t)
	background := n.shared.background
	claim := kgo.SoftwareNameAndVersion("test"+extension.BackgroundSuffix, "1")
	// isMeasured sends some requests, whose records are appended unless the user lacks the permission.
	isMeasured := func(cl *kgo.Client) bool {
		before := background.Stats().Observed
		for range 20 {
			background.Delay(admission.Scrub)
			batch := record.NewBuilder(record.NewOptions(0))
			batch.Append(time.Now().UnixMilli(), nil, nil)
			req := kmsg.NewPtrProduceRequest()
			req.Acks, req.Topics = -1, []kmsg.ProduceRequestTopic{{
				Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}},
			}}
			must.Get(cl.SeedBrokers()[0].Request(t.Context(), req))(t)
		}
		return background.Stats().Observed > before
	}
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(kmsg.Produce.Int16(), 12)
	root := n.client(loginAs("root"), kgo.MaxVersions(byName), kgo.ClientID("connector-producer-debezium-0"))
	alice := n.client(loginAs("alice"), kgo.MaxVersions(byName), claim)
	if isMeasured(n.client(loginAs("root"), kgo.MaxVersions(byName), claim)) || isMeasured(alice) {
		t.Error("background work or a denied request is measured")
	}
	must.Eventually(t, "a producer is measured", func() bool { return isMeasured(root) })
	acls := kadm.NewACLs().Allow("User:alice").Topics("t").Operations(kadm.OpWrite).
		ResourcePatternType(kadm.ACLPatternLiteral)
	must.Get(kadm.NewClient(root).CreateACLs(t.Context(), acls))(t)
	must.Eventually(t, "the claim of a user is ignored", func() bool { return isMeasured(alice) })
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
