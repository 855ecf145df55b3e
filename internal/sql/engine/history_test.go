package engine

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/moldautest"
)

const createEvents = "CREATE STREAM events (id STRING KEY, n INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON')"

// withLossyEvents starts a broker whose power failures empty the topic "events", and affect no other topic.
func withLossyEvents(t *testing.T, test func(*testing.T, *fixture)) {
	withFixture(t, test, moldautest.WithConfig("log.flush.interval.messages=1"),
		moldautest.WithTopic("events", 1, "flush.messages=1000000"))
}

func (f *fixture) writeEvents(numbers ...string) {
	for _, n := range numbers {
		f.write("events", "k", `{"n":`+n+`}`)
	}
}

func (f *fixture) losePower() {
	f.PowerFailure()
	f.Start()
}

func (f *fixture) deleteOffsetsOfEvents(group string) {
	deleted := must.Get(kadm.NewClient(f.client).DeleteOffsets(f.t.Context(), group,
		kadm.TopicsSet{"events": {0: {}}}))(f.t)
	must.OK(f.t, deleted["events"][0])
}

func TestDefinitionsSurviveAPowerFailure(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		a.exec("CREATE TYPE kept AS INT")
		f.losePower()
		a.want("SHOW TYPES", "KEPT INTEGER")
	})
}

func TestDefinitionsAreReadAgainAfterEachLossOfRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a, b := f.start("a"), f.start("b")
		a.exec("CREATE TYPE kept AS INT")
		never := []kadm.AlterConfig{{Name: "flush.messages", Value: new("1000000")}}
		must.Get(kadm.NewClient(f.client).AlterTopicConfigs(t.Context(), never,
			api.DefinitionsTopic(a.engine.config.ServiceID)))(t)
		f.Restart()
		a.exec("CREATE TYPE lost AS INT")
		b.want("SHOW TYPES", "KEPT INTEGER|LOST INTEGER")

		// Node b misses the first loss until the topic has grown again.
		b.isIsolated.Store(true)
		f.losePower()
		a.want("SHOW TYPES", "KEPT INTEGER")
		a.exec("CREATE TYPE x AS INT", "CREATE TYPE y AS INT")
		b.isIsolated.Store(false)
		b.want("SHOW TYPES", "KEPT INTEGER|X INTEGER|Y INTEGER")

		f.losePower()
		b.want("SHOW TYPES", "KEPT INTEGER")
	})
}

// A restore has this effect on a topic that the restore point does not cover.
func TestStartOffsetsOfAQueryDoNotSkipRecordsOfAnotherHistory(t *testing.T) {
	withLossyEvents(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		f.writeEvents("1", "2")
		id := a.exec(createEvents, "CREATE STREAM copy AS SELECT * FROM events").QueryID
		a.awaitState(api.Running)
		group := a.state().Queries[id].Current.Group
		a.stop()
		f.deleteOffsetsOfEvents(group)
		f.losePower()
		f.writeEvents("10", "11", "12")
		f.start("a").awaitRows("SELECT n FROM copy", "10|11|12")
	})
}

func TestPushQueryEndsIfItsTopicLosesTheRecordsBeforeItsStart(t *testing.T) {
	withLossyEvents(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		f.writeEvents("1", "2")
		a.exec(createEvents)
		r := a.subscribe("SELECT n FROM events EMIT CHANGES LIMIT 1")
		a.isIsolated.Store(true)
		f.losePower()
		f.writeEvents("10", "11", "12")
		a.isIsolated.Store(false)
		f.check(r.text(), "*has lost records*run the query again")
	})
}

func TestPushQueryContinuesAfterCleanElections(t *testing.T) {
	withLossyEvents(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		f.writeEvents("1")
		f.Restart() // The query starts in a leader epoch that gets no records.
		a.exec(createEvents)
		r := a.subscribe("SELECT n FROM events EMIT CHANGES LIMIT 1")
		f.Restart()
		f.writeEvents("2")
		f.check(r.text(), "2")
	})
}

