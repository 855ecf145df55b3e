package node

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func (c *zonedCluster) restartFirst() {
	c.stop()
	c.nodes[0].stop()
	c.launch(c.nodes[0])
}

// consolidate makes all records of "events" tiered segments, and waits until their objects are deleted.
func (c *zonedCluster) consolidate() {
	c.t.Helper()
	must.OK(c.t, c.alterTopic("events", "segment.ms", "1"))
	must.Eventually(c.t, "all objects are deleted", func() bool { return len(c.objects()) == 0 })
}

// fetchEvents fetches from the first partition of "events", and waits up to five seconds.
func (c *virtualConn) fetchEvents(offset int64, minBytes int32) ([]byte, error) {
	req := fetchRequest("events", 0)
	req.MaxWaitMillis, req.MinBytes, req.Topics[0].Partitions[0].FetchOffset = 5000, minBytes, offset
	p := c.call(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	return p.RecordBatches, kerr.ErrorForCode(p.ErrorCode)
}

func TestEachRackDownloadsAnObjectOnce(t *testing.T) {
	testZoned(t, "abb", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{2, 1, 3})
		conn := dialVirtualNode(c.nodes[0], "zone=a")
		for i := range 20 {
			conn.sendSequenced(int32(i))
			conn.wantProduced(i)
			for _, v := range c.nodes {
				if got := must.Get(dialVirtualNode(v, "").fetchEvents(int64(i), 1))(t); len(got) == 0 {
					t.Fatalf("offset %d is missing", i)
				}
			}
		}
		c.consolidate()
		var got []int64
		for _, v := range c.nodes {
			got = append(got, v.node.broker.diskless.Status().Downloads)
		}
		if got[0] != 0 || got[1]+got[2] != 20 {
			t.Errorf("the brokers have made %v downloads of 20 objects", got)
		}
		checkContiguous(t, "events", c.consume("events", 20), 20)
	})
}

func TestNewLeaderDownloadsABacklogOnceForAllPartitions(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place(slices.Repeat([][]int32{{1}}, 10)...)
		for i := range 30 {
			c.produce("events", 100*i, 100)
		}
		time.Sleep(61 * time.Second) // The objects are no longer recent.
		c.restartFirst()
		time.Sleep(70 * time.Second) // They have left the memory again.
		written := len(c.objects())
		c.consolidate()
		if got := c.broker.diskless.Status().Downloads; got != int64(written) {
			t.Errorf("%d downloads of %d objects", got, written)
		}
		checkContiguous(t, "events", c.consume("events", 3000), 3000)
		if cached := c.broker.diskless.Status().CacheBytes; cached != 0 {
			t.Errorf("the cache still has %d bytes", cached)
		}
	})
}

func TestSmallDisklessCacheLeadsToSegments(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		c.writeKeys("events", 20_000)
		c.consume("events", 20_000)
		if s := c.broker.diskless.Status(); s.CacheBytes > 1<<20+128<<10 {
			t.Errorf("the cache has %d bytes", s.CacheBytes)
		}
		c.awaitOffloaded("events")
	}, "moldau.diskless.cache.bytes=1048576", "moldau.diskless.upload.interval.ms=1")
}

func TestObjectsAreKeptForABrokerThatIsDown(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{2})
		c.produce("events", 0, 100)
		time.Sleep(10 * time.Second)
		c.nodes[1].stop()
		time.Sleep(20 * time.Second)
		if got := c.broker.diskless.Status().Cleanup; got.Deleted > 0 || !strings.Contains(got.Error, "broker 2") {
			t.Errorf("the cleanup is %+v", got)
		}
		c.launch(c.nodes[1])
		checkContiguous(t, "events", c.consume("events", 100), 100)
		must.Get(c.admin().DeleteTopic(t.Context(), "events"))(t)
		must.Eventually(t, "the objects are deleted", func() bool { return len(c.objects()) == 0 })
	})
}

func TestDamagedAndMissingObjectsAreReported(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		for i := range 5 {
			c.produce("events", i, 1)
		}
		keys := slices.Sorted(slices.Values(c.objects()))
		c.store.Damage(keys[1], record.HeaderSize+3)
		c.store.Remove(keys[2])
		other, _ := c.store.Get(keys[0])
		c.store.Put(keys[3], other)
		c.restartFirst()
		conn := dialVirtualNode(c.nodes[0], "")
		for offset, want := range []error{nil, kerr.CorruptMessage, kerr.KafkaStorageError, kerr.CorruptMessage, nil} {
			if got, err := conn.fetchEvents(int64(offset), 1); !errors.Is(err, want) || err == nil && len(got) == 0 {
				t.Errorf("offset %d: %d bytes and %v, want %v", offset, len(got), err, want)
			}
		}
		must.OK(t, c.alterTopic("events", "segment.ms", "1"))
		c.awaitPartitionError(keys[1])
		must.OK(t, deleteBelow(c.client(), "events", 4, time.Second))
		c.consolidate()
		c.consume("events", 1)
	})
}

