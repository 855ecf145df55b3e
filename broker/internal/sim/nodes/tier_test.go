//go:build synctests

package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// TestClientsWorkWhileTheStoreHangs checks that only the readers of offloaded records need the store, even if a node
// restarts.
func TestClientsWorkWhileTheStoreHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := layout{roles: "xxx", logDirs: 1, latency: time.Millisecond, tier: eagerTier}
		l.tier.localRetention, l.tier.localLimit = "log.local.retention.ms", "5000"
		l.retriesAtOnce = true // After a back-off, a record can be offloaded, and its retry then needs the store.
		rng, c := sim.NewRNG(0), startCluster(t, l)
		c.runUnderLoad(rng, workloads, func() {
			time.Sleep(10 * time.Second)
			defer c.bucket.add(storeFault{inject: memstore.Always(memstore.Hang)})()
			time.Sleep(30 * time.Second)
			c.inject(rng, fault{"kill", weakens, (*injection).kill}, c.leader(keptTopic, 0), time.Second)
			c.awaitRecoveryOf(func(client string) bool { return !strings.HasPrefix(client, rereader) })
		})
	})
}

// TestFollowerStartsFromTheTierOnlyOnce changes the ISR while a follower waits for the store. If that made the follower
// fetch and start again, the first start would later remove the records that it has fetched since.
func TestFollowerStartsFromTheTierOnlyOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startCluster(t, layout{roles: "cbbb", logDirs: 1, latency: time.Millisecond, tier: eagerTier})
		c.runUnderLoad(sim.NewRNG(0), []workload{keptRecords}, func() {
			time.Sleep(10 * time.Second)
			replicas := c.image().Partition(kafka.TopicPartition{Topic: keptTopic}).Replicas
			victim, other := c.machines[replicas[1]-1], c.machines[replicas[2]-1]
			var blocked atomic.Bool
			c.bucket.add(storeFault{
				only: victim,
				hook: func(_ context.Context, _ *machine, op memstore.Op, at memstore.Phase) {
					if at == memstore.After && strings.Contains(op.Key, "/0/") &&
						strings.HasSuffix(op.Key, ".indexes") &&
						!blocked.Swap(true) {
						other.kill()
						other.release()
						time.Sleep(8 * time.Second)
					}
				},
			})
			victim.kill()
			victim.insertDisk()
			victim.release()
			time.Sleep(20 * time.Second)
		})
	})
}

// lateTiering enables tiered storage for one existing topic after another, if they were created without it.
func lateTiering(l *load) func() error {
	topics := []string{
		keptTopic, trimmedTopic, compactedTopic, uncleanTopic, paymentsTopic, balancesTopic, expiringTopic,
	}
	enable := func(topic string) error {
		ctx, cancel := context.WithTimeout(l.ctx, 2*sessionTimeout)
		defer cancel()
		resp, err := l.admin.AlterTopicConfigs(ctx,
			[]kadm.AlterConfig{{Name: "remote.storage.enable", Value: new("true")}}, topic)
		if err == nil {
			err = resp[0].Err
		}
		l.logEvent("enable tiered storage for %s: %v", topic, err)
		return err
	}
	for _, topic := range topics {
		if delay := l.UpTo(40 * time.Second); l.tier.late && l.image().Topic(topic) != nil {
			l.clients.Go(func() {
				for pause(l.working, delay) && enable(topic) != nil {
					delay = time.Second
				}
			})
		}
	}
	return func() error { return nil }
}

const expiringTopic = "expiring"

// expiringRecords checks that retention.bytes applies to the tier and the disk together, if the cluster has a store.
func expiringRecords(l *load) func() error {
	const retentionBytes = 30_000
	if !l.tier.enabled {
		return func() error { return nil }
	}
	l.createTopic(expiringTopic, 3, map[string]*string{"retention.bytes": new(fmt.Sprint(retentionBytes))})
	l.produce(1, expiringTopic)
	return func() error {
		for p := range int32(partitions) {
			tp := kafka.TopicPartition{Topic: expiringTopic, Partition: p}
			// The size of a segment that is partly in the tier is estimated, so allow for a small error.
			if start, batches := l.readWholeLog(tp); start > 0 && len(batches) < retentionBytes*9/10 {
				return fmt.Errorf("records are lost: retention has left %d bytes of %v", len(batches), tp)
			}
		}
		return nil
	}
}

// checkTimestampLookups compares ListOffsets with a search through all records of a partition.
func (l *load) checkTimestampLookups(records []*kgo.Record) {
	for i := 0; i < 3 && len(records) > 0; i++ {
		wanted := sim.Pick(l.RNG, records...)
		first := records[slices.IndexFunc(records, func(r *kgo.Record) bool {
			return !r.Timestamp.Before(wanted.Timestamp)
		})]
		var found kadm.ListedOffsets
		l.await(func(*cluster) (err error) {
			found, err = l.admin.ListOffsetsAfterMilli(l.ctx, wanted.Timestamp.UnixMilli(), first.Topic)
			return errors.Join(err, found.Error())
		})
		if got := found[first.Topic][first.Partition].Offset; got != first.Offset {
			l.must(fmt.Errorf("ListOffsets finds offset %d of %s-%d for %v, want %d",
				got, first.Topic, first.Partition, wanted.Timestamp, first.Offset))
		}
	}
}

