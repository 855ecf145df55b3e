package node

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/nodehooks"
)

// These tests run in real time, because the goroutines that wait for the lock of a hung log would stop a virtual clock.

// hangDirB blocks all operations in the log directory /b until end is called.
func hangDirB(t *testing.T, files *faultfs.FS) (end func()) {
	hanging, end := context.WithCancel(t.Context())
	files.SetHook(func(op faultfs.Op) {
		if strings.HasPrefix(op.Path, "/b/") {
			<-hanging.Done()
		}
	})
	return end
}

// writeToEach writes one record to each of the partitions of a topic.
func writeToEach(ctx context.Context, client *kgo.Client, topic string, partitions ...int32) error {
	var records []*kgo.Record
	for _, p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p})
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

// One of the two disks of node 2 hangs. Its other disk has partitions without a further replica, and partitions whose
// ISR needs all replicas.
func TestHungDiskDoesNotBlockTheOtherDisk(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "log.dirs=/a,/b", "replica.lag.time.max.ms=3600000")
	files := faultfs.New(memfs.New())
	c.configs[1] = nodehooks.With(c.configs[1], nodehooks.Hooks{FS: files})
	c.start(0, 1, 2)
	sick, image := c.nodes[1], c.nodes[0].meta.metadata.Image
	// No timeout of the client can end a stall.
	client := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProduceRequestTimeout(must.Timeout),
		kgo.RequestTimeoutOverhead(must.Timeout))
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	all := []int32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}
	c.createTopic(client, "replicated", int32(len(all)), map[string]*string{"min.insync.replicas": new("2")})
	c.createTopic(client, "strict", int32(len(all)), map[string]*string{"min.insync.replicas": new("3")})
	createTopic(t, client, "single", int32(len(all)), 1, nil)
	for _, topic := range []string{"replicated", "strict", "single"} {
		must.OK(t, writeToEach(ctx, client, topic, all...))
	}
	onDiskA := func(topic string) (partitions []int32) {
		for _, p := range all {
			log, ok := sick.broker.logs.Log(kafka.TopicPartition{Topic: topic, Partition: p})
			if ok && log.LogDir() == "/a" {
				partitions = append(partitions, p)
			}
		}
		if len(partitions) == 0 {
			t.Fatalf("no partition of %s is in /a", topic)
		}
		return partitions
	}
	strict, single := onDiskA("strict"), onDiskA("single")

	end := hangDirB(t, files)
	must.OK(t, writeToEach(ctx, client, "replicated", all...))
	must.Eventually(t, "node 2 is demoted for its disk", func() bool {
		d, _ := image().Demotion(2)
		return d.Cause == operations.CauseDisk && strings.Contains(d.Detail, "/b")
	})
	must.OK(t, writeToEach(ctx, client, "strict", strict...))
	must.OK(t, writeToEach(ctx, client, "single", single...))
	known := seriesOf(sick.scrape())
	maps.Copy(known, seriesOf(c.nodes[c.awaitActiveController()].scrape()))
	for _, expr := range alertQueries(t) {
		if problems := checkQuery(expr, known); len(problems) > 0 && strings.Contains(expr, "moldau_node_demoted") {
			t.Errorf("%s: %v", expr, problems)
		}
	}

	end()
	must.OK(t, writeToEach(ctx, client, "strict", all...))
	ends := must.Get(kadm.NewClient(client).ListEndOffsets(ctx, "replicated", "strict"))(t)
	ends.Each(func(o kadm.ListedOffset) {
		want := int64(2)
		if o.Topic == "strict" && slices.Contains(strict, o.Partition) {
			want++
		}
		if o.Offset != want {
			t.Errorf("%s-%d has %d records, want %d: %v", o.Topic, o.Partition, o.Offset, want, o.Err)
		}
	})
}

