package replica_test

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// TestIdlePartition lets a partition to which nobody writes lose a follower, and get it back:
// the leader looks at it as long as there is something to decide. Hours later all are in sync,
// and stay so when the first record comes.
func TestIdlePartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		all := newBrokers(t, topicConfig())
		all.startAll(3)
		all.create()
		all.await("the replicas to be at rest", all.atRest)
		for range 3 {
			leader := all.controller.partition().Leader
			for _, b := range all.live() {
				if b.id != leader {
					disk := all.crash(memfs.CrashOptions{KeepPercent: 100}, b)[b.id]
					all.await("the follower to leave", func() bool { return !all.inSync() })
					all.start(b.id, disk)
					break
				}
			}
			all.await("the follower to be back", all.atRest)
			time.Sleep(2 * time.Hour)
			leaderEpoch := all.controller.partition().PartitionEpoch
			all.append()
			time.Sleep(2 * time.Minute)
			if p := all.controller.partition(); !all.atRest() || p.PartitionEpoch != leaderEpoch {
				all.fatalf("a record has come, and the in-sync replicas have changed")
			}
		}
	})
}

// append appends one record at the leader.
func (all *brokers) append() {
	all.t.Helper()
	leader := all.controller.partition().Leader
	for _, b := range all.live() {
		if b.id != leader {
			continue
		}
		r, err := b.manager().Replica(events)
		if err != nil {
			all.fatalf("%v", err)
		}
		batch := record.NewBuilder(record.NewOptions(0))
		batch.Append(time.Now().UnixMilli(), nil, []byte("record"))
		var appends replica.Appends
		if _, err = appends.Append(r, batch.Build(), replica.AcksAll, producerstate.Append{Origin: record.Client}); err != nil {
			all.fatalf("%v", err)
		}
		appends.Done()
	}
}
