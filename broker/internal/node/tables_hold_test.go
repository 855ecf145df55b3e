package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// heldTopic returns the configs of a topic whose records expire at once, so that only its table keeps them.
func heldTopic() map[string]*string {
	return map[string]*string{
		"iceberg.enable": new("true"), "remote.storage.enable": new("false"), "retention.bytes": new("0"),
		"internal.segment.bytes": new("2000"),
	}
}

// fillHeldTopic writes the offsets 0 to 49 to broker 1, with ten records in each segment. It builds the batches itself,
// because a producer may split them, which would move the segment boundaries.
func (n *testNode) fillHeldTopic(topic string) {
	n.t.Helper()
	c := n.raw()
	for range 5 {
		b := record.NewBuilder(record.NewOptions(0))
		for range 10 {
			b.Append(time.Now().UnixMilli(), nil, []byte(strings.Repeat("x", 100)))
		}
		must.OK(n.t, c.produceBatch(topic, 0, b.Build()))
	}
}

// reportTable plays the part of the node's table writer.
func (n *testNode) reportTable(topic string, p source.Progress) {
	n.t.Helper()
	n.broker.tables.Publish(awaitTable(n.t, n.broker.tables, topic).ID, p)
}

// wantHeldFrom applies retention to a topic that fillHeldTopic has filled, and checks the log start offset.
func (n *testNode) wantHeldFrom(topic string, want kafka.Offset, step string) {
	n.t.Helper()
	must.Eventually(n.t, "all records are committed", func() bool {
		return n.firstLog(topic).HighWatermark() == 50
	})
	log := n.firstLog(topic)
	_, err := log.DeleteOldSegments(time.Now())
	must.OK(n.t, err)
	if got := log.LogStartOffset(); got != want {
		n.t.Fatalf("%s: the log starts at %d, want %d", step, got, want)
	}
}

func TestTableHoldsBackRetentionOnEveryReplica(t *testing.T) {
	t.Parallel()
	store, c := memstore.New(), newTestCluster(t, 3, staticVoters, tierSettings...)
	for i := range c.configs {
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
	}
	c.start(0, 1, 2)
	client := c.client()
	assign := func(brokers ...int32) {
		t.Helper()
		result, err := kadm.NewClient(client).AlterPartitionAssignments(t.Context(),
			kadm.AlterPartitionAssignmentsReq{"events": {0: brokers}})
		must.OK(t, cmp.Or(err, result.Error()))
		for _, n := range c.nodes {
			must.Eventually(t, "the reassignment is complete", func() bool {
				_, hasLog := n.broker.logs.Log(eventsPartition)
				p, id := n.broker.replicas.Image().Partition(eventsPartition), n.shared.nodeID()
				return len(p.Replicas) == len(brokers) && hasLog == p.HasReplica(id) &&
					hasLog == slices.Contains(brokers, int32(id))
			})
		}
	}
	c.createTopic(client, "events", 1, heldTopic())
	assign(1)
	assign(1, 2)
	first, second, third := c.nodes[0], c.nodes[1], c.nodes[2]
	first.fillHeldTopic("events")
	second.wantHeldFrom("events", 0, "a follower without a report")
	first.reportTable("events", tableUpTo(15))
	first.wantHeldFrom("events", 10, "the leader")
	must.Eventually(t, "the follower has the leader's log start offset", func() bool {
		return second.firstLog("events").LogStartOffset() == 10
	})

	assign(2, 3)
	second.wantHeldFrom("events", 10, "the former follower")
	third.wantHeldFrom("events", 10, "the new replica")
	third.reportTable("events", tableUpTo(20))
	third.wantHeldFrom("events", 20, "a follower with a report")
}

func TestTableHoldsBackRetentionAfterRestartMoveAndRebuild(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New(), "log.dirs=/a,/b")
	n.alterLogDir("/a", kerr.UnknownTopicOrPartition)
	n.createTopic(moved.Topic, 1, heldTopic())
	n.fillHeldTopic(moved.Topic)
	n.reportTable(moved.Topic, tableUpTo(10))
	n.wantHeldFrom(moved.Topic, 10, "after a report")
	n.restart()
	n.wantHeldFrom(moved.Topic, 10, "after a restart")
	n.alterLogDir("/b", nil)
	n.awaitReplicaInDirs("/b")
	must.Eventually(t, "the replica uses the new log", func() bool {
		r, err := n.broker.replicas.Replica(moved)
		return err == nil && r.Log() == n.firstLog(moved.Topic)
	})
	n.wantHeldFrom(moved.Topic, 10, "after a move")
	n.reportTable(moved.Topic, tableUpTo(20))
	n.wantHeldFrom(moved.Topic, 20, "after a report to the moved log")

	setRetention := func(bytes int64) {
		t.Helper()
		must.OK(t, n.alterTopic(moved.Topic, "retention.bytes", fmt.Sprint(bytes)))
		must.Eventually(t, "the log has the new retention", func() bool {
			return n.firstLog(moved.Topic).Config().RetentionBytes == bytes
		})
	}
	setRetention(-1)
	n.wantHeldFrom(moved.Topic, 20, "without retention")
	n.reportTable(moved.Topic, tableUpTo(50))
	n.reportTable(moved.Topic, source.Progress{}) // The writer has found that the table was deleted.
	setRetention(0)
	n.wantHeldFrom(moved.Topic, 20, "after the deletion of the table")
}

func TestTopicConfigChangesDuringLogRecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := grownCluster(t, 2, 1)
		controller, v := nodes[0].node, nodes[1]
		nodes[0].createTopic("events", 2)
		v.stop()
		disk, resume := faultfs.New(v.fs()), make(chan struct{})
		disk.SetHook(func(op faultfs.Op) {
			if strings.HasSuffix(op.Path, ".log") && strings.Contains(op.Path, "events-0") {
				<-resume
			}
		})
		v.cfg = nodehooks.With(v.cfg, nodehooks.Hooks{FS: disk})
		startNodes(v)
		state := v.state()

		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "events",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}},
		}}
		_, err := peer.DoOnce(t.Context(), controller.broker.brokerPeers(), "node1:9092", req)
		time.Sleep(settleTime)
		close(resume)
		<-v.started
		if err := cmp.Or(err, v.err); err != nil || state != "starting" {
			t.Fatalf("the node was %s during the change, and the error is %v", state, err)
		}
		if log, _ := v.node.broker.logs.Log(eventsPartition); log.Config().RetentionMs != -1 {
			t.Errorf("the log has retention.ms=%d, want -1", log.Config().RetentionMs)
		}
	})
}
