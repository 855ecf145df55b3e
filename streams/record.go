package streams

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/task"
)

// A Record is a key and a value with their time and their headers. It is the input of [MapRecords],
// [Stream.FilterRecords], [Stream.SetHeaders], [Stream.SetTime] and [Process].
type Record[K, V any] struct {
	Key   K
	Value V
	// Time is the event time of the record, in UTC.
	Time    time.Time
	Headers Headers
}

func recordOf[K, V any](r task.Record) Record[K, V] {
	// Without spare capacity, an append in the user's function cannot change the headers of another branch.
	return Record[K, V]{fromAny[K](r.Key), fromAny[V](r.Value), timeOf(r.Timestamp), slices.Clip(r.Headers)}
}

// Headers holds the headers of a record in their order. A name can occur more than once. Do not modify the elements,
// because other operators share them. Use [Headers.With] and [Headers.Without] instead.
type Headers []kgo.RecordHeader

// Get returns the value of the last header with the given name. It returns "" for a missing or a null value.
//
// In Apache Kafka: Headers.lastHeader.
func (h Headers) Get(name string) string {
	for _, header := range slices.Backward(h) {
		if header.Key == name {
			return string(header.Value)
		}
	}
	return ""
}

// With returns a copy of the headers in which one new header at the end replaces all those with the given name.
func (h Headers) With(name, value string) Headers {
	return append(h.Without(name), kgo.RecordHeader{Key: name, Value: []byte(value)})
}

// Without returns a copy of the headers without those that have the given name.
func (h Headers) Without(name string) Headers {
	return slices.DeleteFunc(slices.Clone(h), func(header kgo.RecordHeader) bool { return header.Key == name })
}

// MapRecords is like [TryMap], but f also receives the time and the headers. The result keeps both. To use a header as
// a key or as the name of a topic, first copy it into the value with MapRecords.
//
// In Apache Kafka: KStream.processValues without a store.
func MapRecords[K, V, R any](s *Stream[K, V], f func(record Record[K, V]) (R, error)) *Stream[K, R] {
	box := boxer[R]()
	node := s.builder().Map(s.node, func(r task.Record) (any, error) {
		result, err := f(recordOf[K, V](r))
		return box(result), err
	})
	return &Stream[K, R]{then[K, R](s.flow, node)}
}

// FilterRecords is like [Stream.Filter], but keep also receives the time and the headers.
func (s *Stream[K, V]) FilterRecords(keep func(record Record[K, V]) bool) *Stream[K, V] {
	node := s.builder().Filter(s.node, func(r task.Record) (bool, error) { return keep(recordOf[K, V](r)), nil })
	return &Stream[K, V]{then[K, V](s.flow, node)}
}

// SetHeaders replaces all headers of each record with the result of f. To keep the other headers, return the result of
// [Headers.With].
//
// Headers pass through repartitions to the output. The result of an aggregation or a join has those of the record that
// caused it. Stores keep no headers, so the result of a timer or of a closing window has none.
//
// In Apache Kafka: Record.withHeaders.
func (s *Stream[K, V]) SetHeaders(f func(record Record[K, V]) Headers) *Stream[K, V] {
	node := s.builder().Rewrite(s.node, "SetHeaders", func(r task.Record) (task.Record, bool, error) {
		r.Headers = f(recordOf[K, V](r))
		return r, true, nil
	})
	return &Stream[K, V]{then[K, V](s.flow, node)}
}

// SetTime replaces the event time of each record with the result of f, in whole milliseconds. [Stream.To] writes that
// time as the timestamp. The record fails if f returns an error, or if the time is before 1970 or further in the future
// than [Config.MaxTimeAhead] allows.
//
// As after [SelectKey], an operator that has state or joins needs [Repartition] or [GroupBy] first. Windows after that
// stay open until the backlog of the input is processed. If the time is in the key or the value of an input record,
// prefer [StreamOptions.EventTime], which has neither drawback.
//
// In Apache Kafka: Record.withTimestamp.
func (s *Stream[K, V]) SetTime(f func(record Record[K, V]) (time.Time, error)) *Stream[K, V] {
	node := s.builder().SetTime(s.node, func(r task.Record) (time.Time, error) { return f(recordOf[K, V](r)) })
	return &Stream[K, V]{then[K, V](s.flow, node)}
}
