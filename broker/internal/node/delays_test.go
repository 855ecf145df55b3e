package node

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/nodehooks"
)

// delayFixture is a secured node in virtual time, on which the delay topic "later" delivers to "jobs".
type delayFixture struct {
	*testNode
	root       *kgo.Client
	clockError atomic.Int64
}

func withDelayTopic(t *testing.T, test func(*testing.T, *delayFixture)) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := &delayFixture{testNode: &testNode{t: t}}
		f.cfg = nodehooks.With(Config{Overrides: securedSettings("log.dirs=/data", "moldau.http.listener=",
			"transaction.state.log.num.partitions=1", "log.cleaner.backoff.ms=1000", "log.retention.ms=600000")},
			nodehooks.Hooks{
				FS:          memfs.New(),
				SystemClock: func() time.Time { return time.Now().Add(time.Duration(f.clockError.Load())) },
			})
		f.useVirtualNetwork()
		f.start()
		f.root = f.client(loginAs("root"))
		f.create("jobs", "moldau.queue.enable=true", "retention.ms=-1", "max.message.bytes=2000")
		f.create("later", "moldau.delay.target=jobs")
		test(t, f)
	})
}

func (f *delayFixture) create(topic string, settings ...string) {
	configs := map[string]*string{}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		configs[key] = &value
	}
	must.Get(kadm.NewClient(f.root).CreateTopic(f.t.Context(), 1, 1, configs, topic))(f.t)
}

func (f *delayFixture) alter(topic, setting string) error {
	key, value, _ := strings.Cut(setting, "=")
	defer time.Sleep(time.Millisecond) // In virtual time, this waits until the node has applied the change.
	return must.Get(kadm.NewClient(f.root).AlterTopicConfigs(f.t.Context(),
		[]kadm.AlterConfig{{Name: key, Value: &value}}, topic))(f.t)[0].Err
}

// try produces a record that is written as "topic key value header=value...". A dash stands for null.
func (f *delayFixture) try(cl *kgo.Client, line string) error {
	fields := strings.Fields(line)
	nullable := func(s string) []byte {
		if s == "-" {
			return nil
		}
		return []byte(s)
	}
	r := &kgo.Record{Topic: fields[0], Key: nullable(fields[1]), Value: nullable(fields[2])}
	for _, h := range fields[3:] {
		key, value, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	}
	return cl.ProduceSync(f.t.Context(), r).FirstErr()
}

func (f *delayFixture) send(lines ...string) {
	f.t.Helper()
	for _, line := range lines {
		must.OK(f.t, f.try(f.root, line))
	}
}

var inAnHour = record.Header{Key: "deliver-after", Value: []byte("1h")}

func (f *delayFixture) sendBatch(b record.Batch) *kmsg.ProduceResponse {
	req := kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{
		Topic: "later", TopicID: f.broker.replicas.Image().Topic("later").ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}},
	}}}
	return must.Get(req.RequestWith(f.t.Context(), f.root))(f.t)
}

func (f *delayFixture) wantError(err, want error) {
	f.t.Helper()
	if !errors.Is(err, want) {
		f.t.Errorf("got %v, want %v", err, want)
	}
}

// stored returns the values and the header keys in a topic.
func (f *delayFixture) stored(topic string) (all []string) {
	log := replica.CoordinatorLog{Replicas: f.broker.replicas}
	must.Get(log.Read(f.t.Context(), kafka.TopicPartition{Topic: topic}, func(b record.Batch) error {
		for r := range b.Records(record.DefaultMaxDecompressed) {
			text := string(r.Value)
			for _, h := range r.Headers {
				text += "+" + h.Key
			}
			all = append(all, text)
		}
		return nil
	}))(f.t)
	return all
}

// wantAfter advances the virtual time, and checks the target.
func (f *delayFixture) wantAfter(d time.Duration, want string) {
	f.t.Helper()
	time.Sleep(d)
	if got := strings.Join(f.stored("jobs"), " "); got != want {
		f.t.Fatalf("the target has %q, want %q", got, want)
	}
}