// rereader is the prefix of the names of the clients that reread starts.
const rereader = "rereader-"

// reread reads the committed records of a topic from offset 0 again and again, if the cluster has a store. Each fetch
// goes to a random replica. newCheck returns the function that checks the records of one pass over one partition.
func (l *load) reread(topic string, newCheck func() func(*kgo.Record) error) {
	if !l.tier.enabled {
		return
	}
	cl, name := l.client(l.IntN(2)), rereader+topic
	var check func(*kgo.Record) error
	at := kgo.ProcessFetchPartitionOpts{Topic: topic, IsolationLevel: kgo.ReadCommitted()}
	l.repeat(name, time.Second, func(ctx context.Context, rng sim.RNG) {
		if check == nil {
			check, at.Partition, at.Offset = newCheck(), rng.Int32N(partitions), 0
		}
		for range 8 {
			m, fetched := l.fetchFromReplica(ctx, rng, cl, at)
			if fetched == nil {
				return
			}
			if fetched.LogStartOffset > 0 {
				l.check(fmt.Errorf("records are lost: %v has %s-%d from offset %d",
					m, topic, at.Partition, fetched.LogStartOffset))
			}
			result, next := kgo.ProcessFetchPartition(at, fetched, kgo.DefaultDecompressor(), nil)
			for _, r := range result.Records {
				if err := check(r); err != nil {
					l.check(fmt.Errorf("%w (fetched from %v at offset %d)", err, m, at.Offset))
				}
			}
			if result.Err == nil && (next > at.Offset || next >= fetched.LastStableOffset) {
				l.recordSuccess(name)
			}
			at.Offset = next
			if result.Err == nil && next >= fetched.LastStableOffset {
				check = nil
				return
			}
		}
	})
}

// fetchFromReplica sends one read_committed fetch to a random in-sync replica. The response is nil after a failure.
func (c *cluster) fetchFromReplica(
	ctx context.Context, rng sim.RNG, cl *kgo.Client, at kgo.ProcessFetchPartitionOpts,
) (*machine, *kmsg.FetchResponseTopicPartition) {
	topic := c.image().Topic(at.Topic)
	if topic == nil || len(topic.Partition(at.Partition).ISR) == 0 {
		return nil, nil
	}
	m := c.machines[sim.Pick(rng, topic.Partition(at.Partition).ISR...)-1]
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = at.Partition, at.Offset, sim.Pick[int32](rng, 1000, 1<<20, 1<<20)
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = int32(kafka.NoNode), 1, 1, 200
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, cl.SeedBrokers()[slices.Index(c.brokers, m)])
	if err != nil || len(resp.Topics) == 0 {
		return m, nil
	}
	return m, &resp.Topics[0].Partitions[0]
}

// TestRestartedBrokerHidesReplacedSegments starts a broker with an old snapshot of the remote log metadata. If it
// served a segment that compaction has replaced, a consumer would get a deleted value, and never its tombstone.
func TestRestartedBrokerHidesReplacedSegments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startCluster(t, layout{roles: "cbbb", logDirs: 1, latency: time.Millisecond, tier: eagerTier})
		defer c.cancel()
		tp := kafka.TopicPartition{Topic: "profiles"}
		c.createTopic(tp.Topic, 1, map[string]*string{
			"cleanup.policy": new("compact"), "min.cleanable.dirty.ratio": new("0"), "local.retention.ms": new("1000"),
		})
		rng, m := sim.NewRNG(0), c.leader(tp.Topic, 0)
		write := func(value []byte) {
			r := &kgo.Record{Topic: tp.Topic, Key: []byte("k"), Value: value}
			c.must(c.operator.ProduceSync(c.ctx, r).FirstErr())
			c.await(func(*cluster) error { return m.checkTierCompacted(tp) })
		}
		read := func() []byte {
			_, p := c.fetchFromReplica(c.ctx, rng, c.operator, kgo.ProcessFetchPartitionOpts{Topic: tp.Topic})
			if p == nil {
				return nil
			}
			if bytes.Contains(p.RecordBatches, []byte("deleted")) {
				c.must(errors.New("the broker serves a value that compaction has removed"))
			}
			return p.RecordBatches
		}
		write([]byte("deleted"))
		c.inject(rng, fault{"restart", weakens, (*injection).restart}, m, 20*time.Second)
		c.await(recovered...)
		c.bucket.add(storeFault{inject: func(op memstore.Op) memstore.Fault {
			if op.Kind == memstore.Delete { // A restore point also keeps replaced segments.
				return memstore.FailBefore
			}
			return memstore.None
		}})
		write(nil)

		m.hold()
		p, _ := m.current()
		p.files.Inject(faultfs.Fault{Path: "remote-log-metadata.*", Err: syscall.EMFILE})
		p.terminate()
		time.Sleep(20 * time.Second)
		var toBrokers []link
		for _, other := range c.brokers {
			toBrokers = append(toBrokers, link{m.host, other.host})
		}
		reconnect := c.network.cut(toBrokers...)
		m.release()
		for range 20 {
			time.Sleep(time.Second)
			read()
		}
		reconnect()
		c.await(func(*cluster) error {
			if len(read()) == 0 {
				return errors.New("the broker serves no records")
			}
			return nil
		})
	})
}
