package moldautest_test

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/moldautest"
)

const day = 24 * time.Hour

// inBubble runs a test with a broker in a synctest bubble, where time is virtual.
func inBubble(t *testing.T, test func(t *testing.T, b *moldautest.Broker), opts ...moldautest.Option) {
	t.Helper()
	began := time.Now()
	bubble.Test(t, func(t *testing.T) {
		bubbleBegan := time.Now()
		test(t, moldautest.Start(t, append(opts, moldautest.WithVirtualNetwork())...))
		t.Logf("%v passed in the bubble", time.Since(bubbleBegan).Round(time.Second))
	})
	t.Logf("%v passed outside", time.Since(began).Round(time.Millisecond))
}

// TestRetentionDeletesSegments produces a record on each of three days, and checks that each record is deleted seven
// days later.
func TestRetentionDeletesSegments(t *testing.T) {
	t.Parallel()
	// Simulating a whole day takes too much CPU time, so simulate only two hours unless MOLDAU_TESTS=full is set.
	day := testtier.Pick(2*time.Hour, day)
	inBubble(t, func(t *testing.T, b *moldautest.Broker) {
		for range 3 {
			produce(t, b, "t", "x")
			time.Sleep(day)
		}
		time.Sleep(time.Hour) // The retention check runs every five minutes.
		adm := kadm.NewClient(b.Client())
		for i, want := range []int64{0, 0, 0, 0, 1, 2, 3} {
			starts, err := adm.ListStartOffsets(t.Context(), "t")
			if err != nil {
				t.Fatal(err)
			}
			if start, _ := starts.Lookup("t", 0); start.Err != nil || start.Offset != want {
				t.Errorf("on day %d the log starts at %d, %v, want %d", 3+i, start.Offset, start.Err, want)
			}
			time.Sleep(day)
		}
	}, moldautest.WithTopic("t", 1, fmt.Sprint("retention.ms=", (7*day).Milliseconds()), "segment.ms=3600000"))
}

// consumeInBackground starts a group member that consumes until the test ends.
func consumeInBackground(t *testing.T, b *moldautest.Broker, clientID string) *kgo.Client {
	t.Helper()
	// Automatic commits would wait for a mutex while the client retries its join, which stops virtual time.
	cl := b.Client(kgo.ClientID(clientID), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(),
		kgo.Balancers(kgo.RangeBalancer()), kgo.SessionTimeout(45*time.Second), kgo.RebalanceTimeout(time.Minute))
	go func() {
		for !cl.PollFetches(context.Background()).IsClientClosed() {
		}
	}()
	return cl
}

// wantAssignmentSizes checks how many partitions each member of the group has.
func wantAssignmentSizes(t *testing.T, adm *kadm.Client, want map[string]int) {
	t.Helper()
	groups, err := adm.DescribeGroups(t.Context(), "g")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	for _, m := range groups["g"].Members {
		if a, ok := m.Assigned.AsConsumer(); ok && len(a.Topics) == 1 {
			got[m.ClientID] = len(a.Topics[0].Partitions)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the members have %v partitions, want %v; the group is %s", got, want, groups["g"].State)
	}
}

// TestPartitionsAreReassignedAfterSessionTimeout disconnects one of two consumer group members from the broker. After
// the session timeout, the other member has all partitions.
func TestPartitionsAreReassignedAfterSessionTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, b *moldautest.Broker) {
		consumeInBackground(t, b, "one")
		consumeInBackground(t, b, "two")
		adm := kadm.NewClient(b.Client())
		time.Sleep(time.Minute)
		wantAssignmentSizes(t, adm, map[string]int{"one": 2, "two": 2})
		b.Inject(moldautest.Fault{Disconnect: true, ClientID: "two"})
		// The member's last heartbeat was at most 3 seconds before the disconnect. So 40 seconds later, its 45-second
		// session timeout has not expired yet.
		time.Sleep(40 * time.Second)
		wantAssignmentSizes(t, adm, map[string]int{"one": 2, "two": 2})
		time.Sleep(20 * time.Second)
		wantAssignmentSizes(t, adm, map[string]int{"one": 4})
	}, moldautest.WithTopic("t", 4))
}

// TestCommittedOffsetsExpire commits an offset and leaves the group. The offset exists one day before
// offsets.retention.minutes has passed, and is gone one day after.
func TestCommittedOffsetsExpire(t *testing.T) {
	t.Parallel()
	// Advancing virtual time costs CPU time, so simulate less than a whole day unless MOLDAU_TESTS=full is set.
	day := testtier.Pick(time.Hour, day)
	var retention []string
	if !testtier.IsFull() {
		retention = append(retention, fmt.Sprint("offsets.retention.minutes=", (7*day).Minutes()))
	}
	inBubble(t, func(t *testing.T, b *moldautest.Broker) {
		produce(t, b, "t", "x")
		cl := b.Client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		poll(t, cl, 1)
		if err := cl.CommitUncommittedOffsets(t.Context()); err != nil {
			t.Fatal(err)
		}
		cl.Close()
		adm := kadm.NewClient(b.Client())
		committed := func() bool {
			t.Helper()
			offsets, err := adm.FetchOffsets(t.Context(), "g")
			if err != nil {
				t.Fatal(err)
			}
			o, ok := offsets.Lookup("t", 0)
			return ok && o.At == 1
		}
		time.Sleep(6 * day)
		if !committed() {
			t.Error("the offset is gone after six days")
		}
		time.Sleep(2 * day)
		if committed() {
			t.Error("the offset is there after eight days")
		}
	}, moldautest.WithTopic("t", 1), moldautest.WithConfig(retention...))
}

// TestCompressionWorksAcrossSynctestRuns compresses records in two consecutive testing/synctest bubbles. It fails if an
// object in a sync.Pool is still tied to the first bubble.
func TestCompressionWorksAcrossSynctestRuns(t *testing.T) {
	t.Parallel()
	for range 2 {
		inBubble(t, func(t *testing.T, b *moldautest.Broker) {
			for topic, codec := range map[string]kgo.CompressionCodec{
				"gzip":   kgo.GzipCompression(),
				"snappy": kgo.SnappyCompression(),
				"lz4":    kgo.Lz4Compression(),
				"zstd":   kgo.NoCompression(),
			} {
				// The broker decompresses each batch, and compresses it with the topic's codec.
				b.CreateTopic(topic, 1, "compression.type="+topic)
				cl := b.Client(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec))
				if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
					t.Errorf("%s: %v", topic, err)
				}
			}
		})
	}
}
