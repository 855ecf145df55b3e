package broker

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/admin"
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
	uploading, done := make(chan struct{}), make(chan error, 1)
	var first sync.Once
	store.SetHook(func(ctx context.Context, op memstore.Op, phase memstore.Phase) {
		if op.Kind != memstore.Create || phase != memstore.Before || !strings.HasSuffix(op.Key, ".log") {
			return
		}
		isSlow := strings.Contains(op.Key, "slow-")
		first.Do(func() {
			isSlow = true
			close(uploading)
		})
		if isSlow {
			_ = pause.For(ctx, 2*time.Second)
		}
	})
	client := admin.New(old.client(), admin.Options{})
	go func() {
		_, err := client.CreateBackup(t.Context())
		done <- err
	}()
	<-uploading
	disturb()
	must.OK(t, <-done)
	old.stop()
	n := newVirtualTieredNode(t, store, drillSettings...)
	n.start()
	return n
}

// During a backup, a group advances from offset 3 to 10, and the records that it has processed are deleted.
func TestRestorePointHasTheRecordsFromItsGroupOffsets(t *testing.T) {
	t.Parallel()
	deleteWithin := func(timeoutMs int32) func(*testNode) error {
		return func(n *testNode) error {
			var offsets kadm.Offsets
			offsets.AddOffset("orders", 0, 10, -1)
			client := n.admin()
			client.SetTimeoutMillis(timeoutMs)
			deleted, err := client.DeleteRecords(n.t.Context(), offsets)
			return cmp.Or(err, deleted.Error())
		}
	}
	for name, test := range map[string]struct {
		remove                func(*testNode) error
		wantStart, wantOffset int64
	}{
		"DeleteRecords waits for its partition":   {deleteWithin(10_000), 0, 3},
		"a short timeout causes a second attempt": {deleteWithin(1000), 10, 10},
		"retention continues only after the upload": {
			func(n *testNode) error { return n.alterTopic("orders", "retention.ms", "1") }, 0, 3,
		},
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
					must.OK(t, test.remove(old))
					must.Within(t, time.Minute, "the records are deleted", func() bool {
						return old.firstLog("orders").LogStartOffset() == 10
					})
				})
				offset, _ := committedOffset(t, n.client(), "billing", "orders")
				start := int64(n.firstLog("orders").LogStartOffset())
				if start != test.wantStart || offset != test.wantOffset {
					t.Errorf("the log starts at %d and the group at %d, want %d and %d",
						start, offset, test.wantStart, test.wantOffset)
				}
			})
		})
	}
}

// A restore aborts a transaction that has committed after the cut, so the point needs the value that it has replaced.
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
