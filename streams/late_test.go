package streams_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	cluster "moldau.dev/moldau/internal/client/admin"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

func atSecond(second int64) streamstest.SendOption { return streamstest.At(time.Unix(second, 0)) }

func TestLateRecordOfEveryKindOfWindowIsPassedOnOnce(t *testing.T) {
	for name, windows := range map[string]streams.Windows{
		"tumbling": streams.Tumbling(time.Minute), "hopping": streams.Hopping(time.Minute, time.Second),
		"sliding": streams.Sliding(time.Minute), "sessions": streams.Sessions(time.Minute),
	} {
		t.Run(name, func(t *testing.T) {
			topology := streams.New("app")
			windowed := streams.GroupBy(streams.From[string, string](topology, "in"), "by-value",
				func(_, value string) string { return value }).WindowedBy(windows)
			windowed.Count("counts").Final().To("out")
			windowed.Reduce("first", func(first, _ string) string { return first })
			windowed.Late("counts").To("late")
			app := streamstest.Start(t, topology, 1)
			app.Send("in", "k", "punctual", atSecond(1000))
			app.Send("in", "k", "delayed", atSecond(100), streamstest.Header("trace", "7"))
			got := app.Read("late")
			if len(got) != 1 || got[0].Key != "delayed" || got[0].Value != "delayed" || got[0].Time.Unix() != 100 ||
				len(got[0].Headers) != 1 {
				t.Errorf("got the late records %v", got)
			}
		})
	}
}

func TestEachSideOfAJoinHasItsOwnLateRecords(t *testing.T) {
	topology := streams.New("app")
	left, right := streams.From[string, string](topology, "left"), streams.From[string, int](topology, "right")
	streams.Join(left, right, "pairs", streams.Within(time.Minute),
		func(l string, r int) string { return fmt.Sprint(l, r) }).To("out")
	left.Late("pairs").To("late-left")
	right.Late("pairs").To("late-right")
	app := streamstest.Start(t, topology, 1)
	app.Send("left", "k", "a", atSecond(1000))
	app.Send("right", "k", 1, atSecond(1000))
	app.Send("left", "k", "b", atSecond(100))
	app.Send("right", "j", 2, atSecond(200))
	app.Want("out", "k", "a1")
	app.Want("late-left", "k", "b")
	app.Want("late-right", "j", 2)
	for _, topic := range []string{"out", "late-left", "late-right"} {
		app.WantNone(topic)
	}
}

func TestLateNeedsAnOperatorThatReadsTheStream(t *testing.T) {
	topology := streams.New("app")
	in, other := streams.From[string, string](topology, "in"), streams.From[string, int](topology, "other")
	windowed := in.GroupByKey().WindowedBy(streams.Tumbling(time.Minute))
	windowed.Late("added-later")
	windowed.Count("added-later")
	in.GroupByKey().Count("without-windows")
	in.Late("without-windows")
	windowed.Count("of-another-stream")
	other.Late("of-another-stream")
	for _, name := range []string{"added-later", "without-windows", "of-another-stream"} {
		wantError(t, topology.Validate(), "Late "+name+" finds no windowed aggregation or join")
	}
}

func TestLateRecordIsWrittenOnceAfterAnAbortedTransaction(t *testing.T) {
	b, topology := startBroker(t, "events", "late", "letters"), streams.New("app", streams.LateRecordsTopic("letters"))
	windowed := streams.From[string, string](topology, "events").GroupByKey().WindowedBy(streams.Tumbling(time.Second))
	windowed.Count("counts")
	late := windowed.Late("counts")
	late.To("late")
	var calls atomic.Int32
	late.ForEach(func(_, _ string) error {
		if calls.Add(1) == 2 {
			return streams.ErrUnavailable
		}
		return nil
	})
	var records []*kgo.Record
	for _, second := range []int64{100, 1, 2, 3} {
		r := record("events", "k", fmt.Sprint(second))
		r.Timestamp = time.Unix(second, 0)
		records = append(records, r)
	}
	produce(t, b, records...)
	start(t, b, topology, streams.Config{})
	b.WantRecords("late", "1", "2", "3")
	b.WantRecords("letters", "1", "2", "3")
}