func TestStoreCheckFindsDamagedDisklessObjects(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{2})
		for i := range 5 {
			c.produce("events", i, 1)
		}
		keys := slices.Sorted(slices.Values(c.objects()))
		intact, _ := c.store.Get(keys[0])
		c.store.Remove(keys[1])
		c.store.Put(keys[2], intact[:10])
		c.store.Damage(keys[3], record.HeaderSize+3)
		c.store.Put(keys[4], intact)
		wantDamage := func(verify bool, want ...int64) {
			t.Helper()
			var got []int64
			for _, d := range c.checkStore(storetag.CheckArgs{Verify: verify}).Damaged {
				got = append(got, d.StartOffset)
			}
			if !slices.Equal(got, want) {
				t.Errorf("with Verify=%t, the damaged offsets are %v, want %v", verify, got, want)
			}
		}
		wantDamage(false, 1, 2)
		wantDamage(true, 1, 2, 3, 4)
		must.OK(t, must.Get(c.admin().DeleteRecords(t.Context(), offsetsOf("events", 4)))(t).Error())
		wantDamage(false, 4)
	})
}

func TestDisklessRecordsAreReadWithoutTheCacheDirectory(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		must.OK(t, vfs.WriteFileAtomic(c.nodes[0].fs(), "/data/.diskless-cache", nil))
		c.place([]int32{1})
		c.produce("events", 0, 100)
		checkContiguous(t, "events", c.consume("events", 100), 100)
	})
}

func TestReferencesThatCannotBeUploadedAreKeptAndReported(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		c.produce("events", 0, 100)
		must.OK(t, c.alterTopic("events", "remote.storage.enable", "false", "remote.log.delete.on.disable", "true"))
		time.Sleep(10 * time.Second)
		c.awaitPartitionError("cannot become tiered segments")
		c.restartFirst()
		checkContiguous(t, "events", c.consume("events", 100), 100)
		must.OK(t, c.alterTopic("events", "remote.storage.enable", "true"))
		c.consolidate()
	})
}

func TestDisklessFetchWaitsForItsMinimumOfRecords(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		producer := dialVirtualNode(c.nodes[0], "")
		var producing sync.WaitGroup
		defer producing.Wait()
		producing.Go(func() {
			for i := range int32(5) {
				time.Sleep(300 * time.Millisecond)
				producer.sendSequenced(i)
			}
		})
		want := 5 * len(sequenced(0).Topics[0].Partitions[0].Records)
		if got := must.Get(dialVirtualNode(c.nodes[0], "").fetchEvents(0, int32(want)))(t); len(got) != want {
			t.Errorf("%d bytes, want %d", len(got), want)
		}
		producer.wantProduced(0, 1, 2, 3, 4)
	})
}

func TestDisklessLookupByTimeFindsTheRecord(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		conn := dialVirtualNode(c.nodes[0], "")
		base := time.Now().UnixMilli() - 1000
		for i, times := range [][]int64{{10, 40, 20}, {30, 60, 50}} {
			b := record.NewBuilder(record.NewOptions(0))
			for _, ms := range times {
				b.Append(base+ms, nil, nil)
			}
			conn.send(produceRequest("events", 0, b.Build()))
			conn.wantProduced(3 * i)
		}
		check := func(want map[int64]int64) {
			t.Helper()
			for timestamp, offset := range want {
				if got := c.offsetAt("events", timestamp); got != offset {
					t.Errorf("the offset for %d is %d, want %d", timestamp-base, got, offset)
				}
			}
		}
		check(map[int64]int64{base: 0, base + 15: 1, base + 41: 4, base + 61: -1, replica.MaxTimestamp: 4})
		must.OK(t, deleteBelow(c.client(), "events", 2, time.Second))
		for range 2 {
			check(map[int64]int64{base: 2, base + 25: 3, replica.MaxTimestamp: 4})
			c.consolidate()
		}
	})
}

func TestDisklessMaxTimestampCanBeOfADeletedRecord(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		conn, b := dialVirtualNode(c.nodes[0], ""), record.NewBuilder(record.NewOptions(0))
		for _, ageMs := range []int64{30, 10, 20} {
			b.Append(time.Now().UnixMilli()-ageMs, nil, nil)
		}
		conn.send(produceRequest("events", 0, b.Build()))
		conn.wantProduced(0)
		must.OK(t, deleteBelow(c.client(), "events", 2, time.Second))
		if got := c.offsetAt("events", replica.MaxTimestamp); got != 1 {
			t.Errorf("the offset is %d, want 1 as in an ordinary topic", got)
		}
	})
}

