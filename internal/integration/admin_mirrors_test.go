package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/moldautest"
)

// standbyPair is a cluster with the topic "orders", and a standby that mirrors it.
type standbyPair struct {
	t          *testing.T
	east, west *moldautest.Broker
	standby    *admin.Client
	all        mirrortag.Selection
}

func startStandbyPair(t *testing.T) *standbyPair {
	p := &standbyPair{t: t, east: moldautest.Start(t, moldautest.WithTopic("orders", 1)), west: moldautest.Start(t)}
	p.standby, p.all = admin.New(p.west.Client(), admin.Options{}), mirrortag.Selection{Mirror: "other"}
	must.OK(t, p.standby.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *p.specFor(p.east), Create: true}))
	return p
}

func (p *standbyPair) specFor(source *moldautest.Broker) *mirrortag.Spec {
	properties := map[string]string{"bootstrap.servers": source.Addr()}
	return &mirrortag.Spec{Name: p.all.Mirror, Source: properties, SyncIntervalMs: 20}
}

func (p *standbyPair) awaitEnd(b *moldautest.Broker, topic string, end int64) {
	cl := admin.New(b.Client(), admin.Options{})
	must.Eventually(p.t, "the records of "+topic, func() bool {
		req := admin.ListOffsetsRequest{Selection: admin.Selection{Names: []string{topic}}}
		offsets, err := cl.ListOffsets(p.t.Context(), req)
		return err == nil && *offsets[0].EndOffset == end
	})
}

// begin writes a record to the source in a new transaction.
func (p *standbyPair) begin(value string) *kgo.Client {
	producer := p.east.Client(kgo.TransactionalID(value), kgo.DefaultProduceTopic("orders"))
	must.OK(p.t, producer.BeginTransaction())
	must.OK(p.t, producer.ProduceSync(p.t.Context(), kgo.StringRecord(value)).FirstErr())
	return producer
}

type valueSaver struct {
	committed, open []string
	commitErr       error
}

func (s *valueSaver) Save(r *kgo.Record, kind admin.DiscardKind) error {
	if kind != admin.DiscardCommitted {
		s.open = append(s.open, string(r.Value))
	} else {
		s.committed = append(s.committed, string(r.Value))
	}
	return nil
}

func (s *valueSaver) Commit() error { return s.commitErr }

func TestFailbackSavesAllCommittedRecordsBeforeItTruncates(t *testing.T) {
	t.Parallel()
	p, ctx := startStandbyPair(t), t.Context()
	cutCommitted, cutAborted := p.begin("cut and committed"), p.begin("cut and aborted")
	p.east.Produce("orders", "common")
	p.awaitEnd(p.west, "orders", 3)
	must.Get(p.standby.FailoverMirror(ctx, admin.StopMirrorRequest{Selection: p.all}))(t)
	open := p.begin("open")
	must.OK(t, client.CommitTransaction(ctx, cutCommitted))
	must.OK(t, cutAborted.EndTransaction(ctx, kgo.TryAbort))
	must.OK(t, p.begin("aborted").EndTransaction(ctx, kgo.TryAbort))
	must.OK(t, client.CommitTransaction(ctx, p.begin("behind the open one")))
	p.awaitEnd(p.east, "orders", 10)

	old := admin.New(p.east.Client(), admin.Options{})
	req := admin.FailbackRequest{Selection: p.all, Spec: p.specFor(p.west)}
	plan := must.Get(old.PlanFailback(ctx, req))(t)
	if plan.Discards[0].Open != 1 {
		t.Errorf("the plan lacks the open transaction: %+v", plan.Discards)
	}
	withTimeout := admin.New(p.east.Client(), admin.Options{RequestTimeout: time.Second})
	produceOnce := sync.OnceFunc(func() { p.east.Produce("orders", "after the plan") })
	must.Eventually(t, "the failback refuses the open transaction", func() bool {
		plan, err := withTimeout.PlanFailback(ctx, req)
		if err == nil {
			produceOnce()
			err = withTimeout.Failback(ctx, plan, new(valueSaver))
		}
		if err == nil {
			t.Fatal("the failback has discarded a record of an open transaction")
		}
		return strings.Contains(err.Error(), "has an open transaction in orders-0")
	})
	must.OK(t, client.CommitTransaction(ctx, open))
	plan = must.Get(old.PlanFailback(ctx, req))(t)
	for _, saver := range []*valueSaver{{commitErr: errors.New("the disk is full")}, {}} {
		if err := old.Failback(ctx, plan, saver); !errors.Is(err, saver.commitErr) {
			t.Fatalf("got the error %v, want %v", err, saver.commitErr)
		}
		want := []string{"cut and committed", "open", "behind the open one", "after the plan"}
		if !slices.Equal(saver.committed, want) || len(saver.open) > 0 {
			t.Fatalf("saved %q as committed and %q as open", saver.committed, saver.open)
		}
		plan = must.Get(old.PlanFailback(ctx, req))(t)
	}
	if len(plan.Topics)+len(plan.Discards) > 0 {
		t.Errorf("a further failback has the plan %+v", plan)
	}
	p.west.Produce("orders", "new")
	p.east.WantRecords("orders", "common", "new")
}

