package moldautest_test

import (
	"context"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/moldautest"
)

func TestProducerRetriesAfterErrors(t *testing.T) {
	t.Parallel()
	forEachVariant(t, func(t *testing.T, opts ...moldautest.Option) {
		b := moldautest.Start(t, append(opts, moldautest.WithTopic("t", 1))...)
		fault := b.Inject(moldautest.Fault{Error: "NOT_ENOUGH_REPLICAS", Times: 2}, "Produce")
		produce(t, b, "t", "a")
		if fault.Hits() != 2 {
			t.Errorf("%d produce requests were rejected, want 2", fault.Hits())
		}
		b.WantRecords("t", "a")
	})
}

func TestInjectedErrorReachesTheClient(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	fault := b.Inject(moldautest.Fault{Error: "TOPIC_AUTHORIZATION_FAILED"}, "Produce")
	cl := b.Client(kgo.DefaultProduceTopic("t"))
	err := cl.ProduceSync(t.Context(), kgo.StringRecord("a")).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("produce: %v", err)
	}
	fault.Remove()
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("b")).FirstErr(); err != nil {
		t.Errorf("produce after the fault: %v", err)
	}
	b.WantRecords("t", "b")
}

// The broker writes a record but drops the response. The idempotent producer sends the record again, and the topic
// contains it only once.
func TestDroppedResponseCausesNoDuplicate(t *testing.T) {
	t.Parallel()
	forEachVariant(t, func(t *testing.T, opts ...moldautest.Option) {
		b := moldautest.Start(t, append(opts, moldautest.WithTopic("t", 1))...)
		fault := b.Inject(moldautest.Fault{DropResponse: true, Times: 1}, "Produce")
		produce(t, b, "t", "once")
		produce(t, b, "t", "then")
		if fault.Hits() != 1 {
			t.Errorf("%d responses were dropped", fault.Hits())
		}
		b.WantRecords("t", "once", "then")
	})
}

func TestDisconnectFaultDiscardsRequest(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t)
	b.Inject(moldautest.Fault{Disconnect: true}, "CreateTopics")
	cl := b.Client(kgo.RequestRetries(0))
	req := kmsg.NewPtrCreateTopicsRequest()
	create := kmsg.NewCreateTopicsRequestTopic()
	create.Topic = "t"
	create.NumPartitions = 1
	create.ReplicationFactor = 1
	req.Topics = append(req.Topics, create)
	if _, err := req.RequestWith(t.Context(), cl); err == nil {
		t.Error("got a response, want a closed connection")
	}
	topics, err := kadm.NewClient(b.Client()).ListTopics(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	if topics.Has("t") {
		t.Error("the topic has been created")
	}
}

func TestSkipTimesAndMatchFieldsSelectAffectedRequests(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1), moldautest.WithTopic("other", 1))
	fault := b.Inject(moldautest.Fault{
		Error: "INVALID_RECORD", Skip: 1, Times: 2,
		Match: func(req kmsg.Request) bool { return req.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Partition == 0 },
	}, "Produce")
	cl := b.Client(kgo.DefaultProduceTopic("t"), kgo.DisableIdempotentWrite())
	var failed []int
	for i := range 5 {
		if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); errors.Is(err, kerr.InvalidRecord) {
			failed = append(failed, i)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if want := []int{1, 2}; !reflect.DeepEqual(failed, want) || fault.Hits() != 2 {
		t.Errorf("records %v have failed, want %v; %d hits", failed, want, fault.Hits())
	}
}

func TestDelayPostponesTheResponse(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t)
	b.Inject(moldautest.Fault{Delay: 50 * time.Millisecond, Times: 1}, "Metadata")
	began := time.Now()
	if _, err := kadm.NewClient(b.Client()).ListTopics(t.Context()); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < 50*time.Millisecond {
		t.Errorf("the response came after %v, want at least 50ms", took)
	}
}

// TestErrorCanBeInjectedIntoEveryAPI sends every version of every API, with one element in each list. The response must
// contain the injected error.
func TestErrorCanBeInjectedIntoEveryAPI(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t)
	cl := b.Client(kgo.RequestRetries(0))
	if err := cl.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), cl)
	if err != nil {
		t.Fatal(err)
	}
	for _, api := range versions.ApiKeys {
		key := kmsg.Key(api.ApiKey)
		if key == kmsg.ApiVersions {
			continue // Skip ApiVersions, because clients cannot connect if it fails.
		}
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			req := kmsg.RequestForKey(api.ApiKey)
			fillOneOfEach(reflect.ValueOf(req).Elem())
			req.SetVersion(version)
			if produce, ok := req.(*kmsg.ProduceRequest); ok {
				produce.Acks = 1 // A request with acks=0 has no response.
			}
			fault := b.Inject(moldautest.Fault{
				Error: "POLICY_VIOLATION",
				Match: func(r kmsg.Request) bool { return r.GetVersion() == version },
			}, protocol.KeyName(api.ApiKey))
			resp := rawRequest(t, b, req)
			fault.Remove()
			if resp == nil {
				if key == kmsg.DescribeLogDirs && version < 3 {
					// DescribeLogDirs before version 3 has no top-level error code, so the broker closes the connection
					// instead.
					continue
				}
				t.Errorf("%s version %d: disconnected", key.Name(), version)
				continue
			}
			if n := countInjectedErrors(reflect.ValueOf(resp).Elem()); n == 0 {
				t.Errorf("%s version %d: no error in %+v", key.Name(), version, resp)
			}
		}
	}
}

