package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// zonedCluster is a cluster in virtual time whose topics are diskless by default. Its testNode is the first node.
type zonedCluster struct {
	*testNode
	store *memstore.Store
	nodes []*virtualNode
}

// testZoned runs a test with one node for each letter in racks. The first node is the only controller.
func testZoned(t *testing.T, racks string, test func(*testing.T, *zonedCluster), overrides ...string) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		network := simnet.New()
		network.SetLatency(time.Millisecond)
		c := &zonedCluster{store: memstore.New()}
		c.nodes = newVirtualNodesOn(t, network, len(racks), map[string]string{
			"controller.quorum.voters": "1@node1:9093", "controller.quorum.auto.join.enable": "false",
		})
		for i, v := range c.nodes {
			if i > 0 {
				v.makeBrokerOnly()
			}
			v.cfg = nodehooks.With(v.cfg, nodehooks.Hooks{FS: v.fs(), OpenStore: c.store.Opener()})
			v.cfg.Overrides = slices.Concat(tierSettings, []string{
				"broker.rack=" + racks[i:i+1], "log.diskless.enable=true", "moldau.diskless.cleanup.interval.ms=2000",
				"remote.log.manager.task.interval.ms=200", "log.cleaner.backoff.ms=500",
				"rlmm.config.remote.log.metadata.topic.num.partitions=1",
			}, overrides)
		}
		c.launch(c.nodes...)
		test(t, c)
	})
}

func (c *zonedCluster) launch(nodes ...*virtualNode) {
	launchNodes(nodes...)
	for _, v := range nodes {
		<-v.started
		must.OK(v.t, v.err)
		must.Eventually(v.t, "the store is writable", v.node.broker.tier.CheckWritable)
	}
	first := c.nodes[0]
	c.testNode = &testNode{Node: first.node, t: first.t, dialOptions: []kgo.Opt{
		kgo.Dialer(first.cfg.Dial), kgo.SeedBrokers("node1:9092"), kgo.DisableClientMetrics(),
		kgo.DisableIdempotentWrite(),
	}}
}

// place creates the topic "events" with the given replicas for each partition.
func (c *zonedCluster) place(replicas ...[]int32) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: "events", NumPartitions: -1, ReplicationFactor: -1}
	for i, ids := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: ids})
	}
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	must.OK(c.t, kerr.ErrorForCode(must.Get(req.RequestWith(c.t.Context(), c.client()))(c.t).Topics[0].ErrorCode))
	time.Sleep(time.Second) // In virtual time, this lets all brokers apply the change.
}

func (c *zonedCluster) objects() []string {
	return slices.DeleteFunc(c.store.Keys(), func(key string) bool { return !strings.HasPrefix(key, objects.Prefix) })
}

func isObjectUpload(op memstore.Op) bool {
	return op.Kind == memstore.Create && strings.HasPrefix(op.Key, objects.Prefix)
}

// failUploads injects a fault into the next n uploads.
func (c *zonedCluster) failUploads(n int64, fault memstore.Fault) {
	var count atomic.Int64
	c.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if isObjectUpload(op) && count.Add(1) <= n {
			return fault
		}
		return memstore.None
	}})
}

// delayNextUpload delays the response to the next upload.
func (c *zonedCluster) delayNextUpload(delay time.Duration) {
	var isUsed atomic.Bool
	c.store.SetHook(func(_ context.Context, op memstore.Op, phase memstore.Phase) {
		if isObjectUpload(op) && phase == memstore.After && !isUsed.Swap(true) {
			time.Sleep(delay)
		}
	})
}

// sequenced returns a request with the record "events/N" of an idempotent producer, where N is the sequence number.
func sequenced(sequence int32) *kmsg.ProduceRequest {
	options := record.NewOptions(0)
	options.ProducerID, options.ProducerEpoch, options.BaseSequence = 7, 0, sequence
	b := record.NewBuilder(options)
	b.Append(time.Now().UnixMilli(), nil, fmt.Append(nil, "events/", sequence))
	return produceRequest("events", 0, b.Build())
}

