package streams

import (
	"iter"

	"moldau.dev/moldau/internal/streams/task"
)

// A Stream is an unbounded sequence of records with keys of type K and values of type V. Each record is an independent
// event. A stream can be the input of several operators, each of which receives every record.
//
// In Apache Kafka: KStream.
type Stream[K, V any] struct{ flow }

// flow is the output of one operator. Streams, tables and their grouped forms add Go's types to it.
type flow struct {
	topology *Topology
	node     *task.Node
	// codecs holds the codecs of the latest topic or store. One is nil if the type has changed since then.
	codecs task.Codecs
}

func (f flow) builder() *task.Builder { return f.topology.builder() }

// sorted returns f for an operator that depends on the order of its records.
func (f flow) sorted() flow {
	if f.topology.definition.Config.AlignTime {
		f.builder().SortInput(f.node)
	}
	return f
}

// then returns the output of a later operator, which has keys of type K and values of type V.
func then[K, V any](in flow, node *task.Node) flow {
	out := flow{topology: in.topology, node: node}
	if codec, ok := in.codecs.Key.(*adapter[K]); ok {
		out.codecs.Key = codec
	}
	if codec, ok := in.codecs.Value.(*adapter[V]); ok {
		out.codecs.Value = codec
	}
	return out
}

// From returns the stream of the records in a topic. A topology can read each topic only once.
func From[K, V any](t *Topology, topic string, options ...StreamOptions[K, V]) *Stream[K, V] {
	operator := "From " + topic
	source := newSource(t, operator, topic, single(t, operator, options))
	return &Stream[K, V]{flow{t, t.builder().Source(source), source.Codecs}}
}

func newSource[K, V any](t *Topology, operator, topic string, o StreamOptions[K, V]) task.Source {
	codecs := chooseCodecs(flow{topology: t}, operator, Codecs[K, V]{o.KeyCodec, o.ValueCodec})
	t.definition.Inputs[topic] = codecs
	source := task.Source{Topic: topic, Codecs: codecs, TrustPartitioning: o.TrustPartitioning}
	if o.EventTime != nil {
		source.Timestamp = func(r task.Record) (int64, error) {
			if r.Value == nil {
				return r.Timestamp, nil
			}
			return o.EventTime(fromAny[K](r.Key), fromAny[V](r.Value)).UnixMilli(), nil
		}
	}
	return source
}

// Filter returns the records for which keep returns true.
func (s *Stream[K, V]) Filter(keep func(key K, value V) bool) *Stream[K, V] {
	return &Stream[K, V]{then[K, V](s.flow, s.builder().Filter(s.node, predicate(keep)))}
}

// TryFilter is like [Stream.Filter], but the record fails if keep returns an error.
func (s *Stream[K, V]) TryFilter(keep func(key K, value V) (bool, error)) *Stream[K, V] {
	return &Stream[K, V]{then[K, V](s.flow, s.builder().Filter(s.node, fallible(keep)))}
}

// Map replaces the value of each record with the result of f. The key stays the same.
//
// In Apache Kafka: KStream.mapValues.
func Map[K, V, R any](s *Stream[K, V], f func(key K, value V) R) *Stream[K, R] {
	return &Stream[K, R]{then[K, R](s.flow, s.builder().Map(s.node, mapper(f)))}
}

// TryMap is like [Map], but the record fails if f returns an error.
func TryMap[K, V, R any](s *Stream[K, V], f func(key K, value V) (R, error)) *Stream[K, R] {
	box := boxer[R]()
	node := s.builder().Map(s.node, func(r task.Record) (any, error) {
		result, err := f(fromAny[K](r.Key), fromAny[V](r.Value))
		return box(result), err
	})
	return &Stream[K, R]{then[K, R](s.flow, node)}
}

// FlatMap replaces each record with one record for each value that f returns. The key stays the same. A nil sequence
// is empty. To return a slice, use [slices.Values].
//
// In Apache Kafka: KStream.flatMapValues.
func FlatMap[K, V, R any](s *Stream[K, V], f func(key K, value V) iter.Seq[R]) *Stream[K, R] {
	return TryFlatMap(s, func(key K, value V) (iter.Seq[R], error) { return f(key, value), nil })
}

// TryFlatMap is like [FlatMap], but the record fails if f returns an error.
func TryFlatMap[K, V, R any](s *Stream[K, V], f func(key K, value V) (iter.Seq[R], error)) *Stream[K, R] {
	box := boxer[R]()
	node := s.builder().FlatMap(s.node, func(r task.Record, emit func(any)) error {
		results, err := f(fromAny[K](r.Key), fromAny[V](r.Value))
		if err == nil && results != nil {
			results(func(result R) bool {
				emit(box(result))
				return true
			})
		}
		return err
	})
	return &Stream[K, R]{then[K, R](s.flow, node)}
}

// SelectKey replaces the key of each record with the result of f, and leaves the record in its task. Use it before
// [Stream.To]. An operator that has state or joins needs [Repartition] or [GroupBy] instead.
func SelectKey[K, V, N any](s *Stream[K, V], f func(key K, value V) N) *Stream[N, V] {
	return &Stream[N, V]{then[N, V](s.flow, s.builder().SelectKey(s.node, mapper(f)))}
}

// Repartition replaces the key of each record with the result of f, and sends the record to the task that owns the new
// key. The records pass through the topic <application>-<name>-repartition.
//
// In Apache Kafka: KStream.selectKey, followed by KStream.repartition.
func Repartition[K, V, N any](
	s *Stream[K, V], name string, f func(key K, value V) N, options ...RepartitionOptions[N, V],
) *Stream[N, V] {
	partitions, codecs := configureRepartition(s.flow, "Repartition "+name, options)
	node := s.builder().Repartition(SelectKey(s, f).node, name, partitions, codecs)
	return &Stream[N, V]{flow{s.topology, node, codecs}}
}

// Merge returns the records of s and of the other streams. The result uses the codecs of s.
func (s *Stream[K, V]) Merge(others ...*Stream[K, V]) *Stream[K, V] {
	nodes := []*task.Node{s.node}
	for _, other := range others {
		nodes = append(nodes, other.node)
	}
	return &Stream[K, V]{then[K, V](s.flow, s.builder().Merge(nodes...))}
}

// To writes each record to a topic, with its time and its headers. The murmur2 hash of the key selects the partition.
func (s *Stream[K, V]) To(topic string, codecs ...Codecs[K, V]) {
	s.sink(topic, chooseCodecs(s.flow, "To "+topic, codecs...))
}

func (f flow) sink(topic string, codecs task.Codecs) {
	f.topology.definition.Outputs[topic] = codecs
	f.builder().Sink(f.node, topic, codecs)
}

// ToEach writes each record to the topic whose name the function returns. The record fails if the name is invalid.
//
// In Apache Kafka: KStream.to with a TopicNameExtractor.
func (s *Stream[K, V]) ToEach(topic func(key K, value V) string, codecs ...Codecs[K, V]) {
	chosen := chooseCodecs(s.flow, "ToEach", codecs...)
	s.topology.definition.Routed = append(s.topology.definition.Routed, chosen)
	choose := func(key K, value V) (string, error) { return topic(key, value), nil }
	s.builder().SinkEach(s.node, fallible(choose), chosen)
}

// ForEach calls action for each record. The record fails if action returns an error.
//
// The call is not part of the transaction, so it is repeated for some records after a crash. Make it idempotent.
func (s *Stream[K, V]) ForEach(action func(key K, value V) error) {
	s.builder().ForEach(s.node, func(r task.Record) error { return action(fromAny[K](r.Key), fromAny[V](r.Value)) })
}