func callAs[A, R any](f *delayFixture, cl *kgo.Client, method rpc.Method[A, R], args A) (R, error) {
	return rpc.ResultOf(method, must.Get(cl.Request(f.t.Context(), rpc.NewRequest(method, args)))(f.t))
}

func (f *delayFixture) status() delaytag.PartitionStatus {
	return must.Get(callAs(f, f.root, delaytag.Status, struct{}{}))(f.t)[0]
}

func TestDelayedRecordsCanBeListedReplacedAndCanceled(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.send("later a old deliver-after=2s", "later b canceled deliver-after=2s", "later b -",
			"later a new deliver-after=5000 trace=1", "later - x deliver-after=3s", "later - y deliver-after=3s")
		var listed []string
		for args := (delaytag.ListArgs{Topic: "later", Limit: 2}); len(listed) == 0 || args.Cursor != nil; {
			page := must.Get(callAs(f, f.root, delaytag.List, args))(t)
			listed = append(listed, fmt.Sprint(len(page.Records), string(page.Records[0].Value)))
			args.Cursor = page.Next
		}
		if s := f.status(); fmt.Sprint(listed, s.Waiting, s.Replaced, s.Canceled) != "[2x 1new] 3 1 1" {
			t.Errorf("listed %v with the status %+v", listed, s)
		}
		f.wantAfter(2900*time.Millisecond, "")
		f.wantAfter(150*time.Millisecond, "x y")
		f.wantAfter(2*time.Second, "x y new+trace")
	})
}

func TestDelayedRecordsSurviveCompactionAndMonthsOfDowntime(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		must.OK(t, errors.Join(f.alter("later", "max.compaction.lag.ms=1000"),
			f.alter("later", "delete.retention.ms=0")))
		f.send("later - keyless deliver-after=90d", "later a 1 deliver-after=0", "later - 2 deliver-after=0")
		f.wantAfter(time.Second, "1 2")
		f.send("later a keyed deliver-after=91d")
		time.Sleep(5 * time.Second)
		f.send("later unused -") // Tombstones are removed by the next compaction.
		f.wantAfter(5*time.Second, "1 2")
		got := fmt.Sprint(f.stored("later"))
		if strings.Count(got, "+deliver") != 2 || strings.Contains(got, "receipt") {
			t.Errorf("after compaction, the delay topic has %q", got)
		}
		f.root.Close()
		for _, step := range []struct {
			days time.Duration
			want string
		}{{89, "1 2"}, {1, "1 2 keyless"}, {1, "1 2 keyless keyed"}} {
			f.stop()
			time.Sleep(step.days * 24 * time.Hour)
			f.start()
			f.wantAfter(time.Second, step.want)
			if n := f.broker.delays.Lost.Load(); n > 0 {
				t.Errorf("the target has forgotten the producer of %d records", n)
			}
		}
	})
}

func TestClockJumpReleasesNoDelayedRecord(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.send("later - before deliver-at=" + time.Now().Add(10*time.Second).Format(time.RFC3339Nano))
		f.clockError.Store(int64(time.Hour))
		f.send("later - after deliver-after=5s")
		f.wantAfter(4*time.Second, "")
		f.wantAfter(2*time.Second, "after")
		f.wantAfter(5*time.Second, "after before")
		if s := f.status(); s.ClockOffsetMs != time.Hour.Milliseconds() {
			t.Errorf("the status does not show the jump: %+v", s)
		}
	})
}

func TestOnlyCommittedTransactionsScheduleAndCancel(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.dialOptions = []kgo.Opt{kgo.Dialer(f.cfg.Dial), kgo.DisableClientMetrics()}
		cl := f.client(loginAs("root"), kgo.TransactionalID("t"))
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			f.send(fmt.Sprintf("later %v kept-%[1]v deliver-after=5s", end))
			must.OK(t, errors.Join(cl.BeginTransaction(), f.try(cl, fmt.Sprintf("later %v -", end)),
				f.try(cl, fmt.Sprintf("later - new-%v deliver-after=0", end)), cl.EndTransaction(t.Context(), end)))
		}
		f.wantAfter(10*time.Second, "new-true kept-false")
	})
}

