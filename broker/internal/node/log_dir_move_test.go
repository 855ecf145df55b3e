package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

var moved = kafka.TopicPartition{Topic: "moved"}

// startNodeWithThreeDisks starts a node with three log directories and one partition. The partition is in /b, because
// AlterReplicaLogDirs requested that directory before the topic was created.
func startNodeWithThreeDisks(t *testing.T) (*testNode, *faultfs.FS) {
	t.Helper()
	disks := faultfs.New(memfs.New())
	n := prepareNodeOn(t, disks, "log.dirs=/a,/b,/c", "alter.log.dirs.replication.quota.window.size.seconds=3600",
		"num.replica.alter.log.dirs.threads=1")
	n.start()
	n.alterLogDir("/b", kerr.UnknownTopicOrPartition)
	n.createTopic(moved.Topic, 1, map[string]*string{"internal.segment.bytes": new("2000")})
	n.produce(moved.Topic, 0, 500, kgo.ProducerBatchMaxBytes(1000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	n.awaitReplicaInDirs("/b")
	return n, disks
}

func (n *testNode) alterLogDir(dir string, want error) {
	n.t.Helper()
	got, err := n.admin().AlterBrokerReplicaLogDirs(n.t.Context(), int32(n.shared.nodeID()),
		kadm.AlterReplicaLogDirsReq{dir: {moved.Topic: {0: {}}}})
	if err := cmp.Or(err, got[moved.Topic][0].Err); !errors.Is(err, want) {
		n.t.Fatalf("to %s: %v, want %v", dir, err, want)
	}
}

// awaitReplicaInDirs waits until the test partition has a leader and is in the log directory dirs[0], according to both
// DescribeLogDirs and the metadata. dirs[1:] describes the expected future replicas, in the form "/a begun=true
// behind=true". "begun" means that the future replica has data, and "behind" means that it has an offset lag.
func (n *testNode) awaitReplicaInDirs(dirs ...string) {
	n.t.Helper()
	admin := n.admin()
	must.Eventually(n.t, "the replica is in the expected log directories", func() bool {
		described, err := admin.DescribeBrokerLogDirs(n.t.Context(), int32(n.shared.nodeID()),
			kadm.TopicsSet{moved.Topic: {0: {}}})
		var got []string
		for _, p := range described.SortedPartitions() {
			if !p.IsFuture {
				got = slices.Insert(got, 0, p.Dir)
			} else {
				got = append(got, fmt.Sprintf("%s begun=%t behind=%t", p.Dir, p.Size > 0, p.OffsetLag > 0))
			}
		}
		p := n.meta.metadata.Image().Partition(moved)
		if err != nil || p == nil {
			return false
		}
		assigned, _ := p.Directory(n.shared.nodeID())
		return slices.Equal(got, dirs) && assigned == n.shared.dirs.IDs(dirs[:1])[0] && p.Leader != kafka.NoNode
	})
}

func (n *testNode) throttleMoves(rate int64) {
	n.t.Helper()
	_, err := n.admin().AlterBrokerConfigs(n.t.Context(), []kadm.AlterConfig{{
		Name:  "replica.alter.log.dirs.io.max.bytes.per.second",
		Value: new(fmt.Sprint(rate)),
	}})
	if err != nil {
		n.t.Fatal(err)
	}
	must.Eventually(n.t, "the throttle is applied", func() bool {
		n.meta.publisher.mu.Lock()
		defer n.meta.publisher.mu.Unlock()
		return n.shared.settings.Broker().ReplicaAlterLogDirsIOMaxBytesPerSecond == rate
	})
}

func TestThrottledLogDirMoveCanBeCanceledAndResumesAfterRestart(t *testing.T) {
	t.Parallel()
	n, _ := startNodeWithThreeDisks(t)
	n.throttleMoves(0)
	n.alterLogDir("/d", kerr.LogDirNotFound)
	n.alterLogDir("/a", nil)
	n.awaitReplicaInDirs("/b", "/a begun=true behind=true")
	n.alterLogDir("/b", nil)
	n.awaitReplicaInDirs("/b")
	n.alterLogDir("/c", nil)
	n.awaitReplicaInDirs("/b", "/c begun=false behind=true")
	n.restart()
	n.awaitReplicaInDirs("/b", "/c begun=true behind=true")
	n.throttleMoves(1 << 30)
	n.awaitReplicaInDirs("/c")
	n.awaitCharged(admission.Move)
	checkContiguous(t, moved.Topic, n.consume(moved.Topic, 500), 500)
}

// A shutdown during a replica move between log directories must still count as a clean shutdown. This case is special
// because the checkpoint files of the destination directory list a partition that exists there only as a future
// replica.
func TestShutdownDuringLogDirMoveCountsAsCleanShutdown(t *testing.T) {
	t.Parallel()
	n, _ := startNodeWithThreeDisks(t)
	n.throttleMoves(0)
	n.alterLogDir("/a", nil)
	n.awaitReplicaInDirs("/b", "/a begun=true behind=true")
	dirs, want := n.shared.dirs, n.broker.lifecycle.BrokerEpoch()
	n.stop()
	if got := dirs.PreviousBrokerEpoch([]string{"/a", "/b", "/c"}); got != want {
		t.Errorf("the previous broker epoch is %d, want %d", got, want)
	}
}

// A disk fails while a replica is being moved between log directories, just after the controller has been told about
// the new directory. The partition must survive the failure.
func TestLogDirMoveSurvivesDiskFaults(t *testing.T) {
	t.Parallel()
	writes := []faultfs.Kind{faultfs.Write, faultfs.Create}
	for name, test := range map[string]struct {
		fault faultfs.Fault
		// in is the log directory that should hold the partition after the disk fault. It is empty if the partition
		// should stay offline until a restart.
		in string
	}{
		"the destination is full": {
			faultfs.Fault{Kinds: writes, Path: "/c/*/*500.snapshot", Err: syscall.ENOSPC},
			"/b",
		},
		"the destination fails": {faultfs.Fault{Kinds: writes, Path: "/c/*/*500.snapshot", Err: syscall.EIO}, "/b"},
		"the source is full": {
			faultfs.Fault{Kinds: append(writes, faultfs.Rename), Path: "/b/moved*", Times: 1, Err: syscall.ENOSPC},
			"/c",
		},
		"the source fails": {
			faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Rename}, Path: "/b/moved*", Err: syscall.EIO},
			"",
		},
		"the last step fails": {
			faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Rename}, Path: "/c/moved*", Err: syscall.EIO},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, disks := startNodeWithThreeDisks(t)
			injected := disks.Inject(test.fault)
			if strings.HasSuffix(name, "source is full") {
				disks.Inject(faultfs.Fault{Kinds: writes, Path: "/b/*/*", Err: syscall.ENOSPC})
			}
			n.alterLogDir("/c", nil)
			must.Eventually(t, "the fault is triggered", func() bool { return injected.Hits() > 0 })
			if test.in == "" {
				must.Eventually(t, "the partition has no leader", func() bool {
					return n.meta.metadata.Image().Partition(moved).Leader == kafka.NoNode
				})
				disks.Clear()
				n.restart()
			}
			n.awaitReplicaInDirs(cmp.Or(test.in, "/c"))
			n.produce(moved.Topic, 500, 10, kgo.MetadataMinAge(10*time.Millisecond))
			checkContiguous(t, moved.Topic, n.consume(moved.Topic, 510), 510)
		})
	}
}

