package replica_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// afterEachLoss runs a test for each way in which a broker that has stopped loses a log.
func afterEachLoss(t *testing.T, test func(all *brokers, lose func(*broker) *memfs.FS)) {
	t.Helper()
	for name, lose := range map[string]func(*broker) *memfs.FS{
		"disk replaced": func(b *broker) *memfs.FS { return nthDisk(b.all.t, b.id, 2) },
		"directory removed": func(b *broker) *memfs.FS {
			if err := b.disk.RemoveAll("/data/" + events.String()); err != nil {
				b.all.t.Fatal(err)
			}
			return b.disk
		},
		"directory removed after a crash": func(b *broker) *memfs.FS {
			// Nothing was synced: only the high watermark tells of records.
			if err := errors.Join(b.disk.RemoveAll("/data/"+events.String()), checkpoint.RemoveCleanShutdown(b.disk, "/data"),
				checkpoint.WriteOffsets(b.disk, "/data/"+checkpoint.RecoveryPointFile, nil)); err != nil {
				b.all.t.Fatal(err)
			}
			return b.disk
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
				all.produce(5)
				want := all.equalRecords()
				test(all, lose)
				all.await("the replicas to be at rest", all.atRest)
				if got := all.equalRecords(); !bytes.Equal(got, want) {
					t.Errorf("%d of %d bytes are left", len(got), len(want))
				}
			})
		})
	}
}

// leave stops a broker and lets its session end.
func (b *broker) leave() {
	b.end()
	<-b.done
	time.Sleep(15 * time.Second)
}

func TestLostLogIsCopiedFromTheLeader(t *testing.T) {
	afterEachLoss(t, func(all *brokers, lose func(*broker) *memfs.FS) {
		b := all.leader()
		b.leave()
		all.start(b.id, lose(b))
	})
}

// The last leader is the controller's best guess, and the others would cut their logs to its.
func TestLastLeaderDoesNotLeadWithoutItsLog(t *testing.T) {
	afterEachLoss(t, func(all *brokers, lose func(*broker) *memfs.FS) {
		were := all.live()
		for _, b := range were {
			b.leave()
		}
		all.start(1, were[0].disk)
		all.start(2, were[1].disk)
		all.start(3, lose(were[2]))
		time.Sleep(time.Minute)
		all.electUnclean()
	})
}

// The checkpoints that tell of the loss are written anew, while another replica is waited for.
func TestLossOfALogOutlastsARestart(t *testing.T) {
	afterEachLoss(t, func(all *brokers, lose func(*broker) *memfs.FS) {
		were := all.live()
		for _, b := range were {
			b.leave()
		}
		disk := lose(were[2])
		all.start(3, disk)
		time.Sleep(15 * time.Second)
		all.live()[0].leave()
		all.start(3, disk)
		time.Sleep(15 * time.Second)
		all.start(1, were[0].disk)
		all.start(2, were[1].disk)
		time.Sleep(15 * time.Second)
		all.electUnclean()
	})
}

func (all *brokers) electUnclean() {
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.ElectionType = 1 // Unclean.
	_, _ = all.controller.do(func(c *controller.Core, now time.Time) controller.Result { return c.ElectLeaders(now, elect) })
}

func TestOthersLeadWhatABrokerCannotOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		all := newBrokers(t, topicConfig())
		all.startAll(3)
		full := all.live()[0]
		full.disk.SetCapacity(1)
		all.create()
		all.await("a leader", func() bool { return all.leader() != nil })
		all.produce(2)
		full.disk.SetCapacity(-1)
		all.await("the replicas to be at rest", all.atRest)
	})
}

func TestPartitionThatHasMovedAwayIsOfflineNoMore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		all := newBrokers(t, topicConfig())
		all.startAll(3)
		full := all.live()[2]
		full.disk.SetCapacity(1)
		all.create()
		all.await("the failure", func() bool { return full.manager().NumOffline() == 1 })
		all.reassign([]int32{1, 2})
		all.await("clients to be sent on", func() bool {
			_, err := full.manager().Replica(events)
			return errors.Is(err, kerr.NotLeaderForPartition)
		})
	})
}

// Disks of one size are full at the same moment, and each replica leaves the partition to the
// others. Without a leader nobody could read, nor delete records.
func TestPartitionHasALeaderWhenAllDisksAreFull(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		all.produce(1)
		leader := all.leader()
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
		for _, b := range all.live()[1:] {
			b.disk.SetCapacity(1)
		}
		if err := errors.Join(write(), write()); err != nil {
			t.Fatal(err)
		}
		leader.disk.SetCapacity(1)
		if errors.Join(write(), write()) == nil {
			t.Fatal("a full disk takes records")
		}
		time.Sleep(time.Minute)
		if all.controller.partition().Leader == kafka.NoNode {
			all.fatalf("nobody leads")
		}
	})
}

// What a follower knows to be committed may be other records than its coordinator has written.
func TestCoordinatorIsNotToldTheHighWatermarkOfAnotherLeader(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		all.produce(1)
		all.await("the replicas to be at rest", all.atRest)
		for _, b := range all.live() {
			if got := (replica.CoordinatorLog{Manager: b.manager()}).HighWatermark(events); (got > 0) != (b == all.leader()) {
				t.Errorf("broker %d: %d", b.id, got)
			}
		}
	})
}

func TestOnlyReplicaThatIsLostBeginsElsewhereWhenAsked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		all := newBrokers(t, topicConfig())
		all.replicated = 1
		all.startAll(2)
		all.create()
		all.live()[0].leave()
		all.start(1, nthDisk(t, 1, 2))
		all.reassign([]int32{2})
		time.Sleep(time.Minute)
		if all.leader() != nil {
			all.fatalf("an empty log leads unasked")
		}
		all.electUnclean()
		all.await("the replica to be at rest", all.atRest)
		all.produce(1)
	})
}