func TestOffsetsOfAnEarlierPauseAreNotUsedForNewerState(t *testing.T) {
	withLossyEvents(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		id := a.exec(createEvents, "CREATE TABLE sums AS SELECT id, SUM(n) AS total FROM events GROUP BY id").QueryID
		f.writeEvents("1")
		a.awaitRows("SELECT total FROM sums", "1")
		a.exec("PAUSE "+id, "RESUME "+id)
		f.writeEvents("10")
		a.awaitRows("SELECT total FROM sums", "11")
		group := a.state().Queries[id].Current.Group
		a.stop()
		f.deleteOffsetsOfEvents(group)
		a = f.start("a")
		a.awaitState(api.Failing)
		a.want("SHOW QUERIES", "*offsets are older*")

		a.exec("PAUSE " + id)
		must.OK(t, admin.CommitAllOffsets(t.Context(), group,
			must.Get(admin.ListEndOffsets(t.Context(), "events"))(t).Offsets()))
		a.exec("RESUME " + id)
		f.writeEvents("100")
		a.awaitRows("SELECT total FROM sums", "111")
	})
}

func TestAggregationByKeyContinuesWithARecreatedStream(t *testing.T) {
	withLossyEvents(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createEvents, "CREATE TABLE sums AS SELECT id, SUM(n) AS total FROM events GROUP BY id")
		f.writeEvents("1")
		a.awaitRows("SELECT total FROM sums", "1")
		must.Get(kadm.NewClient(f.client).DeleteTopic(t.Context(), "events"))(t)
		f.CreateTopic("events", 1)
		f.client.PurgeTopicsFromProducing("events")
		f.writeEvents("10", "100")
		a.awaitRows("SELECT total FROM sums", "111")
	})
}

func TestScanWarnsOfRecordsThatAreDeletedBeforeItReachesThem(t *testing.T) {
	withLossyEvents(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		a.exec(createEvents)
		f.writeEvents("1", "2", "3")
		id := must.Get(admin.ListTopics(t.Context(), "events"))(t)["events"].ID
		delay := f.Inject(moldautest.Fault{Delay: time.Second, Times: 1, Match: func(req kmsg.Request) bool {
			return req.(*kmsg.FetchRequest).Topics[0].TopicID == id
		}}, "Fetch")
		r := a.send("SELECT n FROM events")
		must.Eventually(t, "the scan fetches", func() bool { return delay.Hits() > 0 })
		var before kadm.Offsets
		before.AddOffset("events", 0, 2, -1)
		must.Get(admin.DeleteRecords(t.Context(), before))(t)
		f.check(r.text(), "3")
		f.check(strings.Join(r.warnings, "|"), "*2 offsets of topic events*")
	})
}

func TestQueryStaysStoppedAfterItsGroupIsLost(t *testing.T) {
	for name, c := range map[string]struct{ query, before, after string }{
		"without state": {"CREATE STREAM result AS SELECT id, n FROM events", "1|10", "1|10|100"},
		"with state":    {"CREATE TABLE result AS SELECT id, SUM(n) AS n FROM events GROUP BY id", "11", "111"},
	} {
		t.Run(name, func(t *testing.T) {
			withLossyEvents(t, func(t *testing.T, f *fixture) {
				a, admin := f.start("a"), kadm.NewClient(f.client)
				id := a.exec(createEvents, c.query).QueryID
				f.writeEvents("1")
				a.awaitRows("SELECT n FROM result", "1")
				// Neither an earlier PAUSE nor a new source topic may hide the loss.
				a.exec("PAUSE " + id)
				must.Get(admin.DeleteTopic(t.Context(), "events"))(t)
				f.CreateTopic("events", 1)
				f.client.PurgeTopicsFromProducing("events")
				a.exec("RESUME " + id)
				f.writeEvents("10")
				a.awaitRows("SELECT n FROM result", c.before)
				group := a.state().Queries[id].Current.Group
				a.stop()
				must.Get(admin.DeleteGroup(t.Context(), group))(t)

				a = f.start("a")
				for range 2 {
					a.awaitState(api.Failing)
					a.want("SHOW QUERIES", "*has no committed offsets*")
					a.exec("PAUSE "+id, "RESUME "+id)
				}
				a.exec("PAUSE " + id)
				must.OK(t, admin.CommitAllOffsets(t.Context(), group,
					must.Get(admin.ListEndOffsets(t.Context(), "events"))(t).Offsets()))
				a.exec("RESUME " + id)
				f.writeEvents("100")
				a.awaitRows("SELECT n FROM result", c.after)
			})
		})
	}
}

