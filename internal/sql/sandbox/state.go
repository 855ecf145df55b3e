package sandbox

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

// maxLogSize limits the approximate memory of all records in bytes. It ends queries that feed each other in a cycle.
const maxLogSize = 128 << 20

// state holds the definitions and the topics. It implements planner.Catalog.
type state struct {
	sources map[string]*catalog.Source
	types   map[string]*types.Type
	topics  map[string]*topic
	// log holds the records of all topics in the order in which they were written, also those of deleted topics.
	log     []*kgo.Record
	logSize int
}

type topic struct {
	partitions int32
	// start is the length of the log when the topic was created.
	start   int
	records []*kgo.Record
	ends    map[int32]int64
}

func newState() *state {
	return &state{sources: map[string]*catalog.Source{}, types: map[string]*types.Type{}, topics: map[string]*topic{}}
}

func (s *state) Source(name string) *catalog.Source { return s.sources[name] }

func (s *state) SourceNames() []string { return sorts.SortedKeys(s.sources) }

func (s *state) Type(name string) (*types.Type, bool) { return s.types[name], s.types[name] != nil }

func (s *state) Topic(_ context.Context, name string) (planner.Topic, bool, error) {
	if t := s.topics[name]; t != nil {
		return planner.Topic{Name: name, Partitions: t.partitions, Replicas: -1}, true, nil
	}
	return planner.Topic{}, false, nil
}

// CreateTopic creates a topic with a positive number of partitions, unless it exists.
func (s *Sandbox) CreateTopic(name string, partitions int32) {
	if s.state.topics[name] == nil {
		s.state.topics[name] = &topic{partitions: partitions, start: len(s.state.log), ends: map[int32]int64{}}
	}
}

// Produce appends records to their topics, and then runs the queries. If a record's Partition is -1, its key selects
// the partition. A topic that does not exist is created.
func (s *Sandbox) Produce(records ...*kgo.Record) error {
	if err := s.append(records); err != nil {
		return err
	}
	return s.run()
}

// Records returns the records of a topic in the order in which they were written. The caller must not modify them.
func (s *Sandbox) Records(topic string) []*kgo.Record {
	if t := s.state.topics[topic]; t != nil {
		return t.records
	}
	return nil
}

func (s *Sandbox) append(records []*kgo.Record) error {
	const recordOverhead = 512
	for _, original := range records {
		r := *original
		s.state.logSize += recordOverhead + len(r.Key) + len(r.Value)
		if s.state.logSize > maxLogSize {
			return types.ErrLimit.Errorf("the topics hold more than %d MiB", maxLogSize>>20).
				WithHint("check whether queries feed each other in a cycle")
		}
		s.CreateTopic(r.Topic, s.config.Partitions)
		t, count := s.state.topics[r.Topic], s.partitions(r.Topic)
		switch {
		case r.Partition >= count:
			return types.ErrInvalid.Errorf("topic %s has no partition %d", r.Topic, r.Partition)
		case r.Partition < 0 && r.Key == nil:
			r.Partition = int32(len(t.records)) % count
		case r.Partition < 0:
			r.Partition = task.PartitionOf(r.Key, count)
		}
		if r.Timestamp.IsZero() {
			r.Timestamp = s.now
		}
		r.Offset = t.ends[r.Partition]
		t.ends[r.Partition]++
		t.records, s.state.log = append(t.records, &r), append(s.state.log, &r)
	}
	return nil
}

// partitions returns the number of partitions that an existing topic has at run time.
func (s *Sandbox) partitions(topic string) int32 {
	if s.config.MergesPartitions {
		return 1
	}
	return s.state.topics[topic].partitions
}
