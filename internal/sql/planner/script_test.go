package planner

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/task"
)

// TestScripts runs the scripts in testdata. Only the latest query runs. Each command handles its input line by line:
//
//	sql      plans and applies a statement. An indented line continues the previous one.
//	explain  shows the steps of a statement's query.
//	send     processes the record "TOPIC[/PARTITION] MILLISECONDS KEY VALUE" after a restart. A dash is null.
//	lookup   reads a key of type STRING from the query's state.
//	advance  moves the wall clock by a duration.
//	mask     hides "PART FIELD" from later queries.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := newScript(t)
		commands := map[string]func(string) error{
			"sql": s.execute, "explain": s.explain, "send": s.send, "lookup": s.lookup, "advance": s.advance,
			"mask": s.addMask,
		}
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string {
			s.out.Reset()
			for line := range strings.SplitSeq(strings.ReplaceAll(d.Input, "\n  ", " "), "\n") {
				if err := commands[d.Cmd](line); err != nil {
					e := types.AsError(err)
					word, _, _ := strings.Cut(line[e.Position.Offset:], " ")
					s.printf("%s at %q: %s", e.Class, word, e.Message)
					if e.Hint != "" {
						s.printf("  hint: %s", e.Hint)
					}
				}
			}
			return s.out.String()
		})
	})
}

// script implements Catalog.
type script struct {
	t        testing.TB
	sources  map[string]*catalog.Source
	types    map[string]*types.Type
	topics   map[string]int32
	mask     serde.Mask
	registry *format.Registry
	out      strings.Builder

	query  *Query
	driver *driver.Driver
	// shown has the number of printed records of each output topic.
	shown map[string]int
}

func newScript(t testing.TB) *script {
	return &script{
		t: t, sources: map[string]*catalog.Source{}, types: map[string]*types.Type{}, topics: map[string]int32{},
		mask: serde.Mask{}, registry: format.NewRegistry(t.Context(), new(memregistry.Registry).Send),
	}
}

func (s *script) Source(name string) *catalog.Source { return s.sources[name] }
func (s *script) SourceNames() []string              { return slices.Sorted(maps.Keys(s.sources)) }

func (s *script) Type(name string) (*types.Type, bool) { return s.types[name], s.types[name] != nil }

func (s *script) Topic(_ context.Context, name string) (Topic, bool, error) {
	return Topic{Name: name, Partitions: s.topics[name]}, s.topics[name] > 0, nil
}

