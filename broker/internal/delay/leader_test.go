package delay

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/broker/internal/delay/steadyclock"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/streams/localstore"
)

// fixture has the delay topic "delayed" and its target. The test takes each step of the leader itself.
type fixture struct {
	*leader
	t        *testing.T
	logged   capture.Buffer
	broker   *replicatest.Broker
	to       *replica.Replica
	isPaused bool
}

var (
	targetSettings = map[string]string{"moldau.queue.enable": "true", "max.message.bytes": "300"}
	delaySettings  = map[string]string{"moldau.delay.target": "target", "cleanup.policy": "compact"}
)

// withFixture runs a test in virtual time.
func withFixture(t *testing.T, test func(*testing.T, *fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{t: t, broker: replicatest.Start(t)}
		f.to = f.broker.Create("target", targetSettings, 0)
		f.start(f.broker.Create("delayed", delaySettings, 0))
		test(t, f)
	})
}

// start replaces the leader with one that knows only the log.
func (f *fixture) start(r *replica.Replica) {
	s := NewService(Options{
		NodeID: replicatest.NodeID, Replicas: f.broker.Replicas, TopicConfig: f.broker.Config,
		Clock: steadyclock.New(nil), Logger: slog.New(slog.NewTextHandler(&f.logged, nil)),
		OpenDB:   func() (localstore.DB, error) { return localstore.Memory("", nil) },
		IsPaused: func() bool { return f.isPaused },
	})
	f.leader = &leader{partition: newPartition(f.t.Context(), s, r), epoch: kafka.NoLeaderEpoch}
	s.partitions[r] = f.partition
}

// restartWith recreates the delay topic with one more setting.
func (f *fixture) restartWith(name, value string, further ...metadata.Record) {
	settings := maps.Clone(delaySettings)
	settings[name] = value
	f.broker.Apply(&metadata.RemoveTopicRecord{TopicID: replicatest.TopicID("delayed")})
	f.start(f.broker.Create("delayed", settings, 0, further...))
}

// secondPartition returns the record that adds partition 1 to a topic.
func secondPartition(topic string) metadata.Record {
	self := []kafka.NodeID{replicatest.NodeID}
	return &metadata.PartitionRecord{
		TopicID: replicatest.TopicID(topic), PartitionID: 1, Replicas: self, ISR: self, Leader: replicatest.NodeID,
		Directories: make([]kafka.UUID, 1),
	}
}

func wantEqual[T comparable](t *testing.T, subject string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %+v, want %+v", subject, got, want)
	}
}

func wantError(t *testing.T, subject string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got the error %v, want %v", subject, got, want)
	}
}

func wantMessage(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
}

// write appends a record with a delay, or a cancellation if the value is empty.
func (f *fixture) write(key, value string, delay time.Duration) {
	b := record.NewBuilder(record.NewOptions(0))
	if value == "" {
		b.Append(time.Now().UnixMilli(), []byte(key), nil)
	} else {
		after := record.Header{Key: "deliver-after", Value: strconv.AppendInt(nil, delay.Milliseconds(), 10)}
		b.Append(time.Now().UnixMilli(), []byte(key), []byte(value), after)
	}
	_, epoch, _ := f.replica.Leadership()
	must.OK(f.t, f.replica.AppendInEpoch(b.Build(), epoch))
}

// runFor takes steps until some time has passed.
func (f *fixture) runFor(d time.Duration) {
	for steps, end := 0, time.Now().Add(d); time.Now().Before(end); steps++ {
		must.OK(f.t, f.step())
		if steps > 1000 {
			f.t.Fatal("the leader takes steps without waiting")
		}
	}
}

// received returns the values in the target, and the timestamp of each.
func (f *fixture) received() (values []string, atMs []int64) {
	log := f.to.Log()
	slice := must.Get(log.Read(0, 1<<20, log.LogEndOffset(), true))(f.t)
	defer slice.Release()
	for b, err := range record.Batches(must.Get(slice.ReadAll(nil))(f.t)) {
		must.OK(f.t, err)
		for r, err := range b.Records(1 << 20) {
			must.OK(f.t, err)
			values = append(values, string(r.Value))
			atMs = append(atMs, b.MaxTimestamp())
		}
	}
	return values, atMs
}

func (f *fixture) expect(want ...string) {
	f.t.Helper()
	if got, _ := f.received(); !slices.Equal(got, want) {
		f.t.Fatalf("the target has %v, want %v", got, want)
	}
}

