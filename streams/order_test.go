package streams_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/internal/streams/bridge"
	shell "moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

type textStream = streams.Stream[string, string]

func toOneKey(topology *streams.Topology) *textStream {
	return streams.Repartition(streams.From[string, string](topology, "in"), "all", func(_, _ string) string {
		return "all"
	})
}

func latest(in *textStream) *streams.Table[string, string] {
	return in.GroupByKey().Reduce("latest", func(_, value string) string { return value })
}

// numbered returns records with different keys whose values and times count up, and these values.
func numbered(from, to int) (records []*kgo.Record, values []string) {
	for n := from; n < to; n++ {
		r := record("in", strconv.Itoa(n), strconv.Itoa(n))
		r.Partition, r.Timestamp = -1, time.UnixMilli(int64(n))
		records, values = append(records, r), append(values, string(r.Value))
	}
	return records, values
}

func TestOperatorsAfterARepartitionReceiveABacklogInOrder(t *testing.T) {
	last := func(_, value, _ string) string { return value }
	hour := streams.Tumbling(time.Hour)
	result := func(_ string, _ streams.Window, value string) string { return value }
	for name, operator := range map[string]func(*textStream) *textStream{
		"Reduce": func(in *textStream) *textStream { return latest(in).ToStream() },
		"Aggregate": func(in *textStream) *textStream {
			return streams.Aggregate(in.GroupByKey(), "s", last).ToStream()
		},
		"ToTable": func(in *textStream) *textStream { return in.ToTable("s").ToStream() },
		"Process": func(in *textStream) *textStream {
			return streams.Process(in, "s",
				func(_ streams.State[string], r streams.Record[string, string], emit func(string)) error {
					emit(r.Value)
					return nil
				})
		},
		"AggregateWindows": func(in *textStream) *textStream {
			return streams.MapWindows(streams.AggregateWindows(in.GroupByKey().WindowedBy(hour), "s", last), result)
		},
	} {
		for seed := range uint64(5) {
			topology := streams.New("app")
			operator(toOneKey(topology)).To("out")
			definition := bridge.Open(topology)
			d := must.Get(shell.New(must.Get(definition.Builder.Build())(t), definition.Config, 3, time.Unix(1, 0)))(t)
			d.Shuffle(rand.New(rand.NewPCG(seed, 0)))
			records, want := numbered(0, 100)
			must.OK(t, d.Send(records...))
			hasValue := func(r *kgo.Record, value string) bool { return string(r.Value) == value }
			if !slices.EqualFunc(d.Records("out"), want, hasValue) {
				t.Errorf("%s, seed %d: the output is incomplete or out of order", name, seed)
			}
		}
	}
}

func TestOnlyOperatorsThatDependOnTheOrderGetASortBuffer(t *testing.T) {
	counting, likeJava := streams.New("app"), streams.New("app", streams.KafkaStreamsSemantics())
	toOneKey(counting).GroupByKey().Count("counts")
	streams.TableFrom[string, string](counting, "rows").Materialize("copy")
	latest(toOneKey(likeJava))
	for _, topology := range []*streams.Topology{counting, likeJava} {
		must.OK(t, topology.Validate())
		if strings.Contains(topology.String(), "sort-buffer") {
			t.Errorf("got the plan %s", topology)
		}
	}
}

// Without an idle timeout, nothing but the committed offsets can release the last records.
func TestBacklogAndLiveRecordsAreSortedWithoutALaterRecord(t *testing.T) {
	b := startBroker(t, "in", "mixed", "direct", "chained")
	first, second := streams.New("first", streams.IdleTimeout(0)), streams.New("second", streams.IdleTimeout(0))
	in := streams.From[string, string](first, "in")
	all := func(_, _ string) string { return "all" }
	streams.SelectKey(in, all).To("mixed")
	latest(streams.Repartition(in, "all", all)).To("direct")
	latest(streams.From[string, string](second, "mixed")).To("chained")

	count := testtier.Pick(200, 2000)
	backlog, want := numbered(0, count)
	produce(t, b, backlog...)
	start(t, b, first, streams.Config{})
	start(t, b, second, streams.Config{})
	b.WantRecords("direct", want...)
	b.WantRecords("chained", want...)

	live, values := numbered(count, count+1)
	sent := time.Now()
	produce(t, b, live...)
	b.WantRecords("direct", append(want, values...)...)
	t.Log("the live record has taken", time.Since(sent))
	b.WantRecords("chained", append(want, values...)...)
}