func TestInvalidDelayedRecordsAndSettingsAreRejected(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		must.OK(t, f.alter("jobs", "cleanup.policy=compact"))
		for _, line := range []string{
			"later k no-header", "later k v deliver-at=tomorrow", "later k v deliver-at=1803891600",
			"later k v deliver-after=-1", "later k v deliver-after=1803891600000",
			"later k v deliver-after=1 deliver-after=2", "later k v deliver-after=1 expires-at=",
			"later k - deliver-after=1",
			"later - -", "later - keyless deliver-after=1", "later __delay.outbox -", "later k - __delay.receipt=0",
			"later k " + strings.Repeat("v", 2000) + " deliver-after=1",
			"jobs k v deliver-after=1", "jobs k v expires-at=soon",
		} {
			if err := f.try(f.root, line); !errors.Is(err, kerr.InvalidRecord) {
				t.Errorf("%.50s: got %v, want INVALID_RECORD", line, err)
			}
		}
		f.create("roomy", "moldau.queue.enable=true")
		f.wantError(f.try(f.root, "roomy k v"+strings.Repeat(" =", 10_001)), kerr.MessageTooLarge)
		f.create("dlq.jobs", "moldau.queue.enable=true", "errors.deadletterqueue.group.enable=true")
		f.send("dlq.jobs k v expires-at=soon")
		f.create("plain")
		f.send("plain k v deliver-at=tomorrow expires-at=soon")
		f.wantError(f.alter("plain", "moldau.delay.target=jobs"), kerr.InvalidConfig)
		for _, setting := range []string{"moldau.delay.target=plain", "moldau.delay.target=", "cleanup.policy=delete"} {
			f.wantError(f.alter("later", setting), kerr.InvalidConfig)
		}
		f.wantError(must.Get(kadm.NewClient(f.root).UpdatePartitions(t.Context(), 2, "later"))(t).Error(),
			kerr.PolicyViolation)
		must.OK(t, f.alter("jobs", "confluent.value.schema.validation=true"))
		f.wantError(f.try(f.root, "later k no-schema deliver-after=0"), kerr.InvalidRecord)
	})
}

func TestRejectedHeaderIsLoggedOnce(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		var log strings.Builder
		f.stop()
		f.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		f.start()
		for range 2 {
			f.wantError(f.try(f.root, "later k v deliver-at=tomorrow"), kerr.InvalidRecord)
		}
		f.stop()
		if n := strings.Count(log.String(), "is not a time"); n != 1 {
			t.Errorf("the log has the cause %d times, want once", n)
		}
	})
}

func TestFullDelayTopicAcceptsOnlyCancellations(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		must.OK(t, f.alter("later", "moldau.delay.max.records=2"))
		f.send("later a v deliver-after=1h", "later b v deliver-after=1h")
		f.wantError(f.try(f.root, "later c v deliver-after=1h"), kerr.PolicyViolation)
		f.send("later a -", "later c v deliver-after=1h")

		// The log accepts any sequence number without an epoch, so a repeated number does not prove a retry.
		withoutEpoch := func(sequence int32, value []byte, headers ...record.Header) error {
			options := record.NewOptions(0)
			options.ProducerID, options.ProducerEpoch, options.BaseSequence = 99, kafka.NoProducerEpoch, sequence
			b := record.NewBuilder(options)
			b.Append(0, []byte("d"), value, headers...)
			time.Sleep(time.Second) // In virtual time, this waits for the index.
			return kerr.ErrorForCode(f.sendBatch(b.Build()).Topics[0].Partitions[0].ErrorCode)
		}
		must.OK(t, withoutEpoch(9, nil))
		f.wantError(withoutEpoch(8, []byte("v"), inAnHour), kerr.PolicyViolation)
	})
}

