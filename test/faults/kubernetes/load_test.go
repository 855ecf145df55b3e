//go:build e2e && linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
)

const (
	topic      = "orders"
	partitions = 12
)

// workload writes to the topic with acks=all during each step of a test, and checks all records after the step. The
// producer keeps its connections between the steps, as a long-running application does.
type workload struct {
	options  []kgo.Opt
	producer *kgo.Client
	ledger   *history.Ledger

	mu sync.Mutex
	// rejections counts the errors in produce responses, other than changes of leader. The producer retries them.
	rejections map[string]int
	// longestWait is the longest time from the creation of a record to its acknowledgement.
	longestWait time.Duration
}

func newWorkload(t *testing.T, options ...kgo.Opt) *workload {
	w := &workload{options: options, ledger: history.NewLedger()}
	w.producer = w.client(t, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.WithLogger(w), kgo.WithHooks(w))
	return w
}

func (w *workload) client(t *testing.T, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(slices.Concat(w.options, options)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// Level implements kgo.Logger.
func (w *workload) Level() kgo.LogLevel { return kgo.LogLevelInfo }

// Log implements kgo.Logger. The log is the only place where franz-go reports errors that it retries.
func (w *workload) Log(_ kgo.LogLevel, message string, attributes ...any) {
	if message != "batch in a produce request failed" {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range attributes {
		if err, ok := a.(error); ok && !errors.Is(err, kerr.NotLeaderForPartition) {
			w.rejections[err.Error()]++
		}
	}
}

// OnProduceRecordUnbuffered implements kgo.HookProduceRecordUnbuffered.
func (w *workload) OnProduceRecordUnbuffered(r *kgo.Record, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longestWait = max(w.longestWait, time.Since(r.Timestamp))
}

// planned runs a planned operation as a subtest under load. No broker may reject a write during it.
func (w *workload) planned(t *testing.T, name string, operation func(*testing.T)) {
	step(t, name, func(t *testing.T) {
		if rejections := w.during(t, operation); len(rejections) > 0 {
			t.Errorf("writes were rejected during a planned operation: %v", rejections)
		}
	})
}

// unplanned runs a failure as a subtest under load. The producer may have to retry.
func (w *workload) unplanned(t *testing.T, name string, failure func(*testing.T)) {
	step(t, name, func(t *testing.T) { w.during(t, failure) })
}

// step runs a subtest, and ends the test if it fails, because each step starts from the result of the previous one.
func step(t *testing.T, name string, f func(*testing.T)) {
	if !t.Run(name, f) {
		t.FailNow()
	}
}

func (w *workload) during(t *testing.T, operation func(*testing.T)) (rejections map[string]int) {
	w.mu.Lock()
	w.rejections, w.longestWait = map[string]int{}, 0
	w.mu.Unlock()
	before := w.ledger.AckedRecords()
	ctx, stop := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	defer producing.Wait()
	defer stop()
	failures := make(chan error, 1)
	producing.Go(func() {
		w.ledger.Produce(ctx, w.producer, history.SteadyProducer{
			Name: "shop", Topic: topic, Partitions: partitions, Interval: 10 * time.Millisecond,
			Fail: func(err error) {
				select {
				case failures <- err:
				default:
				}
			},
		})
	})
	w.awaitWrites(t)
	operation(t)
	w.awaitWrites(t)
	stop()
	producing.Wait()

	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	if err := w.producer.Flush(ctx); err != nil {
		t.Fatal("flush the producer:", err)
	}
	if len(failures) > 0 {
		t.Fatal(<-failures)
	}
	w.verify(t)
	w.mu.Lock()
	defer w.mu.Unlock()
	t.Logf("%d records, longest wait %v, rejections %v",
		w.ledger.AckedRecords()-before, w.longestWait.Round(time.Millisecond), w.rejections)
	return maps.Clone(w.rejections)
}

// awaitWrites waits until every partition has acknowledged more records.
func (w *workload) awaitWrites(t *testing.T) {
	t.Helper()
	before := w.ledger.AckedEndOffsets()
	eventually(t, func() error {
		now := w.ledger.AckedEndOffsets()
		for i := range int32(partitions) {
			if p := (history.Partition{Topic: topic, Partition: i}); now[p] <= before[p] {
				return fmt.Errorf("%v accepts no writes", p)
			}
		}
		return nil
	})
}

// verify checks that the topic contains exactly the acknowledged records.
func (w *workload) verify(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	if err := w.ledger.ReadAll(ctx, w.client(t)); err != nil {
		t.Fatal(err)
	}
}

// awaitTopic waits until check accepts the metadata of the cluster and the partitions of the topic.
func (w *workload) awaitTopic(t *testing.T, check func(kadm.BrokerDetails, []kadm.PartitionDetail) error) {
	t.Helper()
	admin := kadm.NewClient(w.client(t, kgo.MetadataMinAge(100*time.Millisecond)))
	eventually(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		m, err := admin.Metadata(ctx, topic)
		if err != nil {
			return err
		}
		if n := len(m.Topics[topic].Partitions); n != partitions {
			return fmt.Errorf("the topic has %d partitions", n)
		}
		return check(m.Brokers, m.Topics[topic].Partitions.Sorted())
	})
}

// awaitBalance waits until each of n brokers has about its share of the replicas and leads a partition. All partitions
// must be in sync on three replicas and be led by their preferred replica.
func (w *workload) awaitBalance(t *testing.T, n int) {
	t.Helper()
	w.awaitTopic(t, func(brokers kadm.BrokerDetails, details []kadm.PartitionDetail) error {
		replicas, leaders := map[int32]int{}, map[int32]int{}
		for _, p := range details {
			if len(p.Replicas) != 3 || len(p.ISR) != 3 || p.Leader != p.Replicas[0] {
				return fmt.Errorf("partition %d has replicas %v, ISR %v and leader %d",
					p.Partition, p.Replicas, p.ISR, p.Leader)
			}
			leaders[p.Leader]++
			for _, id := range p.Replicas {
				replicas[id]++
			}
		}
		for id := range int32(n) {
			if len(brokers) != n || replicas[id] < 3*partitions/n-1 || leaders[id] == 0 {
				return fmt.Errorf("the brokers %v have the replicas %v and the leaders %v",
					brokers.NodeIDs(), replicas, leaders)
			}
		}
		return nil
	})
}

// awaitOutOfSync waits until a broker is in no ISR, and the other two replicas of every partition are in sync.
func (w *workload) awaitOutOfSync(t *testing.T, id int32) {
	t.Helper()
	w.awaitTopic(t, func(_ kadm.BrokerDetails, details []kadm.PartitionDetail) error {
		for _, p := range details {
			if len(p.ISR) != 2 || slices.Contains(p.ISR, id) {
				return fmt.Errorf("partition %d has the ISR %v", p.Partition, p.ISR)
			}
		}
		return nil
	})
}