func TestInterruptedFailbackWarnsOfFrozenTopics(t *testing.T) {
	t.Parallel()
	p := startStandbyPair(t)
	p.east.Produce("orders", "common")
	p.awaitEnd(p.west, "orders", 1)
	must.Get(p.standby.FailoverMirror(t.Context(), admin.StopMirrorRequest{Selection: p.all}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var warnings string
	old := admin.New(p.east.Client(), admin.Options{
		OnWarning: func(message string) { warnings += message },
		OnProgress: func(status string) {
			if strings.Contains(status, "frozen") {
				cancel()
			}
		},
	})
	plan := must.Get(old.PlanFailback(ctx, admin.FailbackRequest{Selection: p.all, Spec: p.specFor(p.west)}))(t)
	if err := old.Failback(ctx, plan, new(valueSaver)); err == nil || !strings.Contains(warnings, "stay frozen") {
		t.Errorf("got the error %v and the warnings %q", err, warnings)
	}
}

func TestPromotionReportsRecordsThatTheSourceReceivesTooLate(t *testing.T) {
	t.Parallel()
	p := startStandbyPair(t)
	p.east.Produce("orders", "in time")
	cl := admin.New(p.west.Client(), admin.Options{OnProgress: func(status string) {
		if strings.HasPrefix(status, "the topics are writable") {
			p.east.Produce("orders", "late")
		}
	}})
	report, err := cl.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: p.all})
	want := []admin.LateRecords{{Topic: "orders", Start: 1, End: 2}}
	if !errors.Is(err, admin.ErrPartial) || !slices.Equal(report.Late, want) {
		t.Errorf("got %+v and the error %v", report, err)
	}
}

func TestInterruptedPromotionKeepsMirroring(t *testing.T) {
	t.Parallel()
	p := startStandbyPair(t)
	p.east.Produce("orders", "first")
	p.awaitEnd(p.west, "orders", 1)
	consumer := p.east.Client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	must.OK(t, consumer.CommitRecords(t.Context(), consumer.PollFetches(t.Context()).Records()...))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cl := admin.New(p.west.Client(), admin.Options{OnProgress: func(status string) {
		if strings.Contains(status, "billing") {
			cancel()
		}
	}})
	if _, err := cl.PromoteMirror(ctx, admin.StopMirrorRequest{Selection: p.all}); !errors.Is(err, context.Canceled) {
		t.Fatalf("the promotion did not wait for the consumer: %v", err)
	}
	p.east.Produce("orders", "second")
	p.awaitEnd(p.west, "orders", 2)
}

func TestDrillFindsMissingSchemasAndInvalidOffsets(t *testing.T) {
	t.Parallel()
	p := startStandbyPair(t)
	p.east.CreateTopic(kafka.SchemasTopic, 1)
	schema := kgo.KeyStringRecord(`{"keytype":"SCHEMA","subject":"orders-value","version":1}`, `{"id":1}`)
	schema.Topic = kafka.SchemasTopic
	must.OK(t, p.east.Client().ProduceSync(t.Context(), schema).FirstErr())
	p.east.Produce("orders", "\x00\x00\x00\x00\x01known", "\x00\x00\x00\x00\x02unknown")
	p.awaitEnd(p.west, kafka.SchemasTopic, 1)
	p.awaitEnd(p.west, "orders", 2)
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 3, -1)
	must.OK(t, kadm.NewClient(p.west.Client()).CommitAllOffsets(t.Context(), "billing", offsets))

	checks, err := p.standby.DrillMirror(t.Context(), p.all)
	for _, want := range []string{
		"orders-value uses the unknown schema ID 2", "the offset of billing is beyond the end of orders-0",
	} {
		isWanted := func(c admin.DrillCheck) bool { return slices.Equal(c.Failures, []string{want}) }
		if !errors.Is(err, admin.ErrPartial) || !slices.ContainsFunc(checks, isWanted) {
			t.Errorf("got %+v and the error %v, want the failure %q", checks, err, want)
		}
	}
}