// wantProduced reads Produce responses. Each element of want is an offset or an error.
func (c *virtualConn) wantProduced(want ...any) {
	c.t.Helper()
	for i := range want {
		p := c.receive(sequenced(0)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		var got any = int(p.BaseOffset)
		if p.ErrorCode != 0 {
			got = kerr.ErrorForCode(p.ErrorCode)
		}
		if got != want[i] {
			c.t.Fatalf("response %d has %v, want %v", i, got, want[i])
		}
	}
}

func (c *virtualConn) sendSequenced(sequences ...int32) {
	for _, sequence := range sequences {
		c.send(sequenced(sequence))
	}
}

// testBothPaths runs a test with a connection to the leader, and with one to a follower.
func testBothPaths(t *testing.T, test func(*testing.T, *zonedCluster, *virtualConn), overrides ...string) {
	t.Parallel()
	for i, rack := range []string{"a", "b"} {
		t.Run(rack, func(t *testing.T) {
			testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
				c.place([]int32{1, 2})
				test(t, c, dialVirtualNode(c.nodes[i], "app,zone="+rack))
			}, overrides...)
		})
	}
}

func TestDisklessRecordsSurviveTheLeader(t *testing.T) {
	testZoned(t, "abc", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{2, 1, 3})
		c.produce("events", 0, 5000, smallBatches()...)
		log := c.firstLog("events")
		if held := must.Get(log.References())(t); held.Count == 0 || log.Size() != held.Count*record.ReferenceSize {
			t.Fatalf("the follower has %d bytes and %d references", log.Size(), held.Count)
		}
		c.nodes[1].stop()
		checkContiguous(t, "events", c.consume("events", 5000), 5000)
	})
}

func TestDisklessBatchesKeepTheirOrderIfUploadsDoNot(t *testing.T) {
	testBothPaths(t, func(t *testing.T, c *zonedCluster, conn *virtualConn) {
		c.delayNextUpload(500 * time.Millisecond)
		conn.sendSequenced(0)
		must.Eventually(t, "the upload is stored", func() bool { return len(c.objects()) == 1 })
		conn.sendSequenced(1, 2, 1)
		conn.wantProduced(0, 1, 2, 1)
		checkContiguous(t, "events", c.consume("events", 3), 3)
	})
}

func TestDisklessBatchDoesNotOvertakeAFailedOne(t *testing.T) {
	testBothPaths(t, func(t *testing.T, c *zonedCluster, conn *virtualConn) {
		for _, first := range []int32{0, 2} { // The leader knows the producer only the second time.
			c.failUploads(3, memstore.FailAfter)
			for i := range int32(2) {
				conn.sendSequenced(first + i)
				conn.wantProduced(kerr.NotEnoughReplicas)
			}
			conn.sendSequenced(first, first+1)
			conn.wantProduced(int(first), int(first+1))
		}
		conn.sendSequenced(5)
		conn.wantProduced(kerr.OutOfOrderSequenceNumber)
		c.consolidate()
	})
}

func TestBatchDoesNotOvertakeAnUploadOnAnotherBroker(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1, 2})
		c.delayNextUpload(900 * time.Millisecond)
		leader, follower := dialVirtualNode(c.nodes[0], "zone=b"), dialVirtualNode(c.nodes[1], "zone=b")
		follower.sendSequenced(0)
		must.OK(t, c.alterTopic("events", "diskless.enable", "false"))
		leader.sendSequenced(1)
		leader.wantProduced(kerr.NotEnoughReplicas)
		follower.wantProduced(0)
		leader.sendSequenced(1)
		leader.wantProduced(1)
	})
}

func TestOrdinaryBatchDoesNotOvertakeADisklessOne(t *testing.T) {
	testBothPaths(t, func(t *testing.T, c *zonedCluster, conn *virtualConn) {
		c.delayNextUpload(900 * time.Millisecond)
		conn.sendSequenced(0)
		must.OK(t, c.alterTopic("events", "diskless.enable", "false"))
		time.Sleep(100 * time.Millisecond)
		conn.sendSequenced(1)
		conn.wantProduced(0, 1)
		conn.sendSequenced(2)
		conn.wantProduced(2)
		if got := c.objects(); len(got) != 1 {
			t.Errorf("only the first batch is diskless, but the objects are %v", got)
		}
		checkContiguous(t, "events", c.consume("events", 3), 3)
		must.Eventually(t, "the object is deleted", func() bool { return len(c.objects()) == 0 })
		must.OK(t, c.alterTopic("events", "diskless.enable", "true"))
		c.produce("events", 3, 1)
		checkContiguous(t, "events", c.consume("events", 4), 4)
	}, "moldau.store.all.topics=false")
}

