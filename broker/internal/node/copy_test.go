package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestCopiedClusterGetsNewLeaderEpochsAndProducerIDsOnce(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	c := startBackupCluster(t, store)
	n := c.nodes[0]
	c.createTopic(n.client(), "t", 1, nil)
	n.produce("t", 0, 1)
	if err := FormatCopy(c.configs[0], logdirs.CopyMark{ClusterID: "new"}); !errors.Is(err, ErrLogDirLocked) {
		t.Errorf("a running node: %v", err)
	}
	formerID, id := n.ClusterID(), kafka.NewUUID().String()
	restart := func(whileStopped func(*Config)) {
		for i := range c.configs {
			c.nodes[i].stopAbruptly()
		}
		for i := range c.configs {
			whileStopped(&c.configs[i])
		}
		c.start(0, 1, 2)
		n = c.nodes[0]
	}
	restart(func(cfg *Config) {
		if err := FormatCopy(*cfg, logdirs.CopyMark{ClusterID: formerID}); err == nil {
			t.Error("the copy has kept the ID of the original")
		}
		must.OK(t, FormatCopy(*cfg, logdirs.CopyMark{ClusterID: id, TakesOverStore: true}))
		cfg.Environ = nil
		store.Remove("_moldau/heartbeat") // This spares the copy the wait for the original.
	})
	awaitStoreOwnership(t, c)
	n.produce("t", 1, 1)
	restart(func(*Config) {})
	n.produce("t", 2, 1)
	r := n.consume("t", 3)[0]
	if n.ClusterID() != id || r[1].LeaderEpoch-r[0].LeaderEpoch < kafka.RestoreEpochGap ||
		r[2].LeaderEpoch-r[1].LeaderEpoch >= kafka.RestoreEpochGap || r[1].ProducerID-r[0].ProducerID < 1<<32 {
		t.Errorf("cluster %s has the records %+v", n.ClusterID(), []kgo.Record{*r[0], *r[1], *r[2]})
	}
}

// startVirtualStoreNode starts a node in virtual time, and waits for its first heartbeats.
func startVirtualStoreNode(t *testing.T, store *memstore.Store) *testNode {
	n := newBackupNode(t, store)
	n.useVirtualNetwork()
	n.start()
	time.Sleep(time.Minute)
	return n
}

// keepBeating writes the heartbeat of another process with the node ID of n, until stop is called.
func keepBeating(t *testing.T, n *testNode, store *memstore.Store) (stop func()) {
	ctx, stop := context.WithCancel(t.Context())
	suffix := fmt.Sprintf("\nnode %d process other\n", n.shared.nodeID())
	go func() {
		for ctx.Err() == nil {
			store.Put("_moldau/heartbeat", []byte(time.Now().Format(time.RFC3339Nano)+suffix))
			_ = pause.For(ctx, time.Second)
		}
	}()
	synctest.Wait() // The first heartbeat must exist before the caller starts a node.
	return stop
}

func (n *testNode) markCopy(takeOverStore bool) {
	mark := logdirs.CopyMark{ClusterID: kafka.NewUUID().String(), TakesOverStore: takeOverStore}
	must.OK(n.t, FormatCopy(n.cfg, mark))
}

func TestCopyTakesOverTheStoreOnlyOnRequestAndIfTheOriginalHasStopped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		n := startVirtualStoreNode(t, store)
		n.stop()
		n.cfg.Overrides = append(n.cfg.Overrides, "moldau.restore.force=true")
		n.markCopy(false)
		checkStartFails(t, n.cfg, "--take-over-store")
		n.markCopy(true)
		stopOriginal := keepBeating(t, n, store)
		checkStartFails(t, n.cfg, "this one is a copy")
		stopOriginal()
		checkStartFails(t, n.cfg, "this one is a copy") // The refusal has ended the request.
		n.markCopy(true)
		store.SetFaults(memstore.Faults{Latency: time.Minute})
		checkStartFails(t, n.cfg, "make the store available")
		store.SetFaults(memstore.Faults{})
		n.start()
		must.OK(t, n.broker.tier.CheckWritable())
	})
}

func TestRestoreAndCopyContinueAboveEachOther(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store)
	n.createTopic("t", 1, nil)
	n.produce("t", 0, 1)
	point := createBackup(t, n.client()).ID
	var epoch kafka.LeaderEpoch
	var producerID kafka.ProducerID
	checkHigher := func(step string) {
		image := n.broker.meta.metadata.Image()
		nextEpoch, nextID := image.Topic("t").Partition(0).LeaderEpoch, image.NextProducerID()
		if nextEpoch < epoch+kafka.RestoreEpochGap || nextID < producerID+1<<31 {
			t.Errorf("%s has the epoch %d after %d, and the ID %d after %d", step, nextEpoch, epoch, nextID, producerID)
		}
		epoch, producerID = nextEpoch, nextID
	}
	startCopy := func() {
		n.stop()
		store.Remove("_moldau/heartbeat")
		n.markCopy(true)
		store.SetFaults(memstore.Faults{Latency: time.Minute})
		checkStartFails(t, n.cfg, "make the store available")
		store.SetFaults(memstore.Faults{})
		n.start()
	}
	startCopy()
	checkHigher("the copy")
	n.stop()
	n = startBackupNode(t, store, "moldau.restore.point="+point, "moldau.restore.force=true")
	checkHigher("the restore")
	startCopy() // It still has moldau.restore.point.
	checkHigher("the copy of the restore")
}

func TestUnmarkedCopyThatWritesToTheStoreIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		n := startVirtualStoreNode(t, store)
		n.restart()
		for range 60 {
			time.Sleep(time.Second)
			must.OK(t, n.broker.tier.Health())
		}
		stopCopy := keepBeating(t, n, store)
		time.Sleep(time.Minute)
		store.SetFaults(memstore.Faults{Latency: 200 * time.Millisecond})
		for range 200 { // The error must also be reported while the broker is checking again.
			if err := n.broker.tier.Health(); err == nil || !strings.Contains(err.Error(), "a second cluster") {
				t.Fatalf("got the error %v", err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		stopCopy()
		time.Sleep(time.Minute)
		must.OK(t, n.broker.tier.Health())
	})
}
