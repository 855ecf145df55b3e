package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// startSerialUploadNode starts a node in virtual time that uploads one segment at a time.
func startSerialUploadNode(t *testing.T, store *memstore.Store) *testNode {
	t.Helper()
	n := newVirtualTieredNode(t, store,
		"remote.log.manager.copier.thread.pool.size=1", "remote.log.manager.task.interval.ms=200")
	n.start()
	must.Eventually(t, "the broker may write to the store", func() bool { return n.broker.tier.CheckWritable() == nil })
	return n
}

// restoreSlowBackup creates a restore point and returns a drill of it. It calls disturb after the cut, when the first
// upload begins. That upload takes two seconds, and so does each one of the topic "slow".
func restoreSlowBackup(t *testing.T, old *testNode, store *memstore.Store, disturb func()) *testNode {
	t.Helper()
	var hasBegun atomic.Bool
	done := backUpSlowly(old, store, func(key string) time.Duration {
		if !hasBegun.Swap(true) || strings.Contains(key, "slow-") {
			return 2 * time.Second
		}
		return 0
	})
	disturb()
	must.OK(t, <-done)
	old.stop()
	n := newVirtualTieredNode(t, store, drillSettings...)
	n.start()
	return n
}

// deleteBelow sends one DeleteRecords request for partition 0 of a topic, without retries.
func deleteBelow(client *kgo.Client, topic string, offset int64, timeout time.Duration) error {
	resp, err := (&kmsg.DeleteRecordsRequest{
		TimeoutMillis: int32(timeout.Milliseconds()),
		Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}},
		},
	}).RequestWith(context.Background(), client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// backUpSlowly starts a backup with delayed uploads. It returns when the first upload has begun.
func backUpSlowly(n *testNode, store *memstore.Store, uploadTime func(key string) time.Duration) <-chan error {
	uploading, done := make(chan struct{}), make(chan error, 1)
	notify := sync.OnceFunc(func() { close(uploading) })
	store.SetHook(func(ctx context.Context, op memstore.Op, phase memstore.Phase) {
		if op.Kind == memstore.Create && phase == memstore.Before && strings.HasSuffix(op.Key, ".log") {
			delay := uploadTime(op.Key)
			notify()
			_ = pause.For(ctx, delay)
		}
	})
	client := admin.New(n.client(), admin.Options{})
	go func() {
		_, err := client.CreateBackup(n.t.Context())
		done <- err
	}()
	<-uploading
	return done
}

// During a backup, a group advances from offset 3 to 10, and the records that it has processed are deleted.
func TestRestorePointHasTheRecordsFromItsGroupOffsets(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*testNode) error{
		"DeleteRecords": func(n *testNode) error { return deleteBelow(n.client(), "orders", 10, 10*time.Second) },
		"retention":     func(n *testNode) error { return n.alterTopic("orders", "retention.ms", "1") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				store := memstore.New()
				old := startSerialUploadNode(t, store)
				old.createTopic("slow", 8, nil)
				old.produce("slow", 0, 8, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
				old.createTopic("orders", 1, nil)
				old.produce("orders", 0, 10)
				commitOffset(t, old.client(), "billing", "orders", 3)
				n := restoreSlowBackup(t, old, store, func() {
					commitOffset(t, old.client(), "billing", "orders", 10)
					must.OK(t, remove(old))
					must.Within(t, time.Minute, "the records are deleted", func() bool {
						return old.firstLog("orders").LogStartOffset() == 10
					})
				})
				offset, _ := committedOffset(t, n.client(), "billing", "orders")
				start := int64(n.firstLog("orders").LogStartOffset())
				if start != 0 || offset != 3 {
					t.Errorf("the log starts at %d and the group at %d, want 0 and 3", start, offset)
				}
			})
		})
	}
}