func TestLateReferenceToADeletedObjectIsRefused(t *testing.T) {
	testBothPaths(t, func(t *testing.T, c *zonedCluster, conn *virtualConn) {
		c.delayNextUpload(10 * time.Second)
		conn.sendSequenced(0)
		conn.wantProduced(kerr.NotEnoughReplicas)
		if got := c.objects(); len(got) > 0 {
			t.Errorf("%v has not been deleted", got)
		}
	}, "moldau.diskless.upload.timeout.ms=100000")
}

func TestDisklessAcknowledgementWaitsForAllReplicas(t *testing.T) {
	testZoned(t, "abc", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1, 2, 3})
		// Make the log refuse all appends.
		(&testNode{Node: c.nodes[2].node, t: t}).firstLog("events").Follow(100)
		for i, rack := range []string{"a", "b"} {
			conn, req := dialVirtualNode(c.nodes[i], "zone="+rack), sequenced(int32(i))
			req.Acks, req.TimeoutMillis = 1, 500
			conn.send(req)
			conn.wantProduced(kerr.RequestTimedOut)
		}
	})
}

func TestQuietDisklessTopicWaitsOnlyForItsUpload(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		c.store.SetFaults(memstore.Faults{Latency: 50 * time.Millisecond})
		conn, began := dialVirtualNode(c.nodes[0], ""), time.Now()
		conn.sendSequenced(0)
		conn.wantProduced(0)
		if took := time.Since(began); took < 50*time.Millisecond || took > 55*time.Millisecond {
			t.Errorf("the request took %v of virtual time", took)
		}
		c.failUploads(1, memstore.Hang)
		conn.sendSequenced(1)
		conn.wantProduced(1) // The second attempt succeeds.
	})
}

func TestUploadsAreSharedAndPaced(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place(slices.Repeat([][]int32{{1}}, 50)...)
		conn := dialVirtualNode(c.nodes[0], "")
		for i := range int32(500) {
			req := sequenced(i / 50)
			req.Acks, req.Topics[0].Partitions[0].Partition = 0, i%50
			conn.send(req)
			time.Sleep(2 * time.Millisecond)
		}
		c.consume("events", 500)
		if n := len(c.objects()); n > 8+10 {
			t.Errorf("%d uploads in one second", n)
		}
	}, "moldau.diskless.upload.interval.ms=100")
}

func TestHangingStoreFillsOnlyTheDisklessBuffer(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		c.createTopic("plain", 1, map[string]*string{"diskless.enable": new("false")})
		c.failUploads(1000, memstore.Hang)
		b := record.NewBuilder(record.NewOptions(0))
		b.Append(time.Now().UnixMilli(), nil, make([]byte, 100_000))
		var conns []*virtualConn
		for i := range 30 {
			conns = append(conns, dialVirtualNode(c.nodes[0], ""))
			conns[i].send(produceRequest("events", 0, b.Build()))
		}
		c.produce("plain", 0, 10)
		if s := c.broker.diskless.Status(); s.BufferBytes < 1<<20 || s.BufferBytes > 1<<20+101_000 {
			t.Errorf("the buffer has %d bytes", s.BufferBytes)
		}
		for _, conn := range conns {
			conn.wantProduced(kerr.NotEnoughReplicas)
		}
		if s := c.broker.diskless.Status(); s.BufferBytes != 0 || s.RejectedBatches != 30 || s.UploadError == "" {
			t.Errorf("the status is %+v", s)
		}
		must.OK(t, c.alterTopic("events", "diskless.enable", "false"))
		c.produce("events", 0, 10)
		checkContiguous(t, "events", c.consume("events", 10), 10)
	}, "moldau.diskless.buffer.bytes=1048576")
}

func TestOneClientCannotFillTheDisklessBuffer(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		c.store.SetFaults(memstore.Faults{Latency: 500 * time.Millisecond})
		options := record.NewOptions(0)
		options.Codec = compress.Gzip
		b := record.NewBuilder(options)
		b.Append(time.Now().UnixMilli(), nil, make([]byte, 100_000))
		flood := produceRequest("events", 0, b.Build())
		flood.Topics[0].Partitions = slices.Repeat(flood.Topics[0].Partitions, 50)
		dialVirtualNode(c.nodes[0], "").send(flood)
		time.Sleep(100 * time.Millisecond)
		other := dialVirtualNode(c.nodes[0], "")
		other.sendSequenced(0)
		other.wantProduced(8) // Eight decompressed batches are three quarters of the buffer.
	}, "moldau.diskless.buffer.bytes=1048576", "compression.type=uncompressed")
}

