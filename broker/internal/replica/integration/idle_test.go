package integration

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// A follower of a partition without traffic crashes, leaves the ISR and restarts. It must rejoin the ISR although no
// records arrive. Much later, all replicas must still be in sync and must stay in the ISR when a record arrives.
func TestFollowerOfIdlePartitionRejoinsAndStaysInISR(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, topicConfig())
		tc.startAll(3)
		tc.create()
		tc.await("the replicas to converge", tc.converged)
		for range 3 {
			leader := tc.controller.partition().Leader
			for _, b := range tc.live() {
				if b.id != leader {
					disk := tc.crash(memfs.CrashOptions{KeepPercent: 100}, b)[b.id]
					tc.await("the follower to leave", func() bool { return !tc.inSync() })
					tc.start(b.id, disk)
					break
				}
			}
			tc.await("the follower to be back", tc.converged)
			time.Sleep(testtier.Pick(5*time.Minute, 2*time.Hour))
			leaderEpoch := tc.controller.partition().PartitionEpoch
			tc.append()
			time.Sleep(2 * time.Minute)
			if p := tc.controller.partition(); !tc.converged() || p.PartitionEpoch != leaderEpoch {
				tc.fatalf("the ISR changed after a record was appended to an idle partition")
			}
		}
	})
}

// append appends one record at the leader.
func (tc *testCluster) append() {
	tc.t.Helper()
	leader := tc.controller.partition().Leader
	for _, b := range tc.live() {
		if b.id != leader {
			continue
		}
		r, err := b.manager().Replica(events)
		if err != nil {
			tc.fatalf("%v", err)
		}
		batch := record.NewBuilder(record.NewOptions(0))
		batch.Append(time.Now().UnixMilli(), nil, []byte("record"))
		var appends replica.Appends
		_, err = appends.Append(r, batch.Build(), replica.AcksAll, producerstate.Append{Origin: record.Client})
		if err != nil {
			tc.fatalf("%v", err)
		}
		appends.Done()
	}
}