func TestQueryIsNotReplacedAfterItsGroupIsLost(t *testing.T) {
	withLossyEvents(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		id := a.exec(createEvents, "CREATE STREAM result AS SELECT id, n FROM events").QueryID
		f.writeEvents("1")
		a.awaitRows("SELECT n FROM result", "1")
		group := a.state().Queries[id].Current.Group
		a.stop()
		must.Get(kadm.NewClient(f.client).DeleteGroup(t.Context(), group))(t)
		a = f.start("a")
		a.exec("CREATE OR REPLACE STREAM result AS SELECT id, n + 1 AS n FROM events")
		time.Sleep(30 * time.Second) // A replacement would complete in this virtual time.
		a.want("SELECT n FROM result", "1")
		a.want("EXPLAIN "+id, "*preparing, failing*has no committed offsets*")
	})
}

// A restore leaves a group that has only offsets.
func TestPauseSavesTheOffsetsOfAGroupWithoutATopology(t *testing.T) {
	withLossyEvents(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		id := a.exec(createEvents, "CREATE STREAM result AS SELECT id, n FROM events").QueryID
		f.writeEvents("1")
		a.awaitRows("SELECT n FROM result", "1")
		q := *a.state().Queries[id]
		a.stop()
		offsets := must.Get(admin.FetchOffsets(kadm.RequireStable(t.Context()), q.Current.Group))(t).Offsets()
		must.Get(admin.DeleteGroup(t.Context(), q.Current.Group))(t)
		a = f.start("a")
		a.awaitState(api.Failing)
		must.OK(t, admin.CommitAllOffsets(t.Context(), q.Current.Group, offsets))

		q.NeedsCheckpoint = true
		saved := must.Get(a.engine.nextStep(t.Context(), &q))(t)
		must.OK(t, a.engine.definitions.Change(t.Context(), ifUnchanged(&q, saved)))
		if a.state().Queries[id].JoinedGroup != "" {
			t.Error("the query still needs its group")
		}
		// The marks of the outputs would make the checkpoint of a wide query too large for a record.
		metadata := a.state().Queries[id].Current.Checkpoint["events"].Metadata[0]
		_, marks := task.Offset{Next: 1, Metadata: metadata}.CutMarks()
		if len(marks) == 0 || slices.ContainsFunc(marks, func(m task.Mark) bool { return !m.HasName("events") }) {
			t.Errorf("got the marks %v, want only those of the input", marks)
		}
	})
}

func TestQueryWhoseSourceIsDeletedKeepsItsGroup(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createEvents, "CREATE STREAM result AS SELECT id, n FROM events")
		a.awaitState(api.Running)
		a.stop()
		must.Get(kadm.NewClient(f.client).DeleteTopic(t.Context(), "events"))(t)
		time.Sleep(10 * time.Second) // The broker looks for empty groups in virtual time.
		f.CreateTopic("events", 1)
		f.writeEvents("1")
		f.start("a").awaitRows("SELECT n FROM result", "1")
	}, moldautest.WithTopic("events", 1), moldautest.WithConfig("offsets.retention.check.interval.ms=5000"))
}

func TestScanWarnsOfRowsThatTheQueryOfATableHasNotWritten(t *testing.T) {
	withLossyEvents(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createEvents, "CREATE TABLE sums AS SELECT id, SUM(n) AS total FROM events GROUP BY id")
		f.writeEvents("1")
		a.awaitRows("SELECT total FROM sums", "1")
		f.check(strings.Join(a.exec("SELECT total FROM sums").warnings, "|"), "")
		f.write("SUMS", "k", `{"TOTAL":7}`)
		f.check(strings.Join(a.exec("SELECT total FROM sums").warnings, "|"), "*lookup by key does not*")
	})
}
