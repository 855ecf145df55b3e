package streams

import "moldau.dev/moldau/internal/streams/task"

// A GroupedStream is a stream whose records can be aggregated by key. Aggregations drop records with a null key or a
// null value, and emit the new aggregate after every record.
//
// In Apache Kafka: KGroupedStream.
type GroupedStream[K, V any] struct{ flow }

// GroupByKey groups the records by their current key. It needs no topic, because the records stay in their task.
func (s *Stream[K, V]) GroupByKey() *GroupedStream[K, V] { return &GroupedStream[K, V]{s.flow} }

// GroupBy groups the records by the key that f returns. The records pass through the topic
// <application>-<name>-repartition to the task that owns the new key.
func GroupBy[K, V, G any](
	s *Stream[K, V], name string, f func(key K, value V) G, options ...RepartitionOptions[G, V],
) *GroupedStream[G, V] {
	partitions, codecs := configureRepartition(s.flow, "GroupBy "+name, options)
	node := s.builder().GroupBy(s.node, name, mapper(f), partitions, codecs)
	return &GroupedStream[G, V]{flow{s.topology, node, codecs}}
}

// Count returns the number of records of each key, in a store with the given name.
func (g *GroupedStream[K, V]) Count(name string, codecs ...Codecs[K, int64]) *Table[K, int64] {
	return &Table[K, int64]{g.aggregate(g.builder().Aggregate, counting(g.flow, name, codecs))}
}

// Reduce combines the values of each key, in a store with the given name. The first value of a key is its first
// aggregate. For each later value, reduce returns the new aggregate. A null result deletes the key.
func (g *GroupedStream[K, V]) Reduce(
	name string, reduce func(aggregate, value V) V, codecs ...Codecs[K, V],
) *Table[K, V] {
	return &Table[K, V]{g.sorted().aggregate(g.builder().Aggregate, reducing(g.flow, name, reduce, codecs))}
}

// Aggregate computes a value of another type for each key, in a store with the given name. For each record, add returns
// the new aggregate. The first aggregate that it receives is the zero value of A, so add must create a map or a pointer
// itself. It may modify the aggregate that it receives. A null result deletes the key.
func Aggregate[K, V, A any](
	g *GroupedStream[K, V], name string, add func(key K, value V, aggregate A) A, codecs ...Codecs[K, A],
) *Table[K, A] {
	return &Table[K, A]{g.sorted().aggregate(g.builder().Aggregate, aggregating(g.flow, name, add, codecs))}
}

// aggregate adds an aggregation with one of the builder's methods, and returns its output.
func (f flow) aggregate(add func(*task.Node, task.Aggregation) *task.Node, a task.Aggregation) flow {
	return flow{f.topology, add(f.node, a), a.Codecs}
}

// newAggregation returns an aggregation into values of type A, without its functions.
func newAggregation[K, A any](in flow, kind, name string, codecs []Codecs[K, A]) task.Aggregation {
	return task.Aggregation{Kind: kind, Store: name, Codecs: chooseCodecs(in, kind+" "+name, codecs...)}
}

func counting[K any](in flow, name string, codecs []Codecs[K, int64]) task.Aggregation {
	in.codecs.Value = nil // A count is unrelated to the values, even if they have its type.
	a := newAggregation(in, "Count", name, codecs)
	a.Add = func(_ task.Record, count any) (any, error) { return fromAny[int64](count) + 1, nil }
	a.Subtract = func(_ task.Record, count any) (any, error) { return fromAny[int64](count) - 1, nil }
	a.Merge = func(_, first, second any) (any, error) { return fromAny[int64](first) + fromAny[int64](second), nil }
	return a
}

func reducing[K, V any](in flow, name string, reduce func(V, V) V, codecs []Codecs[K, V]) task.Aggregation {
	box := boxer[V]()
	combine := func(aggregate, value any) any {
		if aggregate == nil {
			return value
		}
		return box(reduce(fromAny[V](aggregate), fromAny[V](value)))
	}
	a := newAggregation(in, "Reduce", name, codecs)
	a.Add = func(r task.Record, aggregate any) (any, error) { return combine(aggregate, r.Value), nil }
	a.Merge = func(_, first, second any) (any, error) { return combine(first, second), nil }
	return a
}

func aggregating[K, V, A any](in flow, name string, add func(K, V, A) A, codecs []Codecs[K, A]) task.Aggregation {
	a := newAggregation(in, "Aggregate", name, codecs)
	a.Add = aggregator(add)
	return a
}

func aggregator[K, V, A any](f func(K, V, A) A) func(task.Record, any) (any, error) {
	box := boxer[A]()
	return func(r task.Record, aggregate any) (any, error) {
		return box(f(fromAny[K](r.Key), fromAny[V](r.Value), fromAny[A](aggregate))), nil
	}
}