func TestEachRecordIsDeliveredOnceAndNotEarlyAcrossElections(t *testing.T) {
	for seed := range uint64(40) {
		withFixture(t, func(t *testing.T, f *fixture) {
			random := rand.New(rand.NewPCG(seed, 0))
			due := map[string]time.Time{}    // It lacks the values that were withdrawn before their time.
			isOptional := map[string]bool{}  // These values were withdrawn when they were due.
			lastOfKey := map[string]string{} // It holds values.
			for i := range 80 {
				switch event := random.IntN(10); {
				case event < 4:
					key := strconv.Itoa(random.IntN(8))
					old := lastOfKey[key]
					isOptional[old] = true
					if time.Now().Before(due[old]) {
						delete(due, old)
					}
					lastOfKey[key] = ""
					delay := time.Duration(random.IntN(4)) * 700 * time.Millisecond
					if event > 0 {
						lastOfKey[key] = fmt.Sprint(i, strings.Repeat(".", 40))
						due[lastOfKey[key]] = time.Now().Add(delay)
					}
					f.write(key, lastOfKey[key], delay)
				case event == 4:
					f.broker.Elect("delayed", replicatest.NodeID)
					if random.IntN(2) == 0 {
						f.start(f.replica)
					}
				default:
					must.OK(t, f.step())
					values, _ := f.received()
					for _, value := range values {
						if at, ok := due[value]; !ok || time.Now().Before(at) {
							t.Fatalf("seed %d: %s was delivered early or after its withdrawal", seed, value)
						}
					}
				}
			}
			f.runFor(5 * time.Second)
			values, atMs := f.received()
			for i, value := range values {
				if at, ok := due[value]; !ok || atMs[i] < at.UnixMilli() {
					t.Fatalf("seed %d: %s was delivered twice, early or after its withdrawal", seed, value)
				}
				delete(due, value)
			}
			for value := range due {
				if !isOptional[value] {
					t.Fatalf("seed %d: %s was not delivered", seed, value)
				}
			}
			if lost, repeated := f.service.Lost.Load(), f.service.Repeated.Load(); lost+repeated > 0 {
				t.Fatalf("seed %d: %d records count as lost, and %d as repeated", seed, lost, repeated)
			}
		})
	}
}

func TestRecordIsDeliveredWhenItIsDue(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		dueMs := time.Now().UnixMilli() + 2500
		f.write("a", "replaced", time.Hour)
		f.write("b", "first", 2*time.Second)
		f.write("c", "canceled", time.Hour)
		must.OK(t, f.step()) // A leader counts only the withdrawals after its first step.
		f.write("a", "second", time.Until(time.UnixMilli(dueMs)))
		f.write("c", "", 0)
		f.runFor(5 * time.Second)
		f.expect("first", "second")
		if _, atMs := f.received(); atMs[1] != dueMs {
			t.Errorf("the record is late by %d ms", atMs[1]-dueMs)
		}
		// Each delivery adds a receipt and an outbox to the five records, and an empty outbox follows the last one.
		if end := f.replica.Log().LogEndOffset(); end != 10 {
			t.Errorf("the delay topic has %d records, want 10", end)
		}
		status := f.status(true)
		if status.Delivered != 2 || status.Replaced != 1 || status.Canceled != 1 || status.Waiting != 0 {
			t.Errorf("got the status %+v", status)
		}
	})
}

func TestNothingIsDeliveredDuringAPauseOrWithoutLeadership(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.write("a", "1", 0)
		f.isPaused = true
		f.runFor(time.Second)
		f.isPaused = false
		f.broker.Elect("delayed", kafka.NoNode)
		f.runFor(time.Second)
		f.expect()
		if status := f.status(true); status.Waiting != 1 || status.OverdueMs < 2000 || status.OverdueMs > 4000 {
			t.Errorf("got the status %+v", status)
		}
		f.broker.Elect("delayed", replicatest.NodeID)
		f.runFor(time.Second)
		f.expect("1")
	})
}

func TestNothingIsDeliveredBeforeTheClockHasBeenCompared(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.broker.Apply(&metadata.RegisterBrokerRecord{
			BrokerID: 2, Features: []metadata.FeatureRange{{Name: extension.DelayFeature, Min: 1, Max: 1}},
		})
		f.write("a", "1", 0)
		if err := f.step(); err == nil {
			t.Error("the leader trusts its clock")
		}
		f.service.hasCompared.Store(true)
		f.runFor(time.Second)
		f.expect("1")
	})
}

