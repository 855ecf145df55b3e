package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestAnyDiskErrorLosesNoAcknowledgedWrite runs a node repeatedly and injects an error into a different file system
// operation in each run. After each run, the node must restart on a healthy disk and still have every acknowledged
// write.
func TestAnyDiskErrorLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	// To save time, advance the failing file system operation by step in each subtest instead of by one. The order of
	// operations varies between runs, so repeated test runs eventually cover all of them.
	step := testtier.Pick(23, 3)
	n := 1
	for hit := true; hit; n += step {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var failed faultfs.Op
			faulty := faultfs.New(memfs.New())
			seen := atomic.Int64{}
			faulty.SetHook(func(op faultfs.Op) {
				if seen.Add(1) == int64(n) {
					failed = op
					// Cancel the workload soon after the injected disk error, because the client might otherwise retry
					// forever.
					time.AfterFunc(300*time.Millisecond, cancel)
				}
			})
			fault := faulty.FailNth(n, syscall.EIO)
			h, err := runNodeOnce(ctx, t, faulty)
			hit = fault.Hits() > 0
			if hit {
				t.Logf("%v failed: %v", failed, err)
				faulty.Clear()
				checkRecovery(t, faulty, h)
			} else if err != nil && !kerr.IsRetriable(err) {
				t.Errorf("without a fault: %v", err)
			}
		})
	}
	if n < 200 {
		t.Fatalf("only %d operations", n)
	}
}

// runNodeOnce starts a node, runs a client workload, and stops the node. Canceling workloadCtx ends the workload early.
// It returns the acknowledged writes and the first error.
func runNodeOnce(workloadCtx context.Context, t *testing.T, fsys *faultfs.FS) (h *history, err error) {
	t.Helper()
	h = newHistory()
	cfg := prepareNodeOn(t, fsys, syncEveryWrite, rollSegmentsOften, "offsets.topic.num.partitions=1").cfg
	cfg.Logger = nil
	node, err := Start(t.Context(), cfg)
	if err != nil {
		return h, fmt.Errorf("start: %w", err)
	}
	n := &testNode{t: t, Node: node}
	if err = n.runWorkload(workloadCtx, h); err != nil {
		err = fmt.Errorf("workload: %w", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	if stopErr := n.Shutdown(ctx); err == nil && stopErr != nil {
		err = fmt.Errorf("shutdown: %w", stopErr)
	}
	if ctx.Err() != nil {
		t.Errorf("shutdown does not end: %v", err)
	}
	return h, err
}

// runWorkload creates topics, produces records, commits an offset and deletes a topic. It records the acknowledged
// writes in h.
func (n *testNode) runWorkload(ctx context.Context, h *history) error {
	ctx, cancel := context.WithTimeout(ctx, must.Timeout)
	cl := n.client(kgo.DefaultProduceTopic(crashTopic), kgo.RecordRetries(0), kgo.AllowIdempotentProduceCancellation(),
		kgo.RequestRetries(1000), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	// Close the client when ctx is canceled, because ProduceSync ignores its context while it waits for a producer ID.
	var closing sync.WaitGroup
	closing.Go(func() {
		<-ctx.Done()
		cl.Close()
	})
	defer closing.Wait()
	defer cancel()
	admin := kadm.NewClient(cl)
	created, err := admin.CreateTopic(ctx, crashPartitions, 1, nil, crashTopic)
	if err != nil {
		return err
	}
	h.topics[crashTopic] = created.ID
	for i := range 12 {
		value := fmt.Sprintf("%d", sequence.Add(1))
		err = cl.ProduceSync(ctx, &kgo.Record{Value: []byte(value), Partition: int32(i % crashPartitions)}).FirstErr()
		if err == nil {
			h.acked[value] = true
		}
	}
	offsets := kadm.Offsets{}
	offsets.AddOffset(crashTopic, 1, 2, -1)
	if err := commitOnceLoaded(ctx, admin, offsets); err != nil {
		return err
	}
	h.committed[1] = 2
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "short-lived"); err != nil {
		return err
	}
	if _, err := admin.DeleteTopic(ctx, "short-lived"); err != nil {
		return err
	}
	h.deleted["short-lived"] = true
	return err
}

// checkRecovery starts a node on fsys and verifies that it has the acknowledged writes of h.
func checkRecovery(t *testing.T, fsys *faultfs.FS, h *history) {
	t.Helper()
	n := prepareNodeOn(t, fsys, syncEveryWrite, rollSegmentsOften, "offsets.topic.num.partitions=1")
	n.cfg.Logger = nil
	node, err := Start(t.Context(), n.cfg)
	if err != nil {
		t.Fatalf("the node does not start again: %v", err)
	}
	n.Node = node
	defer n.stop()
	if len(h.topics) == 0 {
		return
	}
	h.check(t, n)
}