func TestEveryInnerJoinWithATableReportsAMissingPartner(t *testing.T) {
	type table = *streams.Table[string, string]
	concat, value := func(a, b string) string { return a + b }, func(_, value string) string { return value }
	rows := func(t *streams.Topology, topic string) table { return streams.TableFrom[string, string](t, topic) }
	for operator, join := range map[string]func(*streams.Topology){
		"JoinGlobal right": func(t *streams.Topology) {
			right := streams.GlobalTableFrom[string, string](t, "right")
			streams.JoinGlobal(streams.From[string, string](t, "left"), right, value, concat).To("out")
		},
		"JoinTables": func(t *streams.Topology) {
			streams.JoinTables(rows(t, "left"), rows(t, "right"), concat).To("out")
		},
		"JoinForeignKey joined": func(t *streams.Topology) {
			streams.JoinForeignKey(rows(t, "left"), rows(t, "right"), "joined", value, concat).To("out")
		},
	} {
		topology := streams.New("app")
		join(topology)
		app := streamstest.Start(t, topology, 2)
		app.Send("left", "k", "k")
		app.Send("right", "k", "!")
		app.Send("left", "k", "k")
		app.Want("out", "k", "k!")
		if got := app.Dropped(); !slices.Equal(got, []string{operator + ": the record has no partner in the join"}) {
			t.Errorf("%s has dropped %q", operator, got)
		}
	}
}

func TestMissingPartnerIsVisibleButRaisesNoAlert(t *testing.T) {
	b, topology := startBroker(t, "events", "names", "out"), streams.New("app")
	names := streams.TableFrom[string, string](topology, "names")
	streams.JoinTable(streams.From[string, string](topology, "events"), names,
		func(event, name string) string { return event + name }).To("out")
	produce(t, b, record("events", "a", "x"))
	r := start(t, b, topology, streams.Config{})
	cl := b.Client()
	admin := &streamsadmin.Client{Kafka: cl, Cluster: cluster.New(cl, cluster.Options{})}
	var described *streamsadmin.Description
	must.Eventually(t, "the description has the record", func() bool {
		described, _ = admin.Describe(t.Context(), "app")
		return described != nil && described.Ignored["no_partner"] == 1
	})
	if len(described.Skipped) > 0 || !described.LastSkipped.IsZero() || r.hasLogged("ignored a record") {
		t.Errorf("the record counts as a loss: %v at %v", described.Skipped, described.LastSkipped)
	}
	for name, want := range map[string]float64{
		"moldau_streams_skipped_records_total": 1, "moldau_streams_last_skip_timestamp_seconds": 0,
		"kafka_streams_stream_task_metrics_dropped_records_total": 0,
	} {
		if got := r.metric(name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

// emitInThePast sends each value of type V twice from a timer at second 1, where a later operator finds it late.
func emitInThePast[V any](topology *streams.Topology, value V) *streams.Stream[string, V] {
	return streams.ProcessWithTimers(streams.From[string, string](topology, "in"), "delay",
		func(state streams.State[string], r textRecord, emit func(V)) error {
			emit(value)
			state.SetTimer(time.Unix(1, 0))
			return nil
		},
		func(_ streams.State[string], _ string, _ time.Time, emit func(V)) error {
			emit(value)
			emit(value)
			return nil
		})
}

func TestLateRecordsTopicKeepsEachResultOfATimer(t *testing.T) {
	for name, operator := range map[string]func(*streams.Topology, *streams.Stream[string, string]){
		"window": func(_ *streams.Topology, s *streams.Stream[string, string]) {
			s.GroupByKey().WindowedBy(streams.Tumbling(time.Second)).Count("counts")
		},
		"join": func(t *streams.Topology, s *streams.Stream[string, string]) {
			streams.Join(streams.From[string, int](t, "other"), s, "pairs", streams.Within(time.Second),
				func(int, string) string { return "" })
		},
	} {
		t.Run(name, func(t *testing.T) {
			topology := streams.New("app", streams.LateRecordsTopic("late"))
			operator(topology, emitInThePast(topology, "result"))
			app := streamstest.Start(t, topology, 1)
			app.Send("in", "earlier", "x", atSecond(999))
			app.Read("late")
			app.Send("in", "k", "x", atSecond(1000))
			var got []string
			for _, r := range app.Read("late") {
				got = append(got, fmt.Sprintf("%s=%s@%d", r.Key, r.Value, r.Time.Unix()))
			}
			if !slices.Equal(got, []string{"k=result@1", "k=result@1"}) {
				t.Errorf("got the late records %q", got)
			}
		})
	}
}

func TestLateResultOfATimerFailsIfItCannotBeKept(t *testing.T) {
	topology := streams.New("app", streams.LateRecordsTopic("late"))
	emitInThePast(topology, make(chan int)).GroupByKey().WindowedBy(streams.Tumbling(time.Second)).Count("counts")
	wantError(t, streamstest.Start(t, topology, 1).TrySend("in", "k", "x", atSecond(1000)), "UseCodec")
}
