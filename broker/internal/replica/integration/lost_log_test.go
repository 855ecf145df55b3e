package integration

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// forEachLogLoss runs a test once for each way in which a stopped broker can lose a log.
func forEachLogLoss(t *testing.T, test func(tc *testCluster, lose func(*broker) *memfs.FS)) {
	t.Helper()
	for name, lose := range map[string]func(*broker) *memfs.FS{
		"disk replaced": func(b *broker) *memfs.FS { return nthDisk(b.cluster.t, b.id, 2) },
		"directory removed": func(b *broker) *memfs.FS {
			if err := b.disk.RemoveAll("/data/" + events.String()); err != nil {
				b.cluster.t.Fatal(err)
			}
			return b.disk
		},
		"directory removed after a crash": func(b *broker) *memfs.FS {
			// Simulate a log that was never synced, so that only the high watermark checkpoint shows that it had
			// records.
			if err := errors.Join(b.disk.RemoveAll("/data/"+events.String()),
				checkpoint.RemoveCleanShutdown(b.disk, "/data"),
				checkpoint.WriteOffsets(b.disk, "/data/"+checkpoint.RecoveryPointFile, nil)); err != nil {
				b.cluster.t.Fatal(err)
			}
			return b.disk
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
				tc.produce(5)
				want := tc.equalRecords()
				test(tc, lose)
				tc.await("the replicas to converge", tc.converged)
				if got := tc.equalRecords(); !bytes.Equal(got, want) {
					t.Errorf("%d of %d bytes are left", len(got), len(want))
				}
			})
		})
	}
}

// stopAndExpire stops a broker and waits until its session has expired.
func (b *broker) stopAndExpire() {
	b.kill()
	<-b.done
	time.Sleep(15 * time.Second)
}

func TestLostLogIsCopiedFromTheLeader(t *testing.T) {
	forEachLogLoss(t, func(tc *testCluster, lose func(*broker) *memfs.FS) {
		b := tc.leader()
		b.stopAndExpire()
		tc.start(b.id, lose(b))
	})
}

// The controller would normally elect the last known leader. If that broker has lost its log, the other replicas would
// truncate their logs to match its empty log.
func TestLastKnownLeaderIsNotElectedWithoutItsLog(t *testing.T) {
	forEachLogLoss(t, func(tc *testCluster, lose func(*broker) *memfs.FS) {
		previous := tc.live()
		for _, b := range previous {
			b.stopAndExpire()
		}
		tc.start(1, previous[0].disk)
		tc.start(2, previous[1].disk)
		tc.start(3, lose(previous[2]))
		time.Sleep(time.Minute)
		tc.electUnclean()
	})
}

// A broker detects that a log was lost because its checkpoint files still list the partition. The broker rewrites these
// files while the partition has no leader. It must still detect the loss after another restart.
func TestBrokerStillKnowsOfLostLogAfterRestart(t *testing.T) {
	forEachLogLoss(t, func(tc *testCluster, lose func(*broker) *memfs.FS) {
		previous := tc.live()
		for _, b := range previous {
			b.stopAndExpire()
		}
		disk := lose(previous[2])
		tc.start(3, disk)
		time.Sleep(15 * time.Second)
		tc.live()[0].stopAndExpire()
		tc.start(3, disk)
		time.Sleep(15 * time.Second)
		tc.start(1, previous[0].disk)
		tc.start(2, previous[1].disk)
		time.Sleep(15 * time.Second)
		tc.electUnclean()
	})
}

// An empty log directory does not prove that a disk is lost. The disk may just be unmounted.
func TestRecordsOutlastAStartWithoutAnyDisk(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		tc.produce(5)
		want, previous := tc.equalRecords(), tc.live()
		for _, b := range previous {
			b.stopAndExpire()
		}
		for _, b := range previous {
			tc.start(b.id, nthDisk(t, b.id, 2))
		}
		time.Sleep(time.Minute)
		for i, b := range tc.live() {
			b.stopAndExpire()
			tc.start(b.id, previous[i].disk)
			time.Sleep(15 * time.Second)
		}
		tc.await("the replicas to converge", tc.converged)
		if got := tc.equalRecords(); !bytes.Equal(got, want) {
			t.Errorf("%d of %d bytes are left", len(got), len(want))
		}
	})
}

// Broker 3 was the last in-sync replica, so the election does not wait for the other brokers. An old copy of its log
// must not count as that replica, even if the broker has run without any log in between.
func TestOutdatedLogIsNotElectedAfterALoss(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *broker) *memfs.FS{
		"disk replaced": func(t *testing.T, b *broker) *memfs.FS { return nthDisk(t, b.id, 3) },
		"directory removed": func(t *testing.T, b *broker) *memfs.FS {
			must.OK(t, b.disk.RemoveAll("/data/"+events.String()))
			return b.disk
		},
	} {
		for _, flushMessages := range []int64{1, math.MaxInt64} {
			t.Run(fmt.Sprint(name, ", flush.messages=", flushMessages), func(t *testing.T) {
				topic := topicConfig()
				topic.MinInSyncReplicas, topic.FlushMessages = 1, flushMessages
				inCluster(t, topic, func(t *testing.T, tc *testCluster) {
					tc.checkOutdatedLogIsNotElected(func(b *broker) *memfs.FS { return lose(t, b) })
				})
			})
		}
	}
}

