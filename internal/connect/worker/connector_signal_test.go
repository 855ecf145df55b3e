package worker_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
	"moldau.dev/moldau/moldautest"
)

// signalTask is the cluster and the database of a task that reads signals from the topic shop-signal.
type signalTask struct {
	connect.Cluster
	connecttest.Monitor
	broker   *moldautest.Broker
	isDenied atomic.Bool
	// conditions lists the conditions of the snapshots so far.
	conditions []string
	offsets    []connect.Offset
}

func (s *signalTask) NewPrivilegedClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(s.broker.Addrs()...), kgo.Dialer(s.broker.DialContext))...)
}

func (s *signalTask) Authorize(_ context.Context, p connect.Permission) error {
	if s.isDenied.Load() {
		return fmt.Errorf("%w: %v on %s", connect.ErrDenied, p.Operation, p.Name)
	}
	return nil
}

func (*signalTask) Refresh(context.Context) error { return nil }

func (*signalTask) Writers(context.Context, string) ([]int, error) { return nil, nil }

func (s *signalTask) ReadChunk(
	_ context.Context, job debezium.ChunkJob, _ func(func(int) bool) bool,
) (*incremental.Chunk[int], error) {
	s.conditions = append(s.conditions, job.Condition)
	return &incremental.Chunk[int]{IsReached: func() bool { return true }, Emit: func() {}}, nil
}

// run runs a task for a minute, and checks the conditions of all snapshots so far.
func (s *signalTask) run(t *testing.T, want string) {
	t.Helper()
	dialect := debezium.Dialect{Namespace: "schema", TimeMode: "adaptive"}
	config := must.Get(debezium.NewConfig(dialect, connecttest.Config(t,
		connect.Plugin{Settings: debezium.Settings(dialect)},
		map[string]string{"topic.prefix": "shop", "signal.enabled.channels": "kafka"})))(t)
	task := &connect.SourceTask{Task: connect.Task{Logger: slog.New(slog.DiscardHandler), Monitor: s, Cluster: s}}
	snapshots := must.Get(debezium.NewSnapshots(config.SnapshotOptions(time.Second), task, s.offsets, s))(t)
	snapshots.Observe(incremental.Survey{Selection: "a", Tables: []incremental.Fact{{Name: "a.t", Identity: "1"}}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	snapshots.Listen(ctx)
	for ticks := time.Tick(time.Second); ctx.Err() == nil; <-ticks {
		for snapshots.HasWork(time.Now()) {
			must.OK(t, snapshots.Step(t.Context(), time.Now()))
		}
	}
	snapshots.Wait()
	var batch connect.Batch
	snapshots.AddOffsets(&batch)
	for _, o := range batch.Offsets {
		isReplaced := func(old connect.Offset) bool { return old.Key() == o.Key() }
		s.offsets = append(slices.DeleteFunc(s.offsets, isReplaced), o)
	}
	if got := strings.Join(s.conditions, " "); got != want {
		t.Fatalf("got snapshots with the conditions %q, want %q", got, want)
	}
}

func TestSignalTopicIsReadOnceWithThePermissionsOfTheCreator(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const topic = "shop-signal"
		s := &signalTask{broker: moldautest.Start(t, moldautest.WithVirtualNetwork())}
		admin := kadm.NewClient(s.broker.Client())
		send := func(key, condition string, age time.Duration) {
			must.OK(t, s.broker.Client().ProduceSync(t.Context(), &kgo.Record{
				Topic: topic, Key: []byte(key), Timestamp: time.Now().Add(-age),
				Value: fmt.Appendf(nil, `{"type": "execute-snapshot", "data": {"data-collections": ["a.t"],
					"additional-condition": %q}}`, condition),
			}).FirstErr())
		}
		wantAlert := func(part string) {
			t.Helper()
			alert := s.Alert("signal_topic_unreadable")
			if !strings.Contains(alert, part) || part == "" && alert != "" {
				t.Fatalf("the alert is %q, want %q", alert, part)
			}
		}
		s.run(t, "")
		wantAlert("does not exist")

		must.Get(admin.CreateTopic(t.Context(), 1, 1, nil, topic))(t)
		send("shop", "old", 2*time.Hour)
		send("other", "foreign", 0)
		send("shop", "first", 0)
		s.isDenied.Store(true)
		s.run(t, "")
		wantAlert("permission denied")
		s.isDenied.Store(false)
		s.run(t, "first")
		s.run(t, "first")
		wantAlert("")

		must.Get(admin.DeleteTopic(t.Context(), topic))(t)
		must.Get(admin.CreateTopic(t.Context(), 1, 1, nil, topic))(t)
		send("shop", "second", 0)
		s.run(t, "first second")
	})
}

func TestDeletedSignalsRaiseAnAlert(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const topic = "shop-signal"
		s := &signalTask{broker: moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic(topic, 1))}
		client := s.broker.Client(kgo.DefaultProduceTopic(topic))
		produce := func(key string) {
			signal := kgo.KeyStringRecord(key, `{"type": "pause-snapshot"}`)
			must.OK(t, client.ProduceSync(t.Context(), signal).FirstErr())
		}
		deleteBefore := func(offset int64) {
			offsets := kadm.Offsets{topic: {0: {Topic: topic, At: offset}}}
			must.OK(t, must.Get(kadm.NewClient(client).DeleteRecords(t.Context(), offsets))(t).Error())
		}
		restart := func(wantsAlert bool) {
			t.Helper()
			s.run(t, "")
			if alert := s.Alert("signal_topic_unreadable"); alert != "" {
				t.Fatal(alert)
			}
			if alert := s.Alert("signal_rejected"); strings.Contains(alert, "deleted") != wantsAlert {
				t.Errorf("the alert is %q", alert)
			}
		}
		restart(false)
		produce("shop")
		produce("shop")
		deleteBefore(1)
		restart(true) // The second signal must not clear the alert.
		produce("shop")
		produce("other")
		restart(false)
		deleteBefore(4)
		restart(false)
	})
}