func TestDelayedRecordsWaitForTheirTarget(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.send("later - first deliver-after=0", "later - second deliver-after=2s")
		f.wantAfter(time.Second/2, "first")
		must.Get(kadm.NewClient(f.root).DeleteTopic(t.Context(), "jobs"))(t)
		time.Sleep(10 * time.Second)
		if s := f.status(); s.Waiting != 1 || s.OverdueMs < 8000 || !strings.Contains(s.Problem, "does not exist") {
			t.Errorf("got the status %+v", s)
		}
		f.wantError(f.try(f.root, "later - third deliver-after=0"), kerr.PolicyViolation)
		f.create("jobs", "moldau.queue.enable=true")
		f.wantAfter(2*time.Second, "second")
		if s, lost := f.status(), f.broker.delays.Lost.Load(); s.Problem != "" || lost != 1 {
			t.Errorf("got the status %+v and %d lost records, want no problem and 1", s, lost)
		}
	})
}

func TestSchedulingNeedsPermissionForTheTarget(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		alice := f.client(loginAs("alice"))
		service := f.client(loginAs("root"),
			kgo.SoftwareNameAndVersion("moldau", usertag.User{Principal: "User:alice"}.AppendTo("1")))
		if all := must.Get(callAs(f, alice, delaytag.Status, struct{}{}))(t); len(all) > 0 {
			t.Errorf("a user without permissions sees %+v", all)
		}
		f.allowWrite("User:alice", "*", "later")
		for _, cl := range []*kgo.Client{alice, service} {
			f.wantError(f.try(cl, "later k v deliver-after=0"), kerr.TopicAuthorizationFailed)
			f.wantError(f.try(cl, "later k -"), kerr.TopicAuthorizationFailed)
		}
		_, err := callAs(f, alice, delaytag.List, delaytag.ListArgs{Topic: "later"})
		f.wantError(err, kerr.TopicAuthorizationFailed)
		_, err = callAs(f, alice, delay.Deliver, delay.Delivery{})
		f.wantError(err, kerr.ClusterAuthorizationFailed)
		f.allowWrite("User:alice", "*", "jobs")
		must.OK(t, errors.Join(f.try(alice, "later - a deliver-after=0"), f.try(service, "later - b deliver-after=0")))
		f.wantAfter(time.Second, "a b")
	})
}

func TestSettingThatCopiesRecordsNeedsPermissionForBothEnds(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		alice := kadm.NewClient(f.client(loginAs("alice")))
		allow := func(topic string, ops ...kadm.ACLOperation) {
			must.Get(kadm.NewClient(f.root).CreateACLs(t.Context(), kadm.NewACLs().Allow("User:alice").AllowHosts().
				Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Operations(ops...)))(t)
			synctest.Wait()
		}
		// want tries a setting on an existing topic and on a new one.
		want := func(name, value, message string) {
			t.Helper()
			altered := must.Get(alice.ValidateAlterTopicConfigs(t.Context(),
				[]kadm.AlterConfig{{Name: name, Value: &value}}, "later"))(t)[0]
			configs := map[string]*string{name: &value}
			created := must.Get(alice.ValidateCreateTopics(t.Context(), 1, 1, configs, "new"))(t)
			for _, got := range []string{altered.ErrMessage, created["new"].ErrMessage} {
				if strings.Contains(got, " needs ") != (message != "") || !strings.Contains(got, message) {
					t.Errorf("%s=%s: got %q, want %q", name, value, got, message)
				}
			}
		}
		allow("later", kadm.OpAlterConfigs)
		allow("new", kadm.OpCreate)
		want("iceberg.enable", " True", "needs READ on the topic")
		want("iceberg.enable", "\x01true", "needs READ on the topic")
		want("iceberg.enable", "false", "")
		want("moldau.delay.target", "own", "needs READ on the topic")
		allow("*", kadm.OpRead)
		want("moldau.delay.target", "own", "needs WRITE on the target")
		allow("own", kadm.OpWrite)
		want("moldau.delay.target", "own", "")
	})
}

