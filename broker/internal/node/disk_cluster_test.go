package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
)

// A log directory on one of three nodes fails or fills up while a client writes to all partitions. The directory holds
// both leader and follower replicas. The other nodes must take over leadership and commit records without that node. If
// the disk was only full, the node must rejoin the ISRs once there is space again.
func TestClusterSurvivesFailedOrFullDisk(t *testing.T) {
	t.Parallel()
	const partitions = 8
	for name, test := range map[string]struct {
		fault    faultfs.Fault
		recovers bool
	}{
		"failed": {
			faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync}, Path: "/b/*/*", Err: syscall.EIO},
			false,
		},
		"full": {
			faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write, faultfs.Create}, Path: "/b/*/*", Err: syscall.ENOSPC},
			true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// No timeout can end a stall of the producer, so the cluster must react to the disk error itself.
			c := newTestCluster(t, 3, staticVoters, "log.dirs=/a,/b", "replica.lag.time.max.ms=3600000",
				"log.dir.failure.timeout.ms=3600000")
			faulty := faultfs.New(memfs.New())
			c.configs[1] = nodehooks.With(c.configs[1], nodehooks.Hooks{FS: faulty})
			c.start(0, 1, 2)
			c.createTopic(c.client(), "events", partitions, map[string]*string{"min.insync.replicas": new("2")})
			topic := func() *metadata.Topic { return c.nodes[0].meta.metadata.Image().Topic("events") }
			inSync := func(node kafka.NodeID) (n int) {
				for _, p := range topic().Partitions() {
					if slices.Contains(p.ISR, node) {
						n++
					}
				}
				return n
			}

			ctx, cancel := context.WithCancel(t.Context())
			var producing sync.WaitGroup
			defer producing.Wait()
			defer cancel()
			rounds, slowest := make(chan struct{}), time.Duration(0)
			producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.RecordDeliveryTimeout(must.Timeout), kgo.ProduceRequestTimeout(must.Timeout))
			producing.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					var records []*kgo.Record
					for p := range int32(partitions) {
						records = append(records, &kgo.Record{Topic: "events", Partition: p, Value: fmt.Append(nil, i)})
					}
					before := time.Now()
					if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
						t.Errorf("round %d: %v", i, err)
						return
					}
					slowest = max(slowest, time.Since(before))
					select {
					case rounds <- struct{}{}:
					default:
					}
				}
			})
			must.Eventually(t, "node 2 is in every ISR", func() bool { return inSync(2) == partitions })
			<-rounds

			faulty.Inject(test.fault)
			must.Eventually(t, "node 2 has left an ISR", func() bool { return inSync(2) < partitions })
			for range 20 {
				<-rounds
			}
			for id, p := range topic().Partitions() {
				if p.Leader == kafka.NoNode || p.Leader == 2 && !slices.Contains(p.ISR, 2) {
					t.Errorf("partition %d: %+v", id, p)
				}
			}
			if n := inSync(2); n == 0 {
				t.Errorf("the partitions of the other directory are out of sync, too")
			}
			faulty.Clear()
			if test.recovers {
				must.Eventually(t, "node 2 is back in every ISR", func() bool { return inSync(2) == partitions })
			}
			<-rounds
			cancel()
			producing.Wait()
			t.Logf("the slowest round took %v", slowest)
			if slowest >= must.Timeout {
				t.Errorf("producers waited for %v", slowest)
			}
		})
	}
}