// A client that deletes records faster than they are uploaded must not be able to prevent the backups of the cluster.
func TestBackupSucceedsDespiteFrequentDeleteRecords(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		n := startSerialUploadNode(t, store)
		n.createTopic("orders", 1, nil)
		n.produce("orders", 0, 1)
		done := backUpSlowly(n, store, func(string) time.Duration { return 2 * time.Second })
		client, rejected := n.client(), 0
		for offset := 1; len(done) == 0; offset++ {
			n.produce("orders", offset, 1)
			if err := deleteBelow(client, "orders", int64(offset), time.Second); err != nil {
				rejected++
				if !errors.Is(err, kerr.RequestTimedOut) {
					t.Fatalf("got %v, want REQUEST_TIMED_OUT", err)
				}
			}
			must.OK(t, pause.For(t.Context(), 200*time.Millisecond))
		}
		must.OK(t, <-done)
		if rejected == 0 {
			t.Error("no request was rejected during the upload")
		}
	})
}

func TestBackupDoesNotDelayDeletionsOnAFullDisk(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store, disk := memstore.New(), memfs.New()
		n := newVirtualTieredNode(t, store, "remote.log.manager.task.interval.ms=200")
		n.cfg = nodehooks.With(n.cfg, nodehooks.Hooks{FS: disk, OpenStore: store.Opener()})
		n.start()
		must.Eventually(t, "the store is writable", func() bool { return n.broker.tier.CheckWritable() == nil })
		for _, topic := range []string{"expired", "purged"} {
			n.createTopic(topic, 1, nil)
			n.produce(topic, 0, 10)
		}
		commitOffset(t, n.client(), "billing", "purged", 3)
		done := backUpSlowly(n, store, func(string) time.Duration { return 20 * time.Second })
		commitOffset(t, n.client(), "billing", "purged", 5)
		must.OK(t, n.alterTopic("expired", "retention.ms", "1"))
		disk.SetCapacity(0)
		big := &kgo.Record{Topic: "purged", Value: make([]byte, 20_000)}
		n.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordRetries(0)).ProduceSync(t.Context(), big)
		must.Within(t, 5*time.Second, "retention deletes the records", func() bool {
			return n.firstLog("expired").LogStartOffset() == 10
		})
		must.OK(t, deleteBelow(n.client(), "purged", 5, time.Second))
		disk.SetCapacity(-1)
		must.OK(t, <-done)
		n.stop()
		drill := newVirtualTieredNode(t, store, drillSettings...)
		drill.start()
		if offset, _ := committedOffset(t, drill.client(), "billing", "purged"); offset != 5 {
			t.Errorf("the group is at %d, want the offset 5 from a second attempt", offset)
		}
	})
}

// A restore aborts a transaction that has committed after the cut. The restore point must therefore keep the older
// value that this transaction has replaced.
func TestRestorePointIsNotCompactedByALaterCommit(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		old := startSerialUploadNode(t, store)
		old.createTopic("state", 1, map[string]*string{
			"cleanup.policy": new("compact"), "min.cleanable.dirty.ratio": new("0.01"),
		})
		// Request the producer ID before any goroutine can wait for it on a mutex, which would stop the virtual time.
		producer, err := kgo.NewClient(append(clientOptions(old.Addr("PLAINTEXT").String()),
			kgo.Dialer(old.cfg.Dial), kgo.DisableClientMetrics(), kgo.TransactionalID("app"))...)
		must.OK(t, err)
		defer producer.Close()
		_, _, err = producer.ProducerID(t.Context())
		must.OK(t, err)
		transact(t, producer, "state", "old", 1)
		endTransaction(t, producer, kgo.TryCommit)
		transact(t, producer, "state", "new", 1)
		createBackup(t, old.client()) // It uploads both values.
		old.produce("state", 1, 1)
		n := restoreSlowBackup(t, old, store, func() { endTransaction(t, producer, kgo.TryCommit) })
		var values []string
		for _, r := range readCommitted(t, n.client, "state") {
			values = append(values, strings.TrimSpace(string(r.Value)))
		}
		if want := []string{"old", "state/1"}; !slices.Equal(values, want) {
			t.Errorf("got the values %q, want %q", values, want)
		}
	})
}