func (tc *testCluster) checkOutdatedLogIsNotElected(lose func(*broker) *memfs.FS) {
	tc.produce(2)
	tc.await("the replicas to converge", tc.converged)
	old := tc.live()[2]
	old.stopAndExpire()
	tc.start(3, nthDisk(tc.t, 3, 2))
	tc.produce(2)
	tc.await("the replicas to converge", tc.converged)
	want, last := tc.equalRecords(), tc.live()
	for _, b := range last {
		b.stopAndExpire()
	}
	tc.start(3, lose(last[2]))
	time.Sleep(15 * time.Second)
	tc.live()[0].stopAndExpire()
	tc.start(3, old.disk)
	tc.start(1, last[0].disk)
	time.Sleep(15 * time.Second)
	if tc.leader() != nil {
		tc.fatalf("a leader was elected without broker 2, which has stayed in sync for longer than broker 1")
	}
	tc.start(2, last[1].disk)
	time.Sleep(15 * time.Second)
	tc.electUnclean()
	tc.await("the replicas to converge", tc.converged)
	if got := tc.equalRecords(); !bytes.Equal(got, want) {
		tc.t.Errorf("%d of %d bytes are left", len(got), len(want))
	}
}

func (tc *testCluster) electUnclean() {
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.ElectionType = 1 // Election type 1 is an unclean leader election.
	_, _ = tc.controller.do(func(c *controller.Core, now time.Time) controller.Result {
		return c.ElectLeaders(now, elect)
	})
}

func TestLeadershipMovesIfLogCannotBeOpened(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, topicConfig())
		tc.startAll(3)
		full := tc.live()[0]
		full.disk.SetCapacity(1)
		tc.create()
		tc.await("a leader", func() bool { return tc.leader() != nil })
		tc.produce(2)
		full.disk.SetCapacity(-1)
		tc.await("the replicas to converge", tc.converged)
	})
}

func TestReassignedPartitionIsNoLongerOffline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, topicConfig())
		tc.startAll(3)
		full := tc.live()[2]
		full.disk.SetCapacity(1)
		tc.create()
		tc.await("the failure", func() bool { return full.manager().NumOffline() == 1 })
		tc.reassign([]int32{1, 2})
		tc.await("NOT_LEADER_OR_FOLLOWER from the former replica", func() bool {
			_, err := full.manager().Replica(events)
			return errors.Is(err, kerr.NotLeaderForPartition)
		})
	})
}

// If the disks of all replicas fill up at the same time, each replica tells the controller that its log directory is
// lost. The partition must keep a leader, because clients could otherwise neither read nor delete records.
func TestPartitionHasALeaderWhenAllDisksAreFull(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		tc.produce(1)
		leader := tc.leader()
		r, err := leader.manager().Replica(events)
		if err != nil {
			t.Fatal(err)
		}
		write := func() (err error) {
			b := record.NewBuilder(record.NewOptions(0))
			b.Append(time.Now().UnixMilli(), nil, make([]byte, 3800))
			var appends replica.Appends
			defer appends.Done()
			_, err = appends.Append(r, b.Build(), replica.AcksLeader, producerstate.Append{Origin: record.Client})
			return err
		}
		for _, b := range tc.live()[1:] {
			b.disk.SetCapacity(1)
		}
		if err := errors.Join(write(), write()); err != nil {
			t.Fatal(err)
		}
		leader.disk.SetCapacity(1)
		if errors.Join(write(), write()) == nil {
			t.Fatal("an append to a full disk succeeded")
		}
		time.Sleep(time.Minute)
		if tc.controller.partition().Leader == kafka.NoNode {
			tc.fatalf("the partition has no leader")
		}
	})
}

// On a follower, CoordinatorLog must report a high watermark of 0. Otherwise a former coordinator could consider its
// writes committed, although the new leader has other records at those offsets.
func TestCoordinatorLogReportsZeroHighWatermarkOnFollower(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		tc.produce(1)
		tc.await("the replicas to converge", tc.converged)
		for _, b := range tc.live() {
			got := (replica.CoordinatorLog{Replicas: b.manager()}).HighWatermark(events)
			if (got > 0) != (b == tc.leader()) {
				t.Errorf("broker %d: %d", b.id, got)
			}
		}
	})
}

func TestReassignmentNeedsUncleanElectionIfOnlyReplicaIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, topicConfig())
		tc.replicationFactor = 1
		tc.startAll(2)
		tc.create()
		tc.live()[0].stopAndExpire()
		tc.start(1, nthDisk(t, 1, 2))
		tc.reassign([]int32{2})
		time.Sleep(time.Minute)
		if tc.leader() != nil {
			tc.fatalf("a replica with an empty log became the leader without an unclean election")
		}
		tc.electUnclean()
		tc.await("the replica to converge", tc.converged)
		tc.produce(1)
	})
}
