package browse

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/moldautest"
)

func connect(t *testing.T, b *Browser, addresses string) *Conn {
	t.Helper()
	conn, err := b.Connect(func(opts ...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(addresses, ",")...),
			kgo.MetadataMinAge(10*time.Millisecond),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("t"),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(50_000))...)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func produce(t *testing.T, by *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	if err := by.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// read runs a query on topic "t". It returns the record values with white space trimmed, and the Reader, which it has
// closed.
func read(t *testing.T, c *Conn, q Query) (values []string, r *Reader) {
	t.Helper()
	q.Topic = "t"
	q.Render = func(r *kgo.Record) ([]byte, error) { return slices.Clone(r.Value), nil }
	r, err := c.Open(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.Each(func(b []byte) error {
		values = append(values, strings.TrimSpace(string(b)))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return values, r
}

// numbered returns n records with 1,000-byte values, increasing timestamps and random partitions.
func numbered(n int, partitions int32) (records []*kgo.Record, values []string) {
	random, now := rand.New(rand.NewPCG(1, 2)), time.Now().Add(-time.Hour)
	for i := range n {
		values = append(values, fmt.Sprint(i))
		records = append(records, &kgo.Record{
			Partition: random.Int32N(1 + random.Int32N(partitions)),
			Timestamp: now.Add(time.Duration(i) * time.Millisecond),
			Key:       fmt.Append(nil, i),
			Value:     fmt.Appendf(nil, "%1000d", i),
		})
	}
	return records, values
}

func TestPaginationReturnsEachRecordOnceInTimestampOrder(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("t", 7))
	c := connect(t, New(0), b.Addr())
	records, want := numbered(5000, 7)
	produce(t, c.Client, records...)
	b.Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER", Skip: 3, Times: 2}, "Fetch")
	b.Inject(moldautest.Fault{Disconnect: true, Skip: 9, Times: 1}, "Fetch")
	for _, limit := range []int{0, 333} {
		var got []string
		for q, remaining := (Query{Limit: limit}), int64(1); remaining > 0; {
			page, r := read(t, c, q)
			got = append(got, page...)
			q.Cursor = r.Cursor()
			remaining = r.Remaining()
		}
		if !slices.Equal(got, want) {
			t.Errorf("page size %d: got %d records, want all records in order", limit, len(got))
		}
	}
}

func TestReaderReadsTransactionalAndOversizedBatches(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	writer := b.Client(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchMaxBytes(2*normalSize),
		kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	for _, value := range []string{"a", "B", "c" + strings.Repeat(" ", normalSize), "D", "open"} {
		if err := writer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produce(t, writer, kgo.KeyStringRecord(value[:1], value))
		if value == "open" {
			break
		}
		if err := writer.EndTransaction(t.Context(), value[0] >= 'a'); err != nil {
			t.Fatal(err)
		}
	}
	c := connect(t, New(0), b.Addr())
	for _, test := range []struct {
		query Query
		want  string
	}{
		{Query{}, "[a c]"},
		{Query{Uncommitted: true}, "[a B c D open]"},
		{Query{Key: []byte("B")}, "[]"},
		{Query{Key: []byte("B"), Uncommitted: true}, "[B]"},
	} {
		if got, _ := read(t, c, test.query); fmt.Sprint(got) != test.want {
			t.Errorf("%+v: got %v, want %s", test.query, got, test.want)
		}
	}
}

func TestScanSkipsOffsetsRemovedByCompaction(t *testing.T) {
	builder := record.NewBuilder(record.NewOptions(10))
	builder.AppendAt(12, 1, nil, nil)
	builder.SetLastOffset(19)
	p := &partition{next: 13, end: 20}
	s := scan{Reader: &Reader{partitions: []*partition{p}}, yield: func() {}}
	err := s.scanPartition(p, fetch.Result{Data: &kmsg.FetchResponseTopicPartition{RecordBatches: builder.Build()}})
	if err != nil || p.next != 20 {
		t.Errorf("at %d: %v", p.next, err)
	}
}

func TestQueryFiltersRecordsByKey(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("t", 2))
	c := connect(t, New(0), b.Addr())
	records, _ := numbered(3000, 2)
	produce(t, c.Client, records...)
	find := func(q Query, key, want string, most int64) {
		t.Helper()
		q.Key = []byte(key)
		if got, r := read(t, c, q); fmt.Sprint(got) != want || r.Scanned() > most {
			t.Errorf("%s: %v after %d records, want %s after at most %d", key, got, r.Scanned(), want, most)
		}
	}
	find(Query{From: Position{kind: beforeEnd, n: 100}}, "7", "[]", 200)
	find(Query{}, "7", "[7]", 3000)
	find(Query{}, "none", "[]", 3000)
	produce(t, c.Client, kgo.KeyStringRecord("none", "late"))
	find(Query{}, "none", "[late]", 3001)

	for i := 0; i < len(records); i += 999 {
		find(Query{}, fmt.Sprint(i), fmt.Sprint([]int{i}), 3001)
	}
}

func TestTopicComparisonGivesSameResultWithMultiplePasses(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("t", 3), moldautest.WithTopic("u", 1, "retention.ms=-1"))
	c := connect(t, New(0), b.Addr())
	left, _ := numbered(100, 3)
	right, _ := numbered(102, 1)
	right = append(right, kgo.KeyStringRecord("1", "other"), kgo.KeySliceRecord([]byte("2"), nil),
		kgo.KeySliceRecord([]byte("101"), nil), kgo.StringRecord("keyless"))
	for _, r := range right {
		r.Topic = "u"
	}
	produce(t, c.Client, append(left, right...)...)
	for _, keys := range []int{maxKeys, 10} {
		found, err := compare(t.Context(), [2]Side{{c, "t"}, {c, "u"}}, 5, keys)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(found.Settings, found.Equal, found.Keyless)
		for _, d := range found.Differences {
			got += fmt.Sprintf(", %s %s", d.Key, d.Kind())
		}
		want := "[{partitions 3 1} {retention.ms 604800000 -1}] 98 [0 1], 1 changed, 100 only right, 2 only left"
		if got != want {
			t.Errorf("with %d keys at once: %s", keys, got)
		}
	}
}

func TestByteQuotaAndReaderLimitApplyAcrossReaders(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	c := connect(t, New(1), b.Addr())
	records, _ := numbered(1, 1)
	produce(t, c.Client, records...)
	// At a quota of one byte per second, reading this record blocks further fetches for about 15 minutes.
	read(t, c, Query{})
	for i := range MaxReaders {
		r, err := c.Open(t.Context(), Query{Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if i == 0 {
			if got, err := r.Next(0); got != nil || err != nil {
				t.Errorf("beyond the quota: %q, %v", got, err)
			}
		}
	}
	if _, err := c.Open(t.Context(), Query{Topic: "t"}); !errors.As(err, new(*fair.Error)) {
		t.Errorf("one reader too many: %v", err)
	}
}

func TestCanceledReadsDoNotConsumeRateLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(0)
		for range 10 * admissionsPerSecond {
			ctx, cancel := context.WithCancel(t.Context())
			go b.Admit(ctx)
			synctest.Wait()
			cancel()
			synctest.Wait()
		}
		began := time.Now()
		if err := b.Admit(t.Context()); err != nil || time.Since(began) > time.Second/admissionsPerSecond {
			t.Errorf("the next read waited %v: %v", time.Since(began), err)
		}
	})
}

func FuzzCursor(f *testing.F) {
	f.Add(string(newCursor([]*partition{{next: 300}})))
	f.Fuzz(func(t *testing.T, text string) {
		offsets, _ := Cursor(text).offsets([16]byte{})
		for partition, offset := range offsets {
			if partition < 0 || offset < 0 {
				t.Error(offsets)
			}
		}
	})
}

func TestOnlySearchesAreBackgroundWork(t *testing.T) {
	b := New(0)
	b.Background = admission.New(func() admission.Limits { return admission.Limits{CPUs: 1, MinShare: 1} })
	conn := connect(t, b, moldautest.Start(t, moldautest.WithTopic("t", 1)).Addr())
	produce(t, conn.Client, &kgo.Record{Value: []byte("a")})
	for _, isForeground := range []bool{true, false} {
		render := func(*kgo.Record) ([]byte, error) { return []byte("a"), nil }
		r := must.Get(conn.Open(t.Context(), Query{
			Offsets: map[kafka.TopicPartition]int64{{Topic: "t"}: 0}, Render: render, IsForeground: isForeground,
		}))
		must.Get(r.Next(time.Minute))
		r.Close()
		if b.Background.IsMeasuring() == isForeground {
			t.Errorf("with IsForeground=%t, the admission control has work: %[1]t", isForeground)
		}
	}
}