// latestOfAll returns an application that sorts a repartition topic with a fixed number of partitions.
func latestOfAll() *streams.Topology {
	topology := streams.New("app")
	latest(streams.Repartition(streams.From[string, string](topology, "in"), "all",
		func(_, _ string) string { return "all" }, streams.RepartitionOptions[string, string]{Partitions: 2})).To("out")
	return topology
}

func TestSortBufferGrowsWithItsInput(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		b.Produce("in", "1")
		r := start(b.t, b.Broker, latestOfAll(), config)
		b.WantRecords("out", "1")

		denial := b.Inject(moldautest.Fault{Error: "TOPIC_AUTHORIZATION_FAILED", Skip: 1}, "CreatePartitions")
		must.Get(kadm.NewClient(b.Client()).UpdatePartitions(b.t.Context(), 2, "in"))(b.t)
		r.wantFailure("give topic app-in-sort-buffer-changelog 2 partitions")
		denial.Remove()

		cl := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		added := &kgo.Record{Topic: "in", Partition: 1, Value: []byte("2")}
		must.OK(b.t, cl.ProduceSync(b.t.Context(), added).FirstErr())
		start(b.t, b.Broker, latestOfAll(), config)
		b.WantRecords("out", "1", "2")
	}, "in", "out")
}

func TestWaitingRecordsAreNotAbandonedSilently(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		// The application "writer" mixes the topic "in", and then stops with unread input.
		b.CreateTopic("origin", 2)
		writer := streams.New("writer")
		origin := streams.From[string, string](writer, "origin")
		streams.SelectKey(origin, func(_, _ string) string { return "k" }).To("in")
		w := start(b.t, b.Broker, writer, config)
		b.Produce("origin", "1")
		b.WantRecords("in", "1")
		w.stop()
		produce(b.t, b.Broker, &kgo.Record{Topic: "origin", Value: []byte("0"), Timestamp: time.UnixMilli(1)})

		reader := func(options ...streams.TopologyOption) *streams.Topology {
			topology := streams.New("app", options...)
			latest(streams.From[string, string](topology, "in")).To("out")
			return topology
		}
		cl := b.Client()
		applications := &admin.Client{Kafka: cl, Cluster: cluster.New(cl, cluster.Options{})}
		isNoted := func(notes []string) bool { return strings.Contains(strings.Join(notes, ""), "of topic in wait") }
		r := start(b.t, b.Broker, reader(), config)
		must.Eventually(b.t, "the description has a note", func() bool {
			description, err := applications.Describe(b.t.Context(), "app")
			return err == nil && isNoted(description.Notes)
		})
		r.stop()
		if !r.hasLogged("Records remain in a sort buffer") {
			b.t.Error("the instance has stopped without a warning")
		}
		if notes := must.Get(applications.PlanReset(b.t.Context(), "app", nil))(b.t).Notes; !isNoted(notes) {
			b.t.Errorf("the reset of the topology has the notes %q", notes)
		}

		_, err := tryStart(b.t, b.Broker, reader(streams.KafkaStreamsSemantics()), config)
		wantError(b.t, err, "the records that wait in it are never processed")
		config.AllowStateLoss = true
		r = start(b.t, b.Broker, reader(streams.KafkaStreamsSemantics()), config)
		must.Eventually(b.t, "the loss is counted", func() bool { return r.metric(skippedMetric) == 1 })
	}, "in", "out")
}

// The record has left the committed input, so only the changelog of the sort buffer has it.
func TestSortedRecordSurvivesAFailedCommitWithoutTransactions(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		b.CreateTopic("in", 2)
		config.AtLeastOnce = true
		run := func() *running {
			topology := streams.New("app")
			concatenate := func(text, next string) string { return text + next }
			toOneKey(topology).GroupByKey().Reduce("text", concatenate).To("out")
			return start(b.t, b.Broker, topology, config)
		}
		limitChangelog := func(size string) {
			limit := []kadm.AlterConfig{{Name: "max.message.bytes", Value: &size}}
			must.Get(kadm.NewClient(b.Client()).AlterTopicConfigs(b.t.Context(), limit, "app-text-changelog"))(b.t)
		}
		r := run()
		produce(b.t, b.Broker, record("in", "k", "a"))
		b.WantRecords("out", "a")
		r.stop()

		limitChangelog("1")
		produce(b.t, b.Broker, record("in", "k", "b"))
		run().wantFailure("app-text-changelog")
		limitChangelog("1000000")
		produce(b.t, b.Broker, record("in", "k", "c"))
		run()
		b.WantRecords("out", "a", "ab", "ab", "abc")
	}, "out")
}
