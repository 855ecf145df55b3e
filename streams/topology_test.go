package streams_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

func value[K, V any](_ K, v V) V { return v }

func add(a, b int) int { return a + b }

func TestMistakesMakeTheTopologyInvalid(t *testing.T) {
	type stream = *streams.Stream[string, int]
	sum := func(_ string, v, sum int) int { return sum + v }
	for want, build := range map[string]func(*streams.Topology, stream){
		"To out has a nil codec for int64": func(t *streams.Topology, s stream) {
			streams.UseCodec[int64](nil)(t)
			streams.Map(s, func(string, int) int64 { return 0 }).To("out")
		},
		"To out has 2 structs with options": func(_ *streams.Topology, s stream) {
			s.To("out", streams.Codecs[string, int]{}, streams.Codecs[string, int]{})
		},
		"To out has no codec for chan int": func(_ *streams.Topology, s stream) {
			streams.Map(s, func(string, int) chan int { return nil }).To("out")
		},
		"change the key with Repartition or GroupBy": func(_ *streams.Topology, s stream) {
			streams.SelectKey(s, value).GroupByKey().Count("counts")
		},
		"use AggregateSessions": func(_ *streams.Topology, s stream) {
			streams.AggregateWindows(s.GroupByKey().WindowedBy(streams.Sessions(time.Hour)), "sums", sum)
		},
		"use AggregateWindows": func(_ *streams.Topology, s stream) {
			streams.AggregateSessions(s.GroupByKey().WindowedBy(streams.Tumbling(time.Hour)), "sums", sum, sum)
		},
	} {
		topology := streams.New("app")
		build(topology, streams.From[string, int](topology, "in"))
		if err := topology.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		} else if topology.String() != err.Error() {
			t.Errorf("the plan of an invalid topology is %q", topology)
		}
	}
}

// named is a codec that differs from JSON only in its name.
type named[T any] struct {
	streams.Codec[T]
	name string
}

func (n named[T]) Format() string { return n.name }

func codecNamed[T any](name string) streams.Codec[T] { return named[T]{streams.JSON[T](), name} }

func TestCodecFollowsTheStreamWhileItsTypeIsUnchanged(t *testing.T) {
	topology := streams.New("app", streams.UseCodec(codecNamed[int64]("global")))
	in := streams.From(topology, "in", streams.StreamOptions[string, int64]{ValueCodec: codecNamed[int64]("given")})
	grouped := streams.GroupBy(streams.Map(in, value), "grouped", func(key string, _ int64) string { return key })
	grouped.Reduce("latest", value).To("reduced")
	grouped.Count("counts", streams.Codecs[string, int64]{Key: codecNamed[string]("key")}).To("counted")
	text := streams.Map(in, func(_ string, n int64) string { return strconv.FormatInt(n, 10) })
	streams.Map(text, func(_, s string) int64 { return int64(len(s)) }).To("lengths")

	var p plan.Plan
	if data, err := json.Marshal(topology); err != nil || json.Unmarshal(data, &p) != nil {
		t.Fatalf("got %s and %v", data, err)
	}
	got := map[string]string{}
	for _, sub := range p.Subtopologies {
		for _, topic := range sub.Topics(plan.Sink) {
			got[topic.Name] = topic.Key + " " + topic.Value
		}
		for _, store := range sub.Stores {
			got[store.Name] = store.Key + " " + store.Value
		}
	}
	want := map[string]string{
		"app-grouped-repartition": "string given", "latest": "string given", "reduced": "string given",
		"counts": "key global", "counted": "key global", "lengths": "string global",
		"in-sort-buffer": "time record", "grouped-repartition-sort-buffer": "time record",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func parsing(options ...streams.TopologyOption) *streams.Topology {
	t := streams.New("app", options...)
	streams.TryMap(streams.From[string, string](t, "in"), func(_, text string) (int, error) {
		if text == "offline" {
			return 0, fmt.Errorf("look up the number: %w", streams.ErrUnavailable)
		}
		return strconv.Atoi(text)
	}).To("out")
	return t
}

func TestTopicsOfTheApplicationItselfAreReserved(t *testing.T) {
	wantError(t, parsing(streams.DeadLetterTopic("in")).Validate(), "would be read again")
	topology := streams.New("price")
	streams.From[string, string](topology, "price-plan").To("out")
	wantError(t, topology.Validate(), "stores its plan in topic price-plan")
}

func TestPlanNamesTheDeadLetterTopic(t *testing.T) {
	text, err := json.Marshal(parsing(streams.DeadLetterTopic("dead")))
	if err != nil || !strings.Contains(string(text), `"deadLetterTopics":["dead"]`) {
		t.Errorf("got %s, %v", text, err)
	}
}

func TestErrorOfAPanicNamesItsLine(t *testing.T) {
	topology := streams.New("app")
	streams.Map(streams.From[string, *int](topology, "in"), func(_ string, n *int) int { return *n }).To("out")
	wantError(t, streamstest.Start(t, topology, 1).TrySend("in", "k", nil), "streams/topology_test.go:")
}

func TestFailureStopsTheApplicationByDefault(t *testing.T) {
	err := streamstest.Start(t, parsing(), 1).TrySend("in", "k", "seven")
	failure, ok := errors.AsType[*streams.RecordError](err)
	if !ok || failure.Topic != "in" || !errors.Is(err, strconv.ErrSyntax) {
		t.Errorf("got %v, want a RecordError with the function's error", err)
	}
}

func TestSkipFailuresContinuesUnlessAServiceIsUnavailable(t *testing.T) {
	app := streamstest.Start(t, parsing(streams.SkipFailures()), 1)
	app.Send("in", "k", "seven")
	app.Send("in", "k", "8")
	app.Want("out", "k", 8)
	if err := app.TrySend("in", "k", "offline"); !errors.Is(err, streams.ErrUnavailable) || len(app.Failures()) != 1 {
		t.Errorf("got %v after the failures %v", err, app.Failures())
	}
}

func TestDeadLetterTopicReceivesTheInputRecord(t *testing.T) {
	app := streamstest.Start(t, parsing(streams.DeadLetterTopic("dead")), 1)
	app.Send("in", "k", "seven")
	app.Want("dead", "k", "seven")
	app.WantNone("out")
}

func TestMispartitionedInputOfAJoinFailsUnlessItIsTrusted(t *testing.T) {
	send := func(options ...streams.StreamOptions[string, int]) error {
		topology := streams.New("app")
		table := streams.TableFrom[string, int](topology, "table")
		streams.JoinTable(streams.From(topology, "in", options...), table, add).To("out")
		return streamstest.Start(t, topology, 3).TrySend("in", "a", 1, streamstest.InPartition(0))
	}
	if err := send(); !errors.Is(err, streams.ErrMispartitioned) {
		t.Errorf("got %v, want ErrMispartitioned", err)
	}
	if err := send(streams.StreamOptions[string, int]{TrustPartitioning: true}); err != nil {
		t.Error(err)
	}
}

func TestWithoutIdleTimeoutOnlyARecordClosesAWindow(t *testing.T) {
	topology := streams.New("app", streams.IdleTimeout(0))
	streams.From[string, int](topology, "in").GroupByKey().WindowedBy(streams.Tumbling(time.Minute)).
		Count("counts").Final().To("out")
	app := streamstest.Start(t, topology, 1)
	window := streamstest.Windowed{Key: "a", Start: app.Now(), End: app.Now().Add(time.Minute)}
	app.Send("in", "a", 1)
	app.Advance(time.Hour)
	app.WantNone("out")
	app.Send("in", "b", 1)
	app.Want("out", window, 1)
}