// The event loop of the group coordinator waits for the disk.
func TestHungDiskDoesNotBlockTheClientsOfACoordinator(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "log.dirs=/b", "metadata.log.dir=/a", "offsets.topic.num.partitions=1")
	files := make([]*faultfs.FS, 3)
	for i := range files {
		files[i] = faultfs.New(memfs.New())
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: files[i]})
	}
	c.start(0, 1, 2)
	// No timeout of the client can end a stall.
	client := c.client(kgo.RequestTimeoutOverhead(must.Timeout), kgo.RetryTimeout(must.Timeout))
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	c.createTopic(client, "t", 1, nil)
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 0, -1)
	commit := func() error { return kadm.NewClient(client).CommitAllOffsets(ctx, "g", offsets) }
	must.OK(t, commit())
	coordinator := c.nodes[0].meta.metadata.Image().Partition(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic})

	defer hangDirB(t, files[coordinator.Leader-1])()
	must.OK(t, commit())
	if groups := must.Get(kadm.NewClient(client).ListGroups(ctx))(t); len(groups) != 1 {
		t.Errorf("got the groups %v", groups)
	}
}

// The broker follows no partition, so no leader can find it slow.
func TestLeaderIsDemotedForOneSlowDisk(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "log.dirs=/a,/b")
	files := make([]*faultfs.FS, 3)
	for i := range files {
		files[i] = faultfs.New(memfs.New())
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: files[i]})
	}
	c.start(0, 1, 2)
	client, image := c.client(), c.nodes[0].meta.metadata.Image
	c.createTopic(client, "t", 1, nil)
	tp := kafka.TopicPartition{Topic: "t"}
	must.OK(t, writeToEach(t.Context(), client, "t", 0))
	leader := image().Partition(tp).Leader
	sick := c.nodes[leader-1]
	if log, _ := sick.broker.logs.Log(tp); log.LogDir() != "/a" {
		t.Fatalf("the log is in %s", log.LogDir())
	}
	must.Eventually(t, "the leader knows the usual time of a write", func() bool {
		must.OK(t, writeToEach(t.Context(), client, "t", 0))
		return sick.sampler.Report().WriteTime > 0
	})
	files[leader-1].SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.Write && strings.HasPrefix(op.Path, "/a/") {
			time.Sleep(200 * time.Millisecond)
		}
	})
	must.Eventually(t, "the leader is demoted for its disk", func() bool {
		must.OK(t, writeToEach(t.Context(), client, "t", 0))
		d, _ := image().Demotion(leader)
		return d.Cause == operations.CauseSlowDisk && strings.Contains(d.Detail, "/a")
	})
}

func TestHungDiskDoesNotBlockTheShutdown(t *testing.T) {
	t.Parallel()
	files := faultfs.New(memfs.New())
	n := prepareNodeOn(t, files)
	node := must.Get(Start(t.Context(), n.cfg))(t)
	n.Node = node
	n.createTopic("t", 2, nil)
	client, address := n.client(kgo.RecordPartitioner(kgo.ManualPartitioner())), node.Addr("CONTROLLER").String()
	must.OK(t, writeToEach(t.Context(), client, "t", 0, 1))

	end := hangDirB(t, files)
	var writing sync.WaitGroup
	writing.Go(func() { _ = writeToEach(t.Context(), client, "t", 0, 1) })
	must.Eventually(t, "the node sees the symptom", func() bool { return len(node.sampler.Symptoms()) > 0 })
	if err := node.Shutdown(t.Context()); err == nil || !strings.Contains(err.Error(), "/b") {
		t.Errorf("got the error %v", err)
	}
	if conn, err := net.DialTimeout("tcp", address, time.Second); err == nil {
		t.Errorf("the port is still open: %v", conn.Close())
	}
	if _, err := files.Lock("/a/.lock"); err == nil {
		t.Error("the log directories are unlocked, although a write is pending")
	}
	client.Close()
	writing.Wait()
	end()
	must.Eventually(t, "the shutdown ends", func() error {
		lock, err := files.Lock("/a/.lock")
		if err != nil {
			return err
		}
		return lock.Close()
	})
}
