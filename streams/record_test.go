package streams_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

type textRecord = streams.Record[string, string]

// timeInHeader returns the time that the header "second" has.
func timeInHeader(r textRecord) (time.Time, error) {
	second, err := strconv.ParseInt(r.Headers.Get("second"), 10, 64)
	return time.Unix(second, 0), err
}

func TestBranchesDoNotShareChangedHeaders(t *testing.T) {
	topology := streams.New("app")
	in := streams.From[string, string](topology, "in")
	want := map[string]string{}
	branch := func(topic, headers string, f func(textRecord) streams.Headers) {
		in.SetHeaders(f).To(topic)
		want[topic] = headers
	}
	for _, name := range []string{"x", "y"} {
		branch(name, "[{a 1} {b 2} {a 3} {"+name+" }]", func(r textRecord) streams.Headers {
			return append(r.Headers, kgo.RecordHeader{Key: name})
		})
	}
	branch("with", "[{b 2} {a 3!}]", func(r textRecord) streams.Headers {
		return r.Headers.With("a", r.Headers.Get("a")+"!")
	})
	branch("without", "[{b 2}]", func(r textRecord) streams.Headers { return r.Headers.Without("a") })
	branch("same", "[{a 1} {b 2} {a 3}]", func(r textRecord) streams.Headers { return r.Headers })
	app := streamstest.Start(t, topology, 1)
	app.Send("in", "k", nil, streamstest.Header("a", "1"), streamstest.Header("b", "2"), streamstest.Header("a", "3"))
	for topic, headers := range want {
		if r := app.Read(topic)[0]; fmt.Sprintf("%s", r.Headers) != headers || r.Value != nil {
			t.Errorf("%s has the value %v and the headers %s, want %s", topic, r.Value, r.Headers, headers)
		}
	}
}

func TestRecordWithAnInvalidNewTimeFails(t *testing.T) {
	topology := streams.New("app", streams.SkipFailures())
	streams.From[string, string](topology, "in").SetTime(timeInHeader).To("out")
	app := streamstest.Start(t, topology, 1)
	for i, test := range [][2]string{{"soon", "invalid syntax"}, {"-1", "1970"}, {"300000000000", "9999"}} {
		app.Send("in", "k", "v", streamstest.Header("second", test[0]))
		if len(app.Failures()) != i+1 {
			t.Fatalf("the time %s was accepted", test[0])
		}
		wantError(t, app.Failures()[i], test[1])
	}
	app.WantNone("out")
}

func TestOperatorWithStateCannotDirectlyFollowSetTime(t *testing.T) {
	topology := streams.New("app")
	retimed := streams.From[string, string](topology, "in").SetTime(timeInHeader)
	retimed.Filter(func(_, _ string) bool { return true }).ToTable("latest")
	wantError(t, topology.Validate(), "Table latest cannot follow SetTime")
}

// The timestamps of the input are far ahead of the new times, so they must not close the window.
func TestWindowAfterSetTimeCountsAWholeBacklog(t *testing.T) {
	b := startBroker(t, "events", "retimed", "counts", "failed")
	topology := streams.New("app", streams.IdleTimeout(0), streams.DeadLetterTopic("failed"))
	retimed := streams.From[string, string](topology, "events").SetTime(timeInHeader).
		SetHeaders(func(r textRecord) streams.Headers { return r.Headers.With("key", r.Key) })
	retimed.FilterRecords(func(r textRecord) bool { return r.Time.Unix() == 60 }).To("retimed")
	counts := streams.GroupBy(retimed, "all", func(_, _ string) string { return "all" }).
		WindowedBy(streams.Tumbling(time.Minute)).Count("counts").Final()
	streams.MapWindows(counts, func(_ string, _ streams.Window, n int64) string { return fmt.Sprint(n) }).To("counts")
	withTime := func(key, value string, second int64) *kgo.Record {
		r := record("events", key, value)
		r.Headers = streams.Headers{}.With("second", fmt.Sprint(second))
		return r
	}
	var records []*kgo.Record
	for i, key := range keys {
		records = append(records, withTime(key, "v", int64(i)))
	}
	produce(t, b, append(records, withTime("a", "future", time.Now().Unix()+86400), withTime("a", "last", 60))...)
	start(t, b, topology, streams.Config{})
	b.WantRecords("counts", fmt.Sprint(len(keys)))
	b.WantRecords("failed", "future")
	if r := b.Records("retimed", 1)[0]; r.Timestamp.Unix() != 60 || streams.Headers(r.Headers).Get("key") != "a" {
		t.Errorf("the output has the time %v and the headers %s", r.Timestamp, r.Headers)
	}
}