func TestRecordsWaitForATargetWithoutLeader(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.write("a", "1", 0)
		must.OK(t, f.step())
		must.OK(t, f.step())
		f.broker.Elect("target", kafka.NoNode)
		if err := f.step(); err == nil || f.status(true).Waiting != 1 {
			t.Errorf("got the error %v and the status %+v", err, f.status(true))
		}
		if _, err := f.service.Receive(t.Context(), Delivery{To: f.to.TopicPartition()}); err == nil {
			t.Error("a replica that does not lead confirms a delivery")
		}
		f.broker.Elect("target", replicatest.NodeID)
		must.OK(t, f.step())
		wantEqual(t, "waiting records after the delivery", f.status(true).Waiting, 0)
		must.OK(t, f.step())
		must.OK(t, f.catchUp(f.replica.Log().LogEndOffset()))
		wantEqual(t, "the due time with an empty outbox", f.status(true).NextDue, time.Time{})
		f.runFor(time.Second)
		f.expect("1")
	})
}

func TestDeliveryContinuesAfterEitherTopicHasLostItsRecords(t *testing.T) {
	for topic, want := range map[string]struct {
		values         []string
		lost, repeated int64
	}{
		"target":  {values: []string{"3"}, lost: 2},
		"delayed": {values: []string{"1", "2", "3"}, repeated: 2},
	} {
		withFixture(t, func(t *testing.T, f *fixture) {
			f.write("a", "1", 0)
			f.write("b", "2", 0)
			f.runFor(time.Second)
			f.broker.Apply(&metadata.RemoveTopicRecord{TopicID: replicatest.TopicID(topic)})
			if topic == "target" {
				f.to = f.broker.Create(topic, targetSettings, 1)
			} else {
				f.start(f.broker.Create(topic, delaySettings, 1))
			}
			f.write("c", "3", 0)
			f.runFor(time.Second)
			f.expect(want.values...)
			if lost, repeated := f.service.Lost.Load(), f.service.Repeated.Load(); lost != want.lost ||
				repeated != want.repeated {
				t.Errorf("after a loss in %s, %d records count as lost, and %d as repeated", topic, lost, repeated)
			}
		})
	}
}

func TestReadOnlyDelayTopicDeliversNothing(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.write("a", "1", 0)
		must.OK(t, f.step())
		must.OK(t, f.step()) // The record is now in the outbox.
		frozen := &metadata.MirroredTopic{TopicID: f.replica.TopicID().String(), State: mirrortag.Frozen}
		f.broker.Apply(f.broker.Replicas.Image().MirroredTopicRecords("delayed", frozen, nil)...)
		f.broker.Elect("delayed", replicatest.NodeID)
		f.runFor(time.Second)
		f.expect()
	})
}

func TestDeliveriesFollowTheNumberOfPartitionsOfTheTarget(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.broker.Apply(secondPartition("delayed"))
		f.start(must.Get(f.broker.Replicas.Replica(kafka.TopicPartition{Topic: "delayed", Partition: 1}))(t))
		f.write("a", "1", 0)
		f.runFor(time.Second)
		f.expect("1")
		f.broker.Apply(secondPartition("target"))
		f.to = must.Get(f.broker.Replicas.Replica(kafka.TopicPartition{Topic: "target", Partition: 1}))(t)
		f.write("b", "2", 0)
		f.runFor(time.Second)
		f.expect("2")
		wantEqual(t, "lost records", f.service.Lost.Load(), 0)
		f.logged.Want(f.t, "disagree", 0)
	})
}

func TestOutboxIsDroppedOnlyIfTheTargetIsAheadAndLacksNothing(t *testing.T) {
	for result, want := range map[DeliveryResult][]string{
		{Missing: 1}: {"1"}, {Surplus: 1}: nil, {Missing: 1, Surplus: 1}: {"1"}, {Latest: 1}: {"1"},
	} {
		withFixture(t, func(t *testing.T, f *fixture) {
			f.write("a", "1", 0)
			must.OK(t, f.step())
			must.OK(t, f.step())
			must.OK(t, f.catchUp(f.replica.Log().LogEndOffset()))
			must.OK(t, f.restart(*f.schedule.Outbox, result))
			f.runFor(time.Second)
			f.expect(want...)
			f.logged.Want(f.t, "disagree", 1)
		})
	}
}

func TestTargetAppendsNothingAfterAMismatch(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		d := Delivery{To: f.to.TopicPartition(), Batch: batchOf(record.Record{Value: []byte("1")})}
		d.Sequence = 2
		wantEqual(t, "the result", must.Get(f.service.Receive(t.Context(), d))(t), DeliveryResult{Missing: 2})
		f.expect()
		d.To.Partition++
		_, err := f.service.Receive(t.Context(), d)
		wantError(t, "an unknown partition", err, kerr.UnknownTopicOrPartition)
	})
}

