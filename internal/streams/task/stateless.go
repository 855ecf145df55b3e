package task

import (
	"fmt"
	"time"
)

// Mapper computes a value or a key from a record. A nil result is null.
type Mapper func(Record) (any, error)

// Predicate reports whether a record passes a filter.
type Predicate func(Record) (bool, error)

// addStateless adds a node that calls process for each record of its inputs.
func (b *Builder) addStateless(kind string, process func(*step, Record) error, inputs ...*Node) *Node {
	n := b.add(kind, "", inputs...)
	n.open = func(s *step) processor {
		return processFunc(func(r Record) error { return process(s, r) })
	}
	return n
}

// Filter adds a node that passes the records of a stream for which keep is true.
func (b *Builder) Filter(in *Node, keep Predicate) *Node {
	return b.addStateless("Filter", func(s *step, r Record) error {
		kept, err := keep(r)
		if kept && err == nil {
			s.forward(r)
		}
		return err
	}, in)
}

// Map adds a node that replaces the value of each record of a stream.
//
// In Apache Kafka: KStream.mapValues.
func (b *Builder) Map(in *Node, mapper Mapper) *Node {
	return b.addStateless("Map", func(s *step, r Record) error {
		value, err := mapper(r)
		if err == nil {
			s.forward(r.withValue(value))
		}
		return err
	}, in)
}

// FlatMap adds a node that replaces each record of a stream with one record for each value that mapper emits.
//
// In Apache Kafka: KStream.flatMapValues.
func (b *Builder) FlatMap(in *Node, mapper func(r Record, emit func(value any)) error) *Node {
	return b.addStateless("FlatMap", func(s *step, r Record) error {
		return mapper(r, func(value any) { s.forward(r.withValue(value)) })
	}, in)
}

// SelectKey adds a node that replaces the key of each record of a stream. Its output must pass Repartition before it
// reaches an operator that has state or joins.
func (b *Builder) SelectKey(in *Node, mapper Mapper) *Node {
	n := b.addStateless("SelectKey", func(s *step, r Record) (err error) {
		if r.Key, err = mapper(r); err == nil {
			s.forward(r)
		}
		return err
	}, in)
	n.keyChanged = true
	return n
}

// Rewrite adds a node of the given kind that replaces each record of a stream, or leaves it out if rewrite returns
// false. Unlike with SelectKey, the caller is responsible for the partitioning of a changed key.
func (b *Builder) Rewrite(in *Node, kind string, rewrite func(Record) (Record, bool, error)) *Node {
	return b.addStateless(kind, func(s *step, r Record) error {
		r, kept, err := rewrite(r)
		if kept && err == nil {
			s.forward(r)
		}
		return err
	}, in)
}

// SetTime adds a node that replaces the timestamp of each record of a stream. Its output must pass Repartition before
// it reaches an operator that has state or joins. A record fails if a source would reject its new time.
func (b *Builder) SetTime(in *Node, timeOf func(Record) (time.Time, error)) *Node {
	n := b.addStateless("SetTime", func(s *step, r Record) error {
		at, err := timeOf(r)
		if err != nil {
			return err
		}
		if at.Before(time.UnixMilli(0)) || at.After(time.UnixMilli(maxTimestamp)) {
			return fmt.Errorf("the time %s is not between the years 1970 and 9999; "+
				"return the record's own time if it has no other", at.UTC().Format(time.RFC3339))
		}
		r.Timestamp = at.UnixMilli()
		if err := s.task.checkNotFromFuture(r.Timestamp); err != nil {
			return err
		}
		s.forward(r)
		return nil
	}, in)
	n.ChangesTime()
	return n
}

// Merge adds a node that passes the records of all its input streams.
//
// Differs from Kafka: if a stream is merged with itself, package streams emits each record twice, as it does if any
// operator is in between. Kafka Streams emits each record once.
func (b *Builder) Merge(inputs ...*Node) *Node {
	return b.addStateless("Merge", func(s *step, r Record) error {
		s.forward(r)
		return nil
	}, inputs...)
}

// ForEach adds a node that calls a function for each record. The call is not part of the transaction.
func (b *Builder) ForEach(in *Node, action func(Record) error) {
	b.addStateless("ForEach", func(_ *step, r Record) error { return action(r) }, in)
}

// GroupBy sends each record of a stream to the task that owns the key that mapper returns. Unlike Repartition, it drops
// a record whose new key is null, because no aggregation accepts it.
func (b *Builder) GroupBy(in *Node, name string, mapper Mapper, partitions int32, codecs Codecs) *Node {
	n := b.addStateless("GroupBy", func(s *step, r Record) (err error) {
		if r.Key, err = mapper(r); err != nil {
			return err
		}
		if r.Key == nil {
			return s.drop(NullKey)
		}
		s.forward(r)
		return nil
	}, in)
	n.Name = name
	return b.Repartition(n, name, partitions, codecs)
}