func (s *script) printf(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

func (s *script) plan(text string) (*Change, error) {
	statement, err := syntax.Parse(text)
	if err != nil {
		return nil, err
	}
	p := &Planner{Catalog: s, Registry: s.registry, Settings: map[string]string{valueFormatSetting: "JSON"}}
	if query, ok := statement.(*syntax.Select); ok {
		d, err := p.PlanPush(s.t.Context(), query)
		return &Change{Query: d}, err
	}
	return p.Plan(s.t.Context(), statement)
}

func (s *script) execute(text string) error {
	c, err := s.plan(text)
	if err != nil {
		return err
	}
	if c.Source != nil {
		require.NoError(s.t, (&Planner{Registry: s.registry}).RegisterSchemas(s.t.Context(), c.Source))
		s.sources[c.Source.Name], s.topics[c.Source.Topic] = c.Source, c.Source.Partitions
		s.printf("%s (%s)", c.Source.Name, describeColumns(c.Source.Columns))
	}
	if c.CreateTopic != nil && c.CreateTopic.Configs["retention.ms"] != "" {
		s.printf("  topic: %v", *c.CreateTopic)
	}
	for _, warning := range c.Warnings {
		s.printf("  warning: %s", warning)
	}
	switch {
	case c.Query != nil:
		return s.start(c.Query)
	case c.Insert != nil:
		r, err := c.Insert.Record(time.UnixMilli(7))
		if err == nil {
			s.printRecord(r)
		}
		return err
	case c.Type != nil:
		s.types[c.Type.Name] = c.Type.Type
	case c.Drop != nil:
		delete(s.sources, c.Drop.Name)
	}
	delete(s.types, c.DropType)
	if c.Source == nil {
		s.printf("%s", c.Message)
	}
	return nil
}

// build passes a definition through JSON, as the engine does.
func (s *script) build(d *Definition) *Query {
	data, err := json.Marshal(d)
	require.NoError(s.t, err)
	var stored Definition
	require.NoError(s.t, json.Unmarshal(data, &stored))
	q, err := Build(&stored, Options{
		Application: "q",
		Registry:    s.registry,
		Mask:        func(string) serde.Mask { return s.mask },
		OnError:     func(err error) { s.printf("counted: %v", err) },
		Emit: func(r Row) error {
			s.printf("%+v", r)
			return nil
		},
	})
	require.NoError(s.t, err)
	require.NoError(s.t, q.Topology.Plan.Validate())
	return q
}

func (s *script) start(d *Definition) (err error) {
	s.query, s.shown = s.build(d), map[string]int{d.DeadLetterTopic: 0}
	partitions := d.Partitions[d.Sources[0].Topic]
	if d.Sink != nil {
		s.shown[d.Sink.Topic] = 0
	} else if d.Kind == Push {
		partitions = 1
		require.Len(s.t, s.query.Topology.Subtopologies, 1)
	}
	config := task.Config{OnError: s.query.OnError, Now: func() time.Time { return s.driver.Now() }}
	if s.query.NeedsIdleTimeout {
		config.IdleTimeout = time.Second
	}
	s.driver, err = driver.New(s.query.Topology, config, partitions, time.Unix(2e9, 0))
	return err
}

func (s *script) explain(text string) error {
	c, err := s.plan(text)
	if err == nil {
		q := s.build(c.Query)
		steps, _, _ := strings.Cut(q.Explain(), "\n\n")
		s.printf("%s\ninternal topics: %v", steps, q.Topology.Plan.InternalTopics())
	}
	return err
}

func (s *script) send(line string) error {
	words := strings.SplitN(line, " ", 4)
	topic, partition, hasPartition := strings.Cut(words[0], "/")
	ms, _ := strconv.ParseInt(words[1], 10, 64)
	r := &kgo.Record{Topic: topic, Partition: -1, Timestamp: time.UnixMilli(ms)}
	if hasPartition {
		r.Partition = int32(partition[0] - '0')
	}
	if words[2] != "-" {
		r.Key = []byte(words[2])
	}
	if words[3] != "-" {
		r.Value = []byte(words[3])
	}
	for _, path := range s.mask["headers"] {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: path[0], Value: []byte("secret")})
	}
	require.NoError(s.t, s.driver.Restart())
	defer s.printOutput()
	return s.driver.Send(r)
}

func (s *script) advance(text string) error {
	duration, _ := time.ParseDuration(text)
	defer s.printOutput()
	return s.driver.Advance(duration)
}

func (s *script) printOutput() {
	for _, topic := range slices.Sorted(maps.Keys(s.shown)) {
		for _, r := range s.driver.Records(topic)[s.shown[topic]:] {
			s.printRecord(r)
			s.shown[topic]++
		}
	}
	for _, failure := range s.driver.Failures {
		s.printf("failed in %s", failure.Operator)
	}
	for _, drop := range s.driver.Drops {
		if drop.Reason != task.NoPartner { // The output of each join shows these.
			s.printf("dropped: %s", drop.Reason)
		}
	}
	s.driver.Failures, s.driver.Drops = nil, nil
}

func (s *script) printRecord(r *kgo.Record) {
	line := fmt.Sprint(r.Topic, " ", r.Timestamp.UnixMilli())
	for _, part := range [][]byte{r.Key, r.Value} {
		text, _, hasWindow := strings.Cut(string(part), "\x00")
		if hasWindow {
			text += fmt.Sprintf("@%x", part[len(text):])
		} else if part == nil {
			text = "-"
		}
		line += " " + text
	}
	for _, h := range r.Headers {
		if !strings.HasPrefix(h.Key, "__") {
			line += fmt.Sprintf(" %s=%s", h.Key, h.Value)
		}
	}
	s.printf("%s", line)
}

func (s *script) lookup(text string) error {
	state, key := s.query.State, []any{text}
	encoded, err := state.Key(key)
	require.NoError(s.t, err)
	store, _ := s.query.Topology.FindStore(state.Store)
	rows, err := state.Rows(key, s.driver.Query(store, encoded))
	s.printf("%s: %v", text, rows)
	return err
}

func (s *script) addMask(line string) error {
	words := strings.Fields(line)
	s.mask[words[0]] = append(s.mask[words[0]], words[1:])
	return nil
}
