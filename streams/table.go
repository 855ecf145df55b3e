package streams

import (
	"cmp"

	"moldau.dev/moldau/internal/streams/task"
)

// A Table holds the latest value of each key. Each task has the keys of one partition. A table passes every change on
// to later operators. A change with a null value, which is called a tombstone, deletes the key.
//
// In Apache Kafka: KTable.
type Table[K, V any] struct{ flow }

// TableFrom returns the table of the latest value of each key in a topic. Records with a null key are dropped.
//
// In Apache Kafka: StreamsBuilder.table.
func TableFrom[K, V any](t *Topology, topic string, options ...TableOptions[K, V]) *Table[K, V] {
	operator := "TableFrom " + topic
	o := single(t, operator, options)
	source := newSource(t, operator, topic, StreamOptions[K, V]{
		KeyCodec: o.KeyCodec, ValueCodec: o.ValueCodec, EventTime: o.EventTime, TrustPartitioning: o.TrustPartitioning,
	})
	source.IsTable = true
	node := t.builder().ToTable(t.builder().Source(source), cmp.Or(o.StoreName, topic), source.Codecs)
	return &Table[K, V]{flow{t, node, source.Codecs}}
}

// ToTable returns the table of the latest value of each key, in a store with the given name. A null value deletes the
// key. Records with a null key are dropped.
func (s *Stream[K, V]) ToTable(name string, codecs ...Codecs[K, V]) *Table[K, V] {
	chosen := chooseCodecs(s.flow, "ToTable "+name, codecs...)
	return &Table[K, V]{flow{s.topology, s.builder().ToTable(s.sorted().node, name, chosen), chosen}}
}

// Filter returns the table of the rows for which keep returns true. A row that stops matching is deleted from the
// result. The function is not called for deletions, and must be deterministic as for [MapTable].
func (t *Table[K, V]) Filter(keep func(key K, value V) bool) *Table[K, V] {
	return &Table[K, V]{then[K, V](t.flow, t.builder().FilterTable(t.node, predicate(keep)))}
}

// MapTable returns a table in which each value is replaced with the result of f. The function is not called for
// deletions. It must be deterministic, because it is called again whenever a later operator reads the table.
//
// In Apache Kafka: KTable.mapValues.
func MapTable[K, V, R any](t *Table[K, V], f func(key K, value V) R) *Table[K, R] {
	return &Table[K, R]{then[K, R](t.flow, t.builder().MapTable(t.node, mapper(f)))}
}

// Materialize keeps the table in a store with the given name, so that [Table.Get] can read it. Only the results of
// [Table.Filter], [MapTable] and [JoinTables] have no store of their own.
//
// In Apache Kafka: Materialized.as.
func (t *Table[K, V]) Materialize(name string, codecs ...Codecs[K, V]) *Table[K, V] {
	chosen := chooseCodecs(t.flow, "Materialize "+name, codecs...)
	return &Table[K, V]{flow{t.topology, t.builder().Materialize(t.node, name, chosen), chosen}}
}

// ToStream returns the changes of the table. The deletion of a key is a record with a null value.
func (t *Table[K, V]) ToStream() *Stream[K, V] { return &Stream[K, V]{t.flow} }

// To writes each change of the table to a topic. The deletion of a key is a record with a null value.
func (t *Table[K, V]) To(topic string, codecs ...Codecs[K, V]) { t.ToStream().To(topic, codecs...) }

// store returns the store that interactive queries read, or nil if the table has none.
func (t *Table[K, V]) store() *task.Store { return t.node.Store() }

// A GroupedTable is a table whose rows can be aggregated by a new key. When a row changes, its old value is subtracted
// from the aggregate of its old group, and its new value is added to the aggregate of its new group.
//
// In Apache Kafka: KGroupedTable.
type GroupedTable[K, V any] struct{ flow }

// GroupTable groups the rows of a table. The function returns the group of a row, and the value to aggregate. It
// must be deterministic, because it is called again for the old value when a row changes. The changes pass through the
// topic <application>-<name>-repartition.
//
// In Apache Kafka: KTable.groupBy.
func GroupTable[K, V, G, R any](
	t *Table[K, V], name string, f func(key K, value V) (G, R), options ...RepartitionOptions[G, R],
) *GroupedTable[G, R] {
	boxGroup, boxValue := boxer[G](), boxer[R]()
	regroup := func(r task.Record) (any, any, error) {
		group, value := f(fromAny[K](r.Key), fromAny[V](r.Value))
		return boxGroup(group), boxValue(value), nil
	}
	partitions, codecs := configureRepartition(t.flow, "GroupTable "+name, options)
	node := t.builder().GroupTable(t.node, name, regroup, partitions, codecs)
	return &GroupedTable[G, R]{flow{t.topology, node, codecs}}
}

// Count returns the number of rows in each group, in a store with the given name. An empty group keeps the count 0.
func (g *GroupedTable[K, V]) Count(name string, codecs ...Codecs[K, int64]) *Table[K, int64] {
	return &Table[K, int64]{g.aggregate(g.builder().AggregateTable, counting(g.flow, name, codecs))}
}

// Reduce is like [GroupedStream.Reduce]. The function subtract must undo add.
func (g *GroupedTable[K, V]) Reduce(
	name string, add, subtract func(aggregate, value V) V, codecs ...Codecs[K, V],
) *Table[K, V] {
	a, box := reducing(g.flow, name, add, codecs), boxer[V]()
	a.Subtract = func(r task.Record, aggregate any) (any, error) {
		return box(subtract(fromAny[V](aggregate), fromAny[V](r.Value))), nil
	}
	return &Table[K, V]{g.aggregate(g.builder().AggregateTable, a)}
}

// AggregateTable is like [Aggregate] for the rows of a table. The function subtract must undo add.
func AggregateTable[K, V, A any](
	g *GroupedTable[K, V], name string, add, subtract func(key K, value V, aggregate A) A, codecs ...Codecs[K, A],
) *Table[K, A] {
	a := aggregating(g.flow, name, add, codecs)
	a.Subtract = aggregator(subtract)
	return &Table[K, A]{g.aggregate(g.builder().AggregateTable, a)}
}
