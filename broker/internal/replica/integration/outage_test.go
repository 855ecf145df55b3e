package integration

import (
	"bytes"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// keepCache simulates a process crash, in which the kernel keeps all written data.
var keepCache = memfs.CrashOptions{KeepPercent: 100}

func (tc *testCluster) expectNoLeader() {
	tc.t.Helper()
	time.Sleep(time.Minute)
	if tc.controller.partition().Leader != kafka.NoNode {
		tc.fatalf("a leader was elected while a replica with acknowledged records is missing")
	}
}

func (tc *testCluster) expectRecords(want []byte) {
	tc.t.Helper()
	tc.await("a leader", func() bool { return tc.leader() != nil })
	r, err := tc.leader().manager().Replica(events)
	if err != nil {
		tc.t.Fatal(err)
	}
	if got := tc.readAll(r, 0); !bytes.Equal(got, want) {
		tc.fatalf("%d of %d bytes are left", len(got), len(want))
	}
}

func (tc *testCluster) produceAndConverge(batches int) []byte {
	tc.produce(batches)
	tc.await("the replicas to converge", tc.converged)
	return tc.equalRecords()
}

func TestElectionWaitsForTheOnlyReplicaWithAllRecords(t *testing.T) {
	for complete := kafka.NodeID(1); complete <= 3; complete++ {
		inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
			want := tc.produceAndConverge(5)
			kept := tc.live()[complete-1].disk.CrashClone(keepCache)
			for id, disk := range tc.crash(memfs.CrashOptions{}, tc.live()...) {
				if id != complete {
					tc.start(id, disk)
				}
			}
			tc.expectNoLeader()
			tc.start(complete, kept)
			tc.expectRecords(want)
		})
	}
}

func TestElectionDoesNotWaitForReplicaThatLeftISRBeforeOutage(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		want := tc.produceAndConverge(5)
		tc.live()[2].stopAndExpire()
		for id, disk := range tc.crash(memfs.CrashOptions{}, tc.live()...) {
			tc.start(id, disk)
		}
		tc.expectRecords(want)
	})
}

func TestLogsCountAsDurableInElectionOnlyIfFlushMessagesWasSetBeforeCrash(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		topic := topicConfig()
		if enabled {
			topic.FlushMessages = 1
		}
		inCluster(t, topic, func(t *testing.T, tc *testCluster) {
			want := tc.produceAndConverge(5)
			previous := tc.live()
			disks := tc.crash(memfs.CrashOptions{}, previous...)
			for _, b := range previous {
				<-b.done
			}
			tc.topic.FlushMessages = 1
			tc.start(1, disks[1])
			tc.start(2, disks[2])
			if enabled {
				tc.expectRecords(want)
			} else {
				tc.expectNoLeader()
			}
		})
	}
}

func TestEligibleReplicaThatLostItsLogDoesNotLead(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		want := tc.produceAndConverge(5)
		previous := tc.live()
		previous[2].stopAndExpire()
		previous[1].stopAndExpire()
		if err := previous[1].disk.RemoveAll("/data/" + events.String()); err != nil {
			t.Fatal(err)
		}
		disks := tc.crash(keepCache, previous[0]) // The leader crashes before broker 2 has replicated the log.
		tc.startAfter(previous[1].epoch, 2, previous[1].disk)
		tc.expectNoLeader()
		tc.start(1, disks[1])
		tc.expectRecords(want)
	})
}

func TestStaleReplicaIsNotElectedWhileOtherReplicasAreDown(t *testing.T) {
	topic := topicConfig()
	topic.FlushMessages = 1
	inCluster(t, topic, func(t *testing.T, tc *testCluster) {
		tc.produceAndConverge(1)
		backup := tc.live()[2].disk.CrashClone(keepCache)
		want := tc.produceAndConverge(9)
		disks := tc.crash(memfs.CrashOptions{}, tc.live()...)
		tc.start(3, backup)
		tc.expectNoLeader()
		tc.start(1, disks[1])
		tc.expectRecords(want)
	})
}
