package streams

import (
	"cmp"

	"moldau.dev/moldau/internal/streams/task"
)

// JoinTable emits the result of join for each record of a stream whose key is in a table. It uses the value that the
// table had at the time of the record, also if the stream or the table has been repartitioned. The table gets a second
// store for that, whose name ends with "-join-history". A change of the table emits nothing. Records with a null key or
// value are dropped.
//
// If the table is made from repartitioned records, these are sorted by time first, which delays them by about a second.
// See "Order" in the package documentation.
//
// A record whose key is not in the table has no result. It is counted with the reason no_partner, which the metrics and
// 'moldau streams describe' show, but which raises no alert. To receive such records, use [LeftJoinTable].
//
// In Apache Kafka: KStream.join with a KTable.
func JoinTable[K, L, R, V any](s *Stream[K, L], table *Table[K, R], join func(left L, right R) V) *Stream[K, V] {
	return joinTable[V](s, table, inner(join))
}

// LeftJoinTable is like [JoinTable], and also emits a result with a nil right side if the key is null or is not in the
// table.
func LeftJoinTable[K, L, R, V any](s *Stream[K, L], table *Table[K, R], join func(left L, right *R) V) *Stream[K, V] {
	return joinTable[V](s, table, leftOuter(join))
}

func joinTable[V, K, L, R any](s *Stream[K, L], table *Table[K, R], j joiner) *Stream[K, V] {
	return &Stream[K, V]{then[K, V](s.flow, s.builder().JoinTable(s.node, table.sorted().node, j.kind, j.join))}
}

// JoinTables returns a table with the result of join for each key that is in both tables. A change of either table
// updates the result. The result has no store of its own, so join must be deterministic as for [MapTable].
//
// A row that changes without having a partner is counted as in [JoinTable]. It is still joined if one arrives later.
//
// In Apache Kafka: KTable.join.
func JoinTables[K, L, R, V any](left *Table[K, L], right *Table[K, R], join func(left L, right R) V) *Table[K, V] {
	return joinTables[V](left, right, inner(join))
}

// LeftJoinTables is like [JoinTables], but has every key of the left table. A missing right side is nil.
func LeftJoinTables[K, L, R, V any](left *Table[K, L], right *Table[K, R], join func(left L, right *R) V) *Table[K, V] {
	return joinTables[V](left, right, leftOuter(join))
}

// OuterJoinTables is like [JoinTables], but has every key of both tables. A missing side is nil.
func OuterJoinTables[K, L, R, V any](
	left *Table[K, L], right *Table[K, R], join func(left *L, right *R) V,
) *Table[K, V] {
	return joinTables[V](left, right, fullOuter(join))
}

func joinTables[V, K, L, R any](left *Table[K, L], right *Table[K, R], j joiner) *Table[K, V] {
	return &Table[K, V]{then[K, V](left.flow, left.builder().JoinTables(left.node, right.node, j.kind, j.join))}
}

// JoinForeignKey joins each row of the left table with the row of the right table whose key foreignKey returns. The
// result has the keys of the left table, and a change of either table updates it. The two tables need not have the same
// number of partitions. A left row without a partner is counted as in [JoinTables].
//
// The result is kept in a store with the given name, to which the codecs apply. The names of the join's internal
// topics start with that name too. If you add the join to a running application, an existing left row gets its result
// only when it is written again.
//
// In Apache Kafka: KTable.join with a foreign key extractor (KIP-213).
func JoinForeignKey[K, L, F, R, V any](
	left *Table[K, L], right *Table[F, R], name string,
	foreignKey func(key K, value L) F, join func(left L, right R) V, codecs ...Codecs[K, V],
) *Table[K, V] {
	return joinForeignKey(left, right, name, foreignKey, inner(join), codecs)
}

// LeftJoinForeignKey is like [JoinForeignKey], but has every key of the left table. A missing right side is nil.
func LeftJoinForeignKey[K, L, F, R, V any](
	left *Table[K, L], right *Table[F, R], name string,
	foreignKey func(key K, value L) F, join func(left L, right *R) V, codecs ...Codecs[K, V],
) *Table[K, V] {
	return joinForeignKey(left, right, name, foreignKey, leftOuter(join), codecs)
}

func joinForeignKey[K, L, F, R, V any](
	left *Table[K, L], right *Table[F, R], name string, foreignKey func(K, L) F, j joiner, codecs []Codecs[K, V],
) *Table[K, V] {
	operator := "JoinForeignKey " + name
	result := chooseCodecs(left.flow, operator, codecs...)
	node := left.builder().JoinForeignKey(left.node, right.node, task.ForeignKeyJoin{
		Name: name, Kind: j.kind, Join: j.join, ForeignKey: mapper(foreignKey),
		Left:   chooseCodecs[K, L](left.flow, operator),
		Right:  chooseCodecs[F, R](right.flow, operator),
		Result: result,
	})
	return &Table[K, V]{flow{left.topology, node, result}}
}

// A GlobalTable holds the latest value of each key of a topic, with all partitions on every instance. A stream can be
// joined with it by any key, without a repartition topic. Use it for reference data that is small and rarely changes.
//
// An instance reads the whole topic before it processes any record. Later changes are applied when they arrive,
// regardless of their time, so a replay can give different results.
//
// In Apache Kafka: GlobalKTable.
type GlobalTable[K, V any] struct{ global *task.Store }

// GlobalTableFrom returns the global table of a topic.
func GlobalTableFrom[K, V any](t *Topology, topic string, options ...GlobalTableOptions[K, V]) *GlobalTable[K, V] {
	operator := "GlobalTableFrom " + topic
	o := single(t, operator, options)
	codecs := chooseCodecs(flow{topology: t}, operator, Codecs[K, V]{o.KeyCodec, o.ValueCodec})
	t.definition.Inputs[topic] = codecs
	return &GlobalTable[K, V]{t.builder().GlobalTable(topic, cmp.Or(o.StoreName, topic), codecs)}
}

// store returns the store that interactive queries read.
func (t *GlobalTable[K, V]) store() *task.Store { return t.global }

// JoinGlobal is like [JoinTable] for a global table. The function key returns the key to look up. The result keeps the
// key of the stream.
//
// In Apache Kafka: KStream.join with a GlobalKTable.
func JoinGlobal[K, L, G, R, V any](
	s *Stream[K, L], table *GlobalTable[G, R], key func(key K, value L) G, join func(left L, right R) V,
) *Stream[K, V] {
	return joinGlobal[V](s, table, key, inner(join))
}

// LeftJoinGlobal is like [JoinGlobal], and also emits a result with a nil right side if the key is not in the table.
func LeftJoinGlobal[K, L, G, R, V any](
	s *Stream[K, L], table *GlobalTable[G, R], key func(key K, value L) G, join func(left L, right *R) V,
) *Stream[K, V] {
	return joinGlobal[V](s, table, key, leftOuter(join))
}

func joinGlobal[V, K, L, G, R any](
	s *Stream[K, L], table *GlobalTable[G, R], key func(K, L) G, j joiner,
) *Stream[K, V] {
	node := s.builder().JoinGlobal(s.node, table.store(), mapper(key), j.kind, j.join)
	return &Stream[K, V]{then[K, V](s.flow, node)}
}