func TestFirstUploadDoesNotWaitForThePeriodicCheckOfTheOwner(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{2})
		c.produce("events", 0, 1) // A leader with an empty log would first check the store for lost records.
		v := c.nodes[1]
		v.stop()
		c.store.SetFaults(memstore.Faults{Inject: func(memstore.Op) memstore.Fault { return memstore.FailBefore }})
		launchNodes(v)
		<-v.started
		must.OK(t, v.err)
		time.Sleep(20500 * time.Millisecond) // The broker is the leader again, and is between two checks.
		c.store.SetFaults(memstore.Faults{})
		if v.node.broker.tier.CheckWritable() == nil {
			t.Fatal("the broker already knows the owner")
		}
		conn := dialVirtualNode(v, "")
		conn.sendSequenced(0)
		conn.wantProduced(1)
	})
}

func TestClientCannotWriteAReference(t *testing.T) {
	testBothPaths(t, func(t *testing.T, c *zonedCluster, conn *virtualConn) {
		forged := record.NewReference(sequenced(0).Topics[0].Partitions[0].Records, record.ObjectID{Sequence: 1}, 0)
		conn.send(produceRequest("events", 0, forged))
		conn.sendSequenced(0)
		conn.wantProduced(kerr.UnsupportedCompressionType, 0)
	})
}

func TestDisklessTopicsWaitForTheSupportOfAllBrokers(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		other := c.nodes[1]
		other.stop()
		other.cfg.Overrides = []string{"moldau.store.url="}
		startNodes(other)
		c.place([]int32{1})
		c.produce("events", 0, 10)
		if s := c.broker.diskless.Status(); len(c.objects()) > 0 || !strings.Contains(s.Suspended, "broker 2") {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestBrokerWithAnotherStoreSuspendsDisklessTopicsAndKeepsItsSegments(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1, 2})
		other := c.nodes[1]
		restartWith := func(store *memstore.Store) {
			other.stop()
			other.cfg = nodehooks.With(other.cfg, nodehooks.Hooks{FS: other.fs(), OpenStore: store.Opener()})
			startNodes(other)
			time.Sleep(10 * time.Second)
		}
		// A broker that starts together with the first one creates an owner object in its own store.
		claimed := memstore.New()
		owner, _ := c.store.Get("_moldau/owners/1")
		claimed.Put("_moldau/owners/1", bytes.Replace(owner, []byte(`"claimId":"`), []byte(`"claimId":"2`), 1))
		must.OK(t, c.alterTopic("events", "local.retention.ms", "1000"))
		for i, store := range []*memstore.Store{memstore.New(), claimed} {
			restartWith(store)
			c.produce("events", 10*i, 10)
			time.Sleep(10 * time.Second)
			_, err := admin.New(c.client(), admin.Options{}).CreateBackup(t.Context())
			if err == nil || !strings.Contains(err.Error(), "is not the store") {
				t.Errorf("store %d: the backup has ended with %v", i, err)
			}
			keys := store.Keys()
			if s := c.broker.diskless.Status(); s.Uploads > 0 || !strings.Contains(s.Suspended, "broker 2") {
				t.Errorf("store %d: the status of the first broker is %+v", i, s)
			}
			follower := &testNode{Node: other.node, t: t}
			if got := follower.storeStatus().Error; !strings.Contains(got, "is not the store") || len(keys) != i {
				t.Errorf("store %d: the second broker has written %v, and reports %q", i, keys, got)
			}
			if !c.firstLog("events").HasOffloaded() || follower.firstLog("events").HasOffloaded() {
				t.Errorf("store %d: only the first broker should remove uploaded segments from its disk", i)
			}
		}
		restartWith(c.store)
		c.produce("events", 20, 10)
		if s := c.broker.diskless.Status(); s.Uploads == 0 || s.Suspended != "" {
			t.Errorf("with the same store, the status is %+v", s)
		}
	})
}

func TestDisklessSettingIsValidated(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.createTopic("events", 1, map[string]*string{"diskless.enable": new("true")})
		if err := c.alterTopic("events", "remote.log.copy.disable", "true"); !errors.Is(err, kerr.InvalidConfig) {
			t.Errorf("stopping the uploads: %v", err)
		}
		c.createTopic("_service", 1, nil)
		for _, topic := range []string{"_service", kafka.RemoteLogMetadataTopic} {
			if c.firstLog(topic).Config().Tier.Diskless {
				t.Errorf("%s is diskless", topic)
			}
		}
	})
}