// rawRequest sends a request in its exact version on a new connection. It returns nil if the broker closes the
// connection.
func rawRequest(t *testing.T, b *moldautest.Broker, req kmsg.Request) kmsg.Response {
	t.Helper()
	conn, err := b.DialContext(t.Context(), "tcp", b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(must.Timeout))
	_, err = conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("raw")).AppendRequest(nil, req, 1))
	if err != nil {
		t.Fatal(err)
	}
	size := make([]byte, 4)
	if _, err := io.ReadFull(conn, size); err != nil {
		return nil
	}
	frame := make([]byte, int(size[0])<<24|int(size[1])<<16|int(size[2])<<8|int(size[3]))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	body := frame[4:]
	if resp.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		t.Fatalf("%s version %d: %v", kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	return resp
}

// fillOneOfEach fills the request struct v with test data. Every slice gets one element, and every string is set to
// "x".
func fillOneOfEach(v reflect.Value) {
	for i := range v.NumField() {
		f := v.Field(i)
		switch {
		case !v.Type().Field(i).IsExported() || v.Type().Field(i).Name == "Version" ||
			f.Type() == reflect.TypeFor[kmsg.Tags]():
		case f.Kind() == reflect.String:
			f.SetString("x")
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() != reflect.Uint8:
			f.Set(reflect.MakeSlice(f.Type(), 1, 1))
			switch e := f.Index(0); e.Kind() {
			case reflect.Struct:
				fillOneOfEach(e)
			case reflect.String:
				e.SetString("x")
			}
		case f.Kind() == reflect.Struct:
			fillOneOfEach(f)
		}
	}
}

// countInjectedErrors returns the number of error code fields in a response that are POLICY_VIOLATION.
func countInjectedErrors(v reflect.Value) int {
	n := 0
	for i := range v.NumField() {
		f := v.Field(i)
		switch {
		case strings.HasSuffix(v.Type().Field(i).Name, "ErrorCode") && f.Kind() == reflect.Int16 &&
			f.Int() == int64(kerr.PolicyViolation.Code):
			n++
		case f.Kind() == reflect.Struct:
			n += countInjectedErrors(f)
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct:
			for j := range f.Len() {
				n += countInjectedErrors(f.Index(j))
			}
		}
	}
	return n
}

func TestFullDiskRejectsProduceUntilFreed(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	produce(t, b, "t", "a")
	b.FillDisk()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	cl := b.Client(kgo.DefaultProduceTopic("t"), kgo.RecordRetries(1), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	large := strings.Repeat("x", 100_000)
	if err := cl.ProduceSync(ctx, kgo.StringRecord(large)).FirstErr(); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("produce on a full disk: %v", err)
	}
	b.WantRecords("t", "a")
	b.FreeDisk()
	if err := b.Client(kgo.DefaultProduceTopic("t")).ProduceSync(ctx, kgo.StringRecord(large)).FirstErr(); err != nil {
		t.Errorf("produce after that: %v", err)
	}
	b.WantRecords("t", "a", large)
}

// TestBrokerRestartsAfterFailedSync makes syncs fail on the only disk. The broker stops without failing the test, and
// restarts once the disk works again.
func TestBrokerRestartsAfterFailedSync(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1, "flush.messages=1"))
	produce(t, b, "t", "a")
	b.FailSync()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := b.Client(kgo.DefaultProduceTopic("t")).ProduceSync(ctx, kgo.StringRecord("b")).FirstErr(); err == nil {
		t.Error("a record was acknowledged that was not synced")
	}
	b.RepairSync()
	b.Restart()
	produce(t, b, "t", "c")
	cl := b.Client(kgo.ConsumeTopics("t"))
	got := poll(t, cl, 1)
	for got[len(got)-1] != "c" {
		// Read up to the last record, "c". The record whose sync failed may or may not precede it.
		got = append(got, poll(t, cl, 1)...)
	}
	if got[0] != "a" {
		t.Errorf("the topic has %v", got)
	}
}