func (f *delayFixture) allowWrite(principal, host string, topics ...string) {
	must.Get(kadm.NewClient(f.root).CreateACLs(f.t.Context(), kadm.NewACLs().Allow(principal).AllowHosts(host).
		Topics(topics...).ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpWrite)))(f.t)
}

func TestServiceLendsItsUserNoPermissionForTheTarget(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		forBob := kgo.SoftwareNameAndVersion("moldau", usertag.User{Principal: "User:bob"}.AppendTo("1"))
		f.allowWrite("User:alice", "*", "later", "jobs") // This service lacks CLUSTER_ACTION.
		f.allowWrite("User:bob", "127.0.0.1", "jobs")    // That is the address of the services.
		for _, service := range []string{"alice", "root"} {
			cl := f.client(loginAs(service), forBob)
			f.wantError(f.try(cl, "later k v deliver-after=0"), kerr.TopicAuthorizationFailed)
		}
	})
}

func TestQuotaCountsDelayedRecordsWithoutCompression(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		must.Get(kadm.NewClient(f.root).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user"}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 10_000}},
		}}))(t)
		must.OK(t, f.alter("jobs", "max.message.bytes=1000000"))
		options := record.NewOptions(0)
		options.Codec = compress.Gzip
		b := record.NewBuilder(options)
		b.Append(0, nil, make([]byte, 200_000), inAnHour)
		if resp := f.sendBatch(b.Build()); resp.ThrottleMillis == 0 {
			t.Errorf("the producer is not throttled: %+v", resp)
		}
	})
}

func TestDelayStatusDoesNotRevealWhichTopicsExist(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		f.create("probe", "moldau.delay.target=secret")
		f.allowWrite("User:alice", "*", "probe")
		time.Sleep(10 * time.Second) // The time is virtual.
		if s := must.Get(callAs(f, f.client(loginAs("alice")), delaytag.Status, struct{}{}))(t)[0]; s.Problem != "" {
			t.Errorf("a user without permissions for the target sees %q", s.Problem)
		}
	})
}

// A producer sends further batches before it learns that it must retry its first one. The log accepts any sequence
// number from a producer that it does not know.
func TestCancellationDoesNotOvertakeRetriedBatch(t *testing.T) {
	withDelayTopic(t, func(t *testing.T, f *delayFixture) {
		must.OK(t, f.alter("later", "moldau.delay.max.records=1"))
		f.dialOptions = []kgo.Opt{kgo.Dialer(f.cfg.Dial), kgo.DisableClientMetrics()}
		// The leader cannot count its records while a transaction is open.
		open := f.client(loginAs("root"), kgo.TransactionalID("t"))
		must.OK(t, errors.Join(open.BeginTransaction(), f.try(open, "later other -")))
		produce := func(sequence int32, r record.Record) error {
			options := record.NewOptions(0)
			options.ProducerID, options.ProducerEpoch, options.BaseSequence = 77, 0, sequence
			b := record.NewBuilder(options)
			b.Append(0, r.Key, r.Value, r.Headers...)
			req := kmsg.NewPtrProduceRequest()
			req.Topics = []kmsg.ProduceRequestTopic{{
				Topic: "later", TopicID: must.Get(kadm.NewClient(f.root).ListTopics(t.Context()))(t)["later"].ID,
				Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}},
			}}
			// A producer uses one connection.
			resp := must.Get(req.RequestWith(t.Context(), f.root.SeedBrokers()[0]))(t)
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		key, headers := []byte("k"), []record.Header{{Key: "deliver-after", Value: []byte("1s")}}
		schedule, cancel := record.Record{Key: key, Value: key, Headers: headers}, record.Record{Key: key}
		f.wantError(produce(0, schedule), kerr.NotEnoughReplicas)
		f.wantError(produce(1, cancel), kerr.NotEnoughReplicas)
		must.OK(t, open.EndTransaction(t.Context(), kgo.TryCommit))
		f.wantAfter(time.Second, "")
		must.OK(t, errors.Join(produce(0, schedule), produce(1, cancel)))
		f.wantAfter(2*time.Second, "")
	})
}