// All replicas move back and forth between log directories while a client produces and the leader changes.
func TestReplicasMoveBetweenLogDirsUnderLoad(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "log.dirs=/a,/b")
	c.start(0, 1, 2)
	client := c.client(kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	admin := kadm.NewClient(client)
	must.Eventually(t, "every node has a replica", func() bool {
		// Ignore the CreateTopic error, because the enclosing loop retries until every node has a replica.
		_, _ = admin.CreateTopic(t.Context(), 1, 3,
			map[string]*string{"internal.segment.bytes": new("20000"), "flush.messages": new("3")}, moved.Topic)
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return len(n.broker.replicas.Replicas()) == 0 })
	})
	var produced atomic.Int64
	var stop atomic.Bool
	var producing sync.WaitGroup
	defer producing.Wait()
	defer stop.Store(true)
	producing.Go(func() {
		for ; !stop.Load(); produced.Add(1) {
			err := client.ProduceSync(t.Context(), &kgo.Record{
				Topic: moved.Topic,
				Value: fmt.Appendf(nil, "moved/%d", produced.Load()),
			}).FirstErr()
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	for round := range testtier.Pick[int32](4, 8) {
		before := produced.Load()
		must.Eventually(t, "more records are produced", func() bool { return produced.Load() > before+10 })
		dir := []string{"/b", "/a"}[round%2]
		for _, n := range c.nodes {
			n.alterLogDir(dir, nil)
		}
		if round%3 == 1 { // Try to change the leader. Errors are ignored because the controller may be busy.
			first := round / 3
			_, _ = admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{
				moved.Topic: {0: {first + 1, (first+1)%3 + 1, (first+2)%3 + 1}},
			})
			_, _ = admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, nil)
		}
		for _, n := range c.nodes {
			n.awaitReplicaInDirs(dir)
		}
	}
	stop.Store(true)
	producing.Wait()
	count := int(produced.Load())
	checkContiguous(t, moved.Topic, c.nodes[0].consume(moved.Topic, count), count)
	must.Eventually(t, "all replicas are identical", func() bool {
		first, _ := c.nodes[0].broker.logs.Log(moved)
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool {
			l, _ := n.broker.logs.Log(moved)
			return l.HighWatermark() != kafka.Offset(count) || l.Size() != first.Size()
		})
	})
}