func TestNewDisklessTopicKeepsOldRecordsForOneRetentionCheck(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1})
		conn, b := dialVirtualNode(c.nodes[0], ""), record.NewBuilder(record.NewOptions(0))
		b.Append(1234, nil, nil)
		conn.send(produceRequest("events", 0, b.Build()))
		conn.wantProduced(0)
		for _, want := range []kafka.Offset{0, 1} {
			time.Sleep(4 * time.Second)
			if got := c.firstLog("events").LogStartOffset(); got != want {
				t.Errorf("the log starts at %d, want %d", got, want)
			}
		}
	}, "log.retention.check.interval.ms=6000")
}

func TestDisklessAppendTimeIsThatOfTheLeader(t *testing.T) {
	testBothPaths(t, func(t *testing.T, c *zonedCluster, conn *virtualConn) {
		c.delayNextUpload(500 * time.Millisecond)
		earliest := time.Now().UnixMilli() + 500
		reported := conn.call(sequenced(0)).(*kmsg.ProduceResponse).Topics[0].Partitions[0].LogAppendTime
		if got := c.consume("events", 1)[0][0].Timestamp.UnixMilli(); got != reported || got < earliest {
			t.Errorf("the record has the time %d, and the response %d; want at least %d", got, reported, earliest)
		}
	}, "log.message.timestamp.type=LogAppendTime")
}

func TestDisklessRetentionAndCompactionSeeTheRecords(t *testing.T) {
	testZoned(t, "a", func(t *testing.T, c *zonedCluster) {
		c.createTopic("sized", 1, map[string]*string{
			"internal.segment.bytes": new("20000"), "retention.bytes": new("50000"),
		})
		c.createTopic("events", 1, map[string]*string{
			"internal.segment.bytes": new("20000"), "cleanup.policy": new("compact"),
			"min.cleanable.dirty.ratio": new("0.01"), "max.compaction.lag.ms": new("5000"),
		})
		for topic, size := range map[string]int64{"sized": 70_000, "events": 3000} {
			c.writeKeys(topic, 2000)
			must.Eventually(t, topic+" has shrunk", func() bool {
				status, _ := c.broker.tier.PartitionStatus(kafka.TopicPartition{Topic: topic})
				return status.SizeBytes < size && status.RemoteSegments > 0
			})
		}
		if start := c.firstLog("sized").LogStartOffset(); start < 1300 || start > 1600 {
			t.Errorf("50,000 bytes are about 450 records, but the log starts at %d of 2000", start)
		}
		must.Eventually(t, "only the tier has the records", func() bool { return c.firstLog("events").Size() == 0 })
		if first := c.consume("events", 10)[0][0].Offset; first != 1990 {
			t.Errorf("the first record after compaction has the offset %d", first)
		}
	}, "moldau.diskless.upload.interval.ms=1")
}

func TestTransactionSpansDisklessAndOrdinaryTopics(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New(), "moldau.diskless.upload.interval.ms=1")
	n.createTopic("events", 1, map[string]*string{"diskless.enable": new("true")})
	n.createTopic("plain", 1, nil)
	producer := n.client(append(smallBatches(), kgo.TransactionalID("both"))...)
	for _, value := range []string{"committed", "aborted", "committed"} {
		transact(t, producer, "events", value, 100)
		must.OK(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "plain", Value: []byte(value)}).FirstErr())
		endTransaction(t, producer, value == "committed")
	}
	n.alterGroup("workers", "share.auto.offset.reset", "earliest", "share.isolation.level", "read_committed")
	check := func(topic string, count int, opt kgo.Opt) {
		t.Helper()
		for _, r := range n.consume(topic, count, opt)[0] {
			if !strings.HasPrefix(string(r.Value), "committed") {
				t.Fatalf("offset %d of %s is %q", r.Offset, topic, r.Value)
			}
		}
	}
	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	check("plain", 2, committed)
	check("events", 200, committed)
	n.restart()
	worker := n.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("events"))
	for seen := 0; seen < 200; {
		fetches := worker.PollFetches(t.Context())
		must.OK(t, fetches.Err())
		for _, r := range fetches.Records() {
			seen++
			if !strings.HasPrefix(string(r.Value), "committed") {
				t.Fatalf("the share group has got %q", r.Value)
			}
		}
	}
	must.OK(t, n.alterTopic("events", "diskless.enable", "false"))
	n.awaitOffloaded("events")
	check("events", 200, committed)
}
