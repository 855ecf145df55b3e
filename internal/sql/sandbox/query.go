package sandbox

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

const maxProblems = 100

// query is a persistent query with a sink.
type query struct {
	*planner.Definition
	driver *driver.Driver
	// starts holds the index in the log from which the query reads each input topic, and next is its position.
	starts map[string]int
	next   int
	// copied holds the number of records of each output topic that have been taken from the driver.
	copied map[string]int
}

func (q *query) maintains(name string) bool {
	return q.Kind != planner.InsertInto && q.Sink.Name == name
}

func (q *query) failed(err error) error { return fmt.Errorf("query of %s: %w", q.Sink.Name, err) }

func (q *query) outputs() []string {
	if q.DeadLetterTopic == "" {
		return []string{q.Sink.Topic}
	}
	return []string{q.Sink.Topic, q.DeadLetterTopic}
}

func (s *Sandbox) start(d *planner.Definition) (err error) {
	q := &query{Definition: d, starts: map[string]int{}, copied: map[string]int{}}
	for _, source := range d.Sources {
		q.starts[source.Topic] = s.state.topics[source.Topic].start
		if source.Kind == catalog.Stream && strings.EqualFold(s.Planner.Settings[api.OffsetResetProperty], "latest") {
			q.starts[source.Topic] = len(s.state.log)
		}
	}
	if q.driver, err = s.newDriver(q); err != nil {
		return err
	}
	q.driver.Shuffle(s.config.Random)
	for i, old := range s.queries {
		if old.maintains(d.Sink.Name) && q.maintains(d.Sink.Name) {
			s.queries[i] = q
			return s.replace(old, q)
		}
	}
	s.queries = append(s.queries, q)
	return nil
}

func (s *Sandbox) newDriver(q *query) (*driver.Driver, error) {
	built, err := planner.Build(q.Definition, planner.Options{
		Application: "sandbox", Registry: s.Planner.Registry, Now: s.Now, OnError: func(err error) { s.report(q, err) },
	})
	if err != nil {
		return nil, err
	}
	counts, largest := map[string]int32{}, int32(1)
	for topic := range q.starts {
		counts[topic] = s.partitions(topic)
		largest = max(largest, counts[topic])
	}
	for _, topic := range q.outputs() {
		s.CreateTopic(topic, s.config.Partitions)
		counts[topic] = s.partitions(topic)
	}
	if s.config.MergesPartitions {
		for _, sub := range built.Topology.Plan.Subtopologies {
			for _, t := range sub.Topics(plan.Source) {
				counts[t.Name] = 1
			}
		}
	}
	config := task.Config{OnError: built.OnError, AlignTime: s.config.AlignsTime}
	if built.NeedsIdleTimeout {
		millis := cmp.Or(s.Planner.Settings[api.IdleTimeoutProperty], api.DefaultIdleTimeoutMs)
		if config.IdleTimeout, err = time.ParseDuration(millis + "ms"); err != nil {
			return nil, types.ErrInvalid.Errorf("%s must be a number of milliseconds", api.IdleTimeoutProperty)
		}
	}
	return driver.NewWithTopics(built.Topology, config, largest, counts, s.now)
}

// replace has the effect of CREATE OR REPLACE in a cluster. The new version builds its state from the past input
// without writing any output. A table then gets the rows in which the versions differ.
func (s *Sandbox) replace(old, q *query) error {
	for topic := range q.starts {
		if start, ok := old.starts[topic]; ok {
			q.starts[topic] = start
		}
	}
	if err := s.feed(q); err != nil {
		return err
	}
	for _, topic := range q.outputs() {
		q.copied[topic] = len(q.driver.Records(topic))
	}
	if q.Sink.Kind != catalog.Table {
		return nil
	}
	return s.append(difference(s.Records(q.Sink.Topic), q.driver.Records(q.Sink.Topic)))
}

// difference returns the records that turn one table into another, sorted by key.
func difference(from, to []*kgo.Record) (changes []*kgo.Record) {
	current, wanted := map[string][]byte{}, map[string]*kgo.Record{}
	for _, r := range from {
		tombstone := *r
		tombstone.Value = nil
		current[string(r.Key)], wanted[string(r.Key)] = r.Value, &tombstone
	}
	for _, r := range to {
		wanted[string(r.Key)] = r
	}
	for _, key := range sorts.SortedKeys(wanted) {
		if r := wanted[key]; !bytes.Equal(r.Value, current[key]) || (r.Value == nil) != (current[key] == nil) {
			changes = append(changes, r)
		}
	}
	return changes
}

// run lets the queries take turns until none of them writes a record.
func (s *Sandbox) run() error {
	for end := -1; end != len(s.state.log); {
		end = len(s.state.log)
		for _, q := range s.queries {
			if err := s.feed(q); err != nil {
				return err
			}
			if err := s.collect(q); err != nil {
				return err
			}
		}
	}
	return nil
}

// feed passes a query its input up to the end of the log.
func (s *Sandbox) feed(q *query) error {
	var input []*kgo.Record
	for ; q.next < len(s.state.log); q.next++ {
		r := s.state.log[q.next]
		if start, ok := q.starts[r.Topic]; ok && q.next >= start {
			input = append(input, new(*r)) // The driver sets the offset.
		}
	}
	upstream := s.upstreamOf(q)
	if len(upstream) > 0 {
		q.driver.SetTimeLimit(0) // The driver does not see the later batches.
	}
	batchSize := 1
	if s.config.Random != nil {
		batchSize = max(1, len(input))
	}
	for batch := range slices.Chunk(input, batchSize) {
		if err := q.driver.Send(batch...); err != nil {
			return q.failed(err)
		}
	}
	if len(upstream) > 0 {
		q.driver.SetTimeLimit(s.oldestOnItsWay(upstream))
		if err := q.driver.Send(); err != nil {
			return q.failed(err)
		}
	}
	return s.ctx.Err()
}

// upstreamOf returns the other queries whose results reach the input of a query, directly or indirectly.
func (s *Sandbox) upstreamOf(q *query) []*query {
	found := []*query{q}
	for i := 0; i < len(found); i++ {
		for _, other := range s.queries {
			if _, isRead := found[i].starts[other.Sink.Topic]; isRead && !slices.Contains(found, other) {
				found = append(found, other)
			}
		}
	}
	return found[1:]
}

// oldestOnItsWay returns a lower bound for the timestamps that queries have yet to write because of the current log.
func (s *Sandbox) oldestOnItsWay(queries []*query) int64 {
	oldest := int64(math.MaxInt64)
	for _, q := range queries {
		for _, r := range s.state.log[q.next:] {
			if _, isRead := q.starts[r.Topic]; isRead {
				return 0
			}
		}
		oldest = min(oldest, q.driver.OldestHeld())
	}
	return oldest
}

// collect moves the new output and problems of a query from its driver to the sandbox.
func (s *Sandbox) collect(q *query) error {
	for _, failure := range q.driver.Failures {
		s.report(q, failure)
	}
	for _, drop := range q.driver.Drops {
		if drop.Reason != task.NoPartner {
			s.report(q, fmt.Errorf("a record was dropped: %s", drop.Reason))
		}
	}
	q.driver.Failures, q.driver.Drops = nil, nil
	for _, topic := range q.outputs() {
		records := q.driver.Records(topic)[q.copied[topic]:]
		q.copied[topic] += len(records)
		if err := s.append(records); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sandbox) report(q *query, err error) {
	if len(s.Problems) < maxProblems {
		s.Problems = append(s.Problems, q.failed(err))
	}
}