func TestOverlappingTransactionsDoNotBlockTheLeader(t *testing.T) {
	for _, isReelected := range []bool{false, true} {
		withFixture(t, func(t *testing.T, f *fixture) {
			begin := func(id kafka.ProducerID) {
				b := batchOf(delayed(nil, []byte("1")))
				b.SetTransactional(id, 0, 0)
				must.OK(t, f.replica.AppendInEpoch(b, 0))
			}
			begin(1)
			wantMessage(t, f.step(), "a transaction is open")
			begin(2)
			must.OK(t, f.replica.AppendInEpoch(record.NewEndTxnBatch(record.EndTxnMarker{Commit: true}, 0, 1, 0), 0))
			if !isReelected {
				must.OK(t, f.step())
				return
			}
			f.broker.Elect("delayed", replicatest.NodeID) // A new leader must apply its whole log.
			wantMessage(t, f.step(), "a transaction is open")
		})
	}
}

func TestLeaderWaitsUntilItsLogIsReplicated(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		change := metadata.NewPartitionChange(0, 0, f.replica.TopicID())
		change.Replicas = []kafka.NodeID{replicatest.NodeID, 2}
		change.ISR = change.Replicas
		change.Directories = make([]kafka.UUID, 2)
		f.broker.Apply(change)
		f.write("a", "1", 0)
		began := time.Now()
		time.AfterFunc(pollInterval/2, f.wake.Notify)
		wantMessage(t, f.step(), "not replicated")
		wantEqual(t, "the wait", time.Since(began), pollInterval*3/2)
	})
}

func TestTargetComparesADeliveryWithItsProducers(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		first := firstProducer(kafka.UUID{1}, 0)
		second := successor(first)
		third := successor(second)
		options := record.NewOptions(0)
		options.ProducerID = second
		options.ProducerEpoch = 0
		options.BaseSequence = 0
		b := record.NewBuilder(options)
		for range 5 {
			b.Append(time.Now().UnixMilli(), nil, nil)
		}
		must.OK(t, f.to.Produce(t.Context(), b.Build(), time.Second))
		for name, test := range map[string]struct {
			producer        kafka.ProducerID
			sequence, count int32
			isTakeover      bool
			want            DeliveryResult
		}{
			"the next outbox":            {second, 5, 2, false, DeliveryResult{}},
			"the last outbox again":      {second, 3, 2, true, DeliveryResult{}},
			"after a lost outbox":        {second, 7, 2, false, DeliveryResult{Missing: 2}},
			"an older outbox":            {second, 1, 1, false, DeliveryResult{Surplus: 3}},
			"a new generation":           {third, 0, 2, true, DeliveryResult{}},
			"a lost generation":          {third, 4, 2, false, DeliveryResult{Missing: 4}},
			"a takeover of an older one": {first, 0, 0, true, DeliveryResult{Surplus: 5, Latest: second}},
			"an older one otherwise":     {first, 0, 0, false, DeliveryResult{}},
			"another partition":          {firstProducer(kafka.UUID{1}, 1), 0, 0, true, DeliveryResult{}},
		} {
			d := Delivery{IsTakeover: test.isTakeover, OutboxHeader: schedule.OutboxHeader{
				ProducerID: test.producer, Sequence: test.sequence, Count: test.count,
			}}
			if got := d.compareWith(f.to.Log()); got != test.want {
				t.Errorf("%s: got %+v, want %+v", name, got, test.want)
			}
		}
		must.OK(t, f.to.Log().IncrementLogStartOffset(1))
		unknown := Delivery{OutboxHeader: schedule.OutboxHeader{ProducerID: third, Sequence: 4}}
		if got := unknown.compareWith(f.to.Log()); got != (DeliveryResult{}) {
			t.Errorf("got %+v, although retention may have deleted the producer's records", got)
		}
	})
}

func TestProducerIDsAreReservedAndOrderedWithinTheirPartition(t *testing.T) {
	other := firstProducer(kafka.UUID{1}, 1)
	id := firstProducer(kafka.UUID{1}, 0)
	wantEqual(t, "the distance between the sources of two partitions", other-id, 1<<sourceShift)
	for range 100 {
		next := successor(id)
		isOrdered := isLater(next, id) && !isLater(id, next) && !isLater(next, successor(id))
		isSeparate := !isLater(next, other) && !isLater(other, next)
		if !isOrdered || !isSeparate || next>>56 != extension.FirstDelayProducerID>>56 {
			t.Fatalf("%x follows %x", next, id)
		}
		id = next
	}
}
