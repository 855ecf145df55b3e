package connecttest_test

import (
	"context"
	"strconv"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
)

// verdict is a test that only notes its failure.
type verdict struct {
	testing.TB
	hasFailed bool
}

func (v *verdict) Errorf(string, ...any) { v.hasFailed = true }
func (v *verdict) Fatalf(string, ...any) { v.hasFailed = true }

// queue is a source whose server remembers the acknowledged position.
type queue struct {
	acknowledged *int
	bug          string
	next         int
}

func (q *queue) Open(_ context.Context, task *connect.SourceTask) error {
	stored, _ := task.Offset(nil)["next"].(int64)
	q.next = max(int(stored), *q.acknowledged)
	switch q.bug {
	case "ignores its offset":
		q.next = *q.acknowledged
	case "repeats its last record":
		q.next = max(q.next-1, 0)
	}
	return nil
}

func (q *queue) Poll(context.Context) (connect.Batch, error) {
	q.next++
	next := q.next
	if q.bug == "acknowledges too early" {
		*q.acknowledged = next
	}
	return connect.Batch{
		Records:   []connect.Record{{Topic: "t", Value: connect.String(strconv.Itoa(next))}},
		Offsets:   []connect.Offset{{Offset: map[string]any{"next": next}}},
		Committed: func([]connect.Position) { *q.acknowledged = next },
	}, nil
}

func (q *queue) Close() error { return nil }

func TestCheckSourceFindsBugs(t *testing.T) {
	for _, bug := range []string{"", "ignores its offset", "acknowledges too early"} {
		acknowledged, v := 0, &verdict{TB: t}
		plugin := connect.Plugin{IsExactlyOnce: true, NewSource: func(*connect.Config) (connect.Source, error) {
			return &queue{acknowledged: &acknowledged, bug: bug}, nil
		}}
		connecttest.CheckSource(v, plugin, nil, "1", "2", "3")
		if v.hasFailed != (bug != "") {
			t.Errorf("for a source with the bug %q, the failure is %v", bug, v.hasFailed)
		}
	}
}

func TestCheckSourceAllowsAtLeastOnceSourceToRepeatAfterEveryRestart(t *testing.T) {
	acknowledged, starts := 0, 0
	plugin := connect.Plugin{NewSource: func(*connect.Config) (connect.Source, error) {
		starts++
		if starts > 100 {
			t.Fatal("the source is always restarted before it reaches a new record")
		}
		return &queue{acknowledged: &acknowledged, bug: "repeats its last record"}, nil
	}}
	connecttest.CheckSource(t, plugin, nil, "1", "2", "3")
}

func TestCommitRejectsRecordsThatWorkerWouldReject(t *testing.T) {
	plugin := connect.Plugin{NewSource: func(*connect.Config) (connect.Source, error) {
		return &queue{acknowledged: new(0)}, nil
	}}
	for mistake, record := range map[string]connect.Record{
		"":             {Topic: "t", Value: connect.Data{Value: map[string]any{"a": []any{int64(1), nil}}}},
		"no topic":     {Value: connect.String("a")},
		"nested int":   {Topic: "t", Value: connect.Data{Value: map[string]any{"a": []any{1}}}},
		"wrong header": {Topic: "t", Headers: []connect.Header{{Key: "h", Data: connect.Data{Value: 1}}}},
	} {
		v := &verdict{TB: t}
		connecttest.StartSource(v, plugin, nil).Commit(connect.Batch{Records: []connect.Record{record}})
		if v.hasFailed != (mistake != "") {
			t.Errorf("for a record with the mistake %q, the failure is %v", mistake, v.hasFailed)
		}
	}
}

// table is a sink that stores the offset with its rows.
type table struct {
	rows   *[]string
	bug    string
	buffer []string
}

func (s *table) Open(context.Context, *connect.SinkTask) error { return nil }
func (s *table) Revoke([]connect.TopicPartition)               {}
func (s *table) Close() error                                  { return nil }

func (s *table) Assign(
	_ context.Context, added []connect.TopicPartition,
) (map[connect.TopicPartition]connect.Checkpoint, error) {
	if s.bug == "ignores its offset" {
		return nil, nil
	}
	stored := connect.Checkpoint{History: connect.HistoryBefore(int64(len(*s.rows)))}
	return map[connect.TopicPartition]connect.Checkpoint{added[0]: stored}, nil
}

func (s *table) Write(_ context.Context, records []connect.SinkRecord) error {
	for _, r := range records {
		s.buffer = append(s.buffer, r.Value.Value.(string))
		if s.bug != "buffers" || len(s.buffer) == 5 {
			*s.rows, s.buffer = append(*s.rows, s.buffer...), nil
		}
	}
	return nil
}

func TestCheckSinkFindsBugs(t *testing.T) {
	var records []connect.Record
	for i := range 20 {
		records = append(records, connect.Record{Topic: "t", Value: connect.String(strconv.Itoa(i))})
	}
	for _, bug := range []string{"", "ignores its offset", "buffers"} {
		var rows []string
		v := &verdict{TB: t}
		plugin := connect.Plugin{IsExactlyOnce: true, NewSink: func(*connect.Config) (connect.Sink, error) {
			return &table{rows: &rows, bug: bug}, nil
		}}
		connecttest.CheckSink(v, plugin, nil, records, func() []string { return rows })
		if v.hasFailed != (bug != "") {
			t.Errorf("for a sink with the bug %q, the failure is %v", bug, v.hasFailed)
		}
	}
}

// lazySink keeps a single record in memory until the next write, although it is not a BufferedSink.
type lazySink struct {
	rows   *[]string
	buffer []string
}

func (*lazySink) Open(context.Context, *connect.SinkTask) error { return nil }
func (*lazySink) Close() error                                  { return nil }

func (s *lazySink) Write(_ context.Context, records []connect.SinkRecord) error {
	for _, r := range records {
		s.buffer = append(s.buffer, r.Value.Value.(string))
	}
	if len(s.buffer) > 1 {
		*s.rows, s.buffer = append(*s.rows, s.buffer...), nil
	}
	return nil
}

func TestCheckSinkFindsRecordThatIsCommittedBeforeItIsStored(t *testing.T) {
	var rows []string
	var records []connect.Record
	for i := range 20 {
		records = append(records, connect.Record{Topic: "t", Value: connect.String(strconv.Itoa(i))})
	}
	plugin := connect.Plugin{NewSink: func(*connect.Config) (connect.Sink, error) {
		return &lazySink{rows: &rows}, nil
	}}
	v := &verdict{TB: t}
	connecttest.CheckSink(v, plugin, nil, records, func() []string { return rows })
	if !v.hasFailed {
		t.Error("the sink has passed, although a crash after a commit loses its buffer")
	}
}
