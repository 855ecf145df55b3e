package debezium

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

// emptyDatabase has empty tables, and records the jobs.
type emptyDatabase struct{ jobs []string }

func (*emptyDatabase) Refresh(context.Context) error { return nil }

func (*emptyDatabase) Writers(context.Context, string) ([]int, error) { return nil, nil }

func (d *emptyDatabase) ReadChunk(
	_ context.Context, job ChunkJob, _ func(func(int) bool) bool,
) (*incremental.Chunk[int], error) {
	d.jobs = append(d.jobs, strings.TrimSpace(job.Table+" "+job.Condition))
	return &incremental.Chunk[int]{IsReached: func() bool { return true }, Emit: func() {}}, nil
}

func newSnapshots(t *testing.T, offsets ...connect.Offset) (*Snapshots[int], *emptyDatabase, *connecttest.Monitor) {
	db, monitor := new(emptyDatabase), new(connecttest.Monitor)
	task := &connect.SourceTask{Task: connect.Task{Logger: slog.New(slog.DiscardHandler), Monitor: monitor}}
	s := must.Get(NewSnapshots(newConfig(t).SnapshotOptions(time.Hour), task, offsets, db))(t)
	s.Observe(incremental.Survey{Selection: "a", Tables: []incremental.Fact{
		{Name: "public.a", Identity: "1"}, {Name: "public.b", Identity: "2"}, {Name: "public.c(", Identity: "3"},
	}})
	return s, db, monitor
}

func TestSignalsSelectTablesOrAreRejected(t *testing.T) {
	const execute, both = "execute-snapshot ", `execute-snapshot {"data-collections": ["public.[ab]"]`
	for _, test := range []struct{ signals, jobs, alert string }{
		{both + `, "type": "INCREMENTAL"}`, "[public.a public.b]", ""},
		{execute + `{"data-collections": ["\"public\".\"c(\""]}`, "[public.c(]", ""},
		{
			both + `, "additional-conditions": [{"data-collection": "public.b", "filter": "id = 1"}]}`,
			"[public.a public.b id = 1]", "",
		},
		{both + `, "additional-condition": "id = 1"}`, "[public.a id = 1 public.b id = 1]", ""},
		{both + "}\nstop-snapshot " + `{"data-collections": ["public.a"]}`, "[public.b]", ""},
		{both + "}\nstop-snapshot", "[]", ""},
		{both + "}\npause-snapshot", "[]", ""},
		{"pause-snapshot\n" + both + "}\nresume-snapshot", "[public.a public.b]", ""},
		{"log " + `{"message": "hello"}` + "\nsnapshot-window-open x", "[]", ""},
		{"typo\npause-snapshot", "[]", ""},
		{"typo", "[]", "not supported"},
		{execute + `{"data-collections": ["public.x", "public.a"]}`, "[public.a]", `"public.x" matches none`},
		{execute + `{"data-collections": ["("]}`, "[]", "is invalid"},
		{execute + "{}", "[]", "needs the field data-collections"},
		{execute + "{", "[]", "its data is invalid"},
		{both + `, "type": "blocking"}`, "[]", "incremental"},
		{both + `, "surrogate-key": "x"}`, "[]", "surrogate-key"},
		{both + `, "additional-condition": "pg_sleep(9) IS NULL"}`, "[]", "must not call"},
	} {
		s, _, _ := newSnapshots(t)
		for line := range strings.SplitSeq(test.signals, "\n") {
			kind, data, _ := strings.Cut(line, " ")
			must.OK(t, s.Signal(t.Context(), "id", kind, data))
		}
		// The next task continues from the offsets.
		var batch connect.Batch
		s.AddOffsets(&batch)
		s, db, monitor := newSnapshots(t, batch.Offsets...)
		for s.HasWork(time.Now()) {
			must.OK(t, s.Step(t.Context(), time.Now()))
		}
		alert := monitor.Alert("signal_rejected")
		if fmt.Sprint(db.jobs) != test.jobs || !strings.Contains(alert, test.alert) || test.alert == "" && alert != "" {
			t.Errorf("%s: got the jobs %v and the alert %q", test.signals, db.jobs, alert)
		}
	}
}

