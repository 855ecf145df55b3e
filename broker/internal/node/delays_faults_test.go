package node

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/streams/localstore"
)

func TestTargetAheadOfItsDelayTopicIsReported(t *testing.T) {
	t.Run("the same leader", func(t *testing.T) { checkRepeatedDelivery(t, 0, 1) })
	t.Run("a later leader", func(t *testing.T) { checkRepeatedDelivery(t, 3<<10, 0) })
}

func checkRepeatedDelivery(t *testing.T, idOffset kafka.ProducerID, sequence int32) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.send("later - a deliver-after=0", "later - b deliver-after=2s")
		f.wantAfter(time.Second/2, "a")
		// Write the delivery of b, as if the delay topic had lost its outbox, and let a new leader find it.
		target := must.Get(f.broker.replicas.Replica(kafka.TopicPartition{Topic: "jobs"}))(t)
		lost := schedule.Outbox{Messages: schedule.Messages("\x01\x02b\x00")}
		lost.ProducerID, lost.Sequence = target.Log().ActiveProducers()[0].ProducerID+idOffset, sequence
		must.OK(t, target.Produce(t.Context(), lost.Delivery(time.Now().UnixMilli()), time.Second))
		f.root.Close()
		for _, want := range []int64{1, 0} {
			f.stop()
			f.start()
			f.wantAfter(5*time.Second, "a b b")
			if got := f.broker.delays.Repeated.Load(); got != want {
				t.Errorf("%d records are reported as repeated, want %d", got, want)
			}
		}
	})
}

func TestProducersAreThrottledWhileTheDelayIndexLags(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		var isRepaired atomic.Bool
		f.root.Close()
		f.stop()
		hooks := nodehooks.Of(f.cfg)
		hooks.OpenLocalStores = func(string, *slog.Logger) (localstore.DB, error) {
			if !isRepaired.Load() {
				return nil, syscall.EIO
			}
			return localstore.Memory("", nil)
		}
		f.cfg = nodehooks.With(f.cfg, hooks)
		f.start()
		f.root = f.client(loginAs("root"), kgo.ProducerLinger(0))
		for range 20_000 {
			f.root.Produce(t.Context(), &kgo.Record{Topic: "later", Key: []byte("k")}, nil)
		}
		must.OK(t, f.root.Flush(t.Context()))
		for _, want := range []bool{true, false} {
			time.Sleep(time.Second)
			began := time.Now()
			f.send("later k -", "later k -")
			if took := time.Since(began); took >= 200*time.Millisecond != want {
				t.Errorf("two requests took %v, want throttled=%v", took, want)
			}
			isRepaired.Store(true)
		}
	})
}

func TestOverlappingTransactionsDoNotStopDeliveries(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.dialOptions = []kgo.Opt{kgo.Dialer(f.cfg.Dial), kgo.DisableClientMetrics()}
		clients := []*kgo.Client{
			f.client(loginAs("root"), kgo.TransactionalID("a")), f.client(loginAs("root"), kgo.TransactionalID("b")),
		}
		f.send("later - due deliver-after=5s")
		for i := range 12 {
			cl := clients[i%2]
			must.OK(t, errors.Join(cl.EndTransaction(t.Context(), kgo.TryCommit), cl.BeginTransaction(),
				f.try(cl, "later - v deliver-after=1h")))
			time.Sleep(3 * time.Second)
		}
		f.wantAfter(0, "due")
	})
}
