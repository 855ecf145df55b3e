package replica_test

import (
	"bytes"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// keepCache is a crash of the process alone: the kernel keeps what was written.
var keepCache = memfs.CrashOptions{KeepPercent: 100}

func (all *brokers) expectNoLeader() {
	all.t.Helper()
	time.Sleep(time.Minute)
	if all.controller.partition().Leader != kafka.NoNode {
		all.fatalf("a leader was elected while a replica with acknowledged records is missing")
	}
}

func (all *brokers) expectRecords(want []byte) {
	all.t.Helper()
	all.await("a leader", func() bool { return all.leader() != nil })
	r, err := all.leader().manager().Replica(events)
	if err != nil {
		all.t.Fatal(err)
	}
	if got := all.readAll(r, 0); !bytes.Equal(got, want) {
		all.fatalf("%d of %d bytes are left", len(got), len(want))
	}
}

func (all *brokers) produceAndRest(batches int) []byte {
	all.produce(batches)
	all.await("the replicas to be at rest", all.atRest)
	return all.equalRecords()
}

func TestOnlyCompleteReplicaIsWaitedFor(t *testing.T) {
	for complete := kafka.NodeID(1); complete <= 3; complete++ {
		inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
			want := all.produceAndRest(5)
			kept := all.live()[complete-1].disk.CrashClone(keepCache)
			for id, disk := range all.crash(memfs.CrashOptions{}, all.live()...) {
				if id != complete {
					all.start(id, disk)
				}
			}
			all.expectNoLeader()
			all.start(complete, kept)
			all.expectRecords(want)
		})
	}
}

func TestReplicaThatLeftBeforeTheOutageIsNotWaitedFor(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		want := all.produceAndRest(5)
		all.live()[2].leave()
		for id, disk := range all.crash(memfs.CrashOptions{}, all.live()...) {
			all.start(id, disk)
		}
		all.expectRecords(want)
	})
}

func TestFlushMessagesEndsTheWaitOnlyIfItWasInForce(t *testing.T) {
	for _, inForce := range []bool{true, false} {
		topic := topicConfig()
		if inForce {
			topic.FlushMessages = 1
		}
		inCluster(t, topic, func(t *testing.T, all *brokers) {
			want := all.produceAndRest(5)
			were := all.live()
			disks := all.crash(memfs.CrashOptions{}, were...)
			for _, b := range were {
				<-b.done
			}
			all.topic.FlushMessages = 1
			all.start(1, disks[1])
			all.start(2, disks[2])
			if inForce {
				all.expectRecords(want)
			} else {
				all.expectNoLeader()
			}
		})
	}
}

func TestEligibleReplicaThatLostItsLogDoesNotLead(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		want := all.produceAndRest(5)
		were := all.live()
		were[2].leave()
		were[1].leave()
		if err := were[1].disk.RemoveAll("/data/" + events.String()); err != nil {
			t.Fatal(err)
		}
		disks := all.crash(keepCache, were[0]) // The leader is gone before broker 2 has copied the log.
		all.startAfter(were[1].epoch, 2, were[1].disk)
		all.expectNoLeader()
		all.start(1, disks[1])
		all.expectRecords(want)
	})
}

func TestDiskFromAnOldBackupDoesNotLeadAlone(t *testing.T) {
	topic := topicConfig()
	topic.FlushMessages = 1
	inCluster(t, topic, func(t *testing.T, all *brokers) {
		all.produceAndRest(1)
		backup := all.live()[2].disk.CrashClone(keepCache)
		want := all.produceAndRest(9)
		disks := all.crash(memfs.CrashOptions{}, all.live()...)
		all.start(3, backup)
		all.expectNoLeader()
		all.start(1, disks[1])
		all.expectRecords(want)
	})
}