func TestCrashBetweenOffsetsLosesNoRequest(t *testing.T) {
	s, _, _ := newSnapshots(t)
	s.AddOffsets(new(connect.Batch))
	request := signal{action: connect.SnapshotStart, tables: []string{"public.a"}}
	must.OK(t, s.handle(t.Context(), delivery{signal: request, request: "1"}))
	batch := connect.Batch{Offsets: []connect.Offset{{Partition: newConfig(t).Partition()}}}
	s.AddOffsets(&batch)
	position, table, header := batch.Offsets[0], batch.Offsets[1], batch.Offsets[2]
	if rank := batch.OffsetRank; table.Offset["turn"] == nil || header.Offset["request"] != "1" ||
		rank(table) >= rank(header) || rank(header) >= rank(position) {
		t.Errorf("%v have the ranks %d, %d and %d", batch.Offsets, rank(position), rank(table), rank(header))
	}
}

func TestDroppedRequestsRaiseAnAlert(t *testing.T) {
	s, _, monitor := newSnapshots(t)
	s.task.SnapshotRequests = func(context.Context) ([]connect.SnapshotRequest, error) {
		return []connect.SnapshotRequest{{ID: "2", PreviousID: "1", Action: connect.SnapshotResume}}, nil
	}
	s.Listen(t.Context())
	t.Cleanup(s.Wait)
	must.OK(t, s.handle(t.Context(), <-s.inbox))
	if alert := monitor.Alert("signal_rejected"); !strings.Contains(alert, "earlier requests are lost") {
		t.Errorf("the alert is %q", alert)
	}
}

func TestOnlyRequestsReadOverriddenTables(t *testing.T) {
	s, _, monitor := newSnapshots(t)
	s.options = newConfig(t, overridesKey+"=public.a", overridesKey+".public.a=SELECT 1").SnapshotOptions(time.Hour)
	must.OK(t, s.Signal(t.Context(), "id", "execute-snapshot", `{"data-collections": ["public.[ab]"]}`))
	alert := monitor.Alert("signal_rejected")
	if s.Table("public.a").Turn != 0 || s.Table("public.b").Turn == 0 || !strings.Contains(alert, overridesKey) {
		t.Errorf("the tables are %v and %v, and the alert is %q", s.Table("public.a"), s.Table("public.b"), alert)
	}
	request := signal{action: connect.SnapshotStart, tables: []string{"public.a"}}
	must.OK(t, s.handle(t.Context(), delivery{signal: request, request: "1"}))
	if s.Table("public.a").Turn == 0 {
		t.Errorf("the request is rejected: %s", monitor.Alert("signal_rejected"))
	}
}

func TestConditionsCanOnlyCompareVisibleColumns(t *testing.T) {
	quoteName := func(name string) string { return "[" + name + "]" }
	quoteString := func(text string) string { return "{" + text + "}" }
	_, people := newPeople(t)
	for condition, want := range map[string]string{
		"":                                     "",
		`ID>=-1.5 and "name" in ('it''s',')')`: "([id] >= - 1.5 AND [name] IN ( {it's} , {)} ))",
		"`id` > now() - interval '1' day":      "([id] > now() - interval {1} day)",
		"name is not null or id < date '2026-01-01'": "([name] IS NOT NULL OR [id] < date {2026-01-01})",
		"id = 1 -- 2 /* 3":                           "([id] = 1 - - 2 / * 3)",
	} {
		if got, err := people.SafeCondition(condition, quoteName, quoteString); got != want || err != nil {
			t.Errorf("%s: got %s and the error %v, want %s", condition, got, err, want)
		}
	}
	_, masked := newPeople(t, "column.mask.with.3.chars=.*name")
	for _, condition := range []string{
		"true) UNION SELECT 1 WHERE (true", "true) OR (true", "id = 1; DROP TABLE people", "id IN (SELECT 1)",
		"id IN (TABLE secrets)", "pg_drop_replication_slot('a') IS NULL", `"id" (1)`, "id::text = ''", "people.id = 1",
		`id = E'\''`, "id = $1", "id = $$a$$", "id = '", "id = 1 # x", "id = @x", "date = 1", "day = 1", "id = 1e1",
		"name = 'Ada'", "people IS NULL", "current_user = ''",
	} {
		if got, err := masked.SafeCondition(condition, quoteName, quoteString); err == nil {
			t.Errorf("%s is accepted as %s", condition, got)
		}
	}
}

func TestTablesMustNotShareATopic(t *testing.T) {
	config := newConfig(t)
	must.OK(t, config.CheckTopics([]TableID{{"public", "注文"}, {"public", "取引先"}}))
	err := config.CheckTopics([]TableID{{"public", "注文"}, {"public", "顧客"}})
	if err == nil || !strings.Contains(err.Error(), "the same topic shop.public.__") {
		t.Errorf("the error is %v", err)
	}
}
