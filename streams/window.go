package streams

import (
	"time"

	"moldau.dev/moldau/internal/streams/task"
)

// Windows says how records are divided by their time. Create it with [Tumbling], [Hopping], [Sliding] or [Sessions].
// All durations must be whole milliseconds.
type Windows struct {
	windows task.Windows
	// retention is the argument of Retention.
	retention time.Duration
}

// Tumbling returns windows of a fixed size that do not overlap. They are aligned to the start of 1970 in UTC.
//
// In Apache Kafka: TimeWindows.
func Tumbling(size time.Duration) Windows { return Hopping(size, size) }

// Hopping returns windows of a fixed size, of which one starts at every multiple of advance. The advance must not be
// greater than the size. A record counts in every window that contains its time.
//
// In Apache Kafka: TimeWindows.advanceBy.
func Hopping(size, advance time.Duration) Windows {
	return Windows{windows: task.Windows{Kind: task.TimeWindows, Size: size, Advance: advance}}
}

// Sliding returns one window for each distinct set of records of a key whose times differ by at most the given
// duration.
//
// In Apache Kafka: SlidingWindows (KIP-450).
func Sliding(difference time.Duration) Windows {
	return Windows{windows: task.Windows{Kind: task.SlidingWindows, Size: difference}}
}

// Sessions returns windows that grow while the records of a key are at most gap apart. A record between two sessions
// can merge them. The new session then replaces the old ones, each of which is deleted with a null value.
//
// In Apache Kafka: SessionWindows.
func Sessions(gap time.Duration) Windows {
	return Windows{windows: task.Windows{Kind: task.SessionWindows, Size: gap}}
}

// Grace returns windows that stay open for the given time after their end, to accept records that are out of order.
// A record that arrives later is dropped and counted, and goes to [WindowedStream.Late]. The default is 0.
func (w Windows) Grace(grace time.Duration) Windows {
	w.windows.Grace = grace
	return w
}

// Retention returns windows that stay in the store for the given stream time after their end, so that
// [WindowedTable.Get] and [WindowedTable.Scan] also find closed windows. It does not keep them open. By default, a
// window is deleted when it closes, or one size later if it is sliding. A new version may change the retention without
// losing state.
//
// In Apache Kafka: Materialized.withRetention, which counts from the start of a window.
func (w Windows) Retention(retention time.Duration) Windows {
	w.retention = retention
	return w
}

// maxRetention keeps the sum of a retention and the size of a window from overflowing.
const maxRetention = 100 * 366 * 24 * time.Hour

// A Window is the period of one aggregate. The times are in UTC. As in Kafka Streams, End is exclusive for tumbling and
// hopping windows, and inclusive for sliding windows and sessions.
type Window struct {
	Start time.Time `json:"start"`
	End   time.Time `json:"end"`
}

// A WindowedStream is a grouped stream whose records are aggregated for each key and window. Records with a null key
// are dropped. As in Kafka Streams, a record with a null value is aggregated, except in sliding windows.
//
// In Apache Kafka: TimeWindowedKStream and SessionWindowedKStream.
type WindowedStream[K, V any] struct {
	flow
	windows task.Windows
}

// WindowedBy divides the records of each key into windows.
func (g *GroupedStream[K, V]) WindowedBy(windows Windows) *WindowedStream[K, V] {
	w := windows.windows
	w.Retention = windows.retention
	if w.Retention < 0 || w.Retention > maxRetention {
		g.builder().Errorf("the retention of windows is %v, but it must be between 0 and 100 years", w.Retention)
	}
	if w.Retention > 0 && w.Kind != task.SessionWindows {
		w.Retention += w.Size // Package task counts from the start of a window.
	}
	return &WindowedStream[K, V]{g.flow, w}
}

// Late returns the records that are too late for the aggregation of w that has the given name. Add that aggregation
// first. The records keep their key, value, time and headers, and are processed exactly once like any other stream.
//
// A record is late even if only some of its hopping or sliding windows are closed. The open ones still include it. Late
// records are counted as skipped in the metrics, whether or not the topology uses this stream.
func (w *WindowedStream[K, V]) Late(name string) *Stream[K, V] { return late[K, V](w.flow, name) }

func late[K, V any](in flow, name string) *Stream[K, V] {
	return &Stream[K, V]{then[K, V](in, in.builder().Late(in.node, name))}
}

// Count returns the number of records of each key and window, in a store with the given name.
func (w *WindowedStream[K, V]) Count(name string, codecs ...Codecs[K, int64]) *WindowedTable[K, int64] {
	return aggregateWindows[K, V, int64](w.flow, w.windows, counting(w.flow, name, codecs))
}

// Reduce is like [GroupedStream.Reduce], for each key and window. It also calls reduce to merge two sessions.
func (w *WindowedStream[K, V]) Reduce(
	name string, reduce func(aggregate, value V) V, codecs ...Codecs[K, V],
) *WindowedTable[K, V] {
	return aggregateWindows[K, V, V](w.sorted(), w.windows, reducing(w.flow, name, reduce, codecs))
}

// AggregateWindows is like [Aggregate], for each key and window. Sessions need [AggregateSessions] instead.
func AggregateWindows[K, V, A any](
	w *WindowedStream[K, V], name string, add func(key K, value V, aggregate A) A, codecs ...Codecs[K, A],
) *WindowedTable[K, A] {
	if w.windows.Kind == task.SessionWindows {
		w.builder().Errorf("AggregateWindows %s cannot merge sessions; use AggregateSessions", name)
	}
	return aggregateWindows[K, V, A](w.sorted(), w.windows, aggregating(w.flow, name, add, codecs))
}

// AggregateSessions is like [Aggregate], for each key and session. When a record extends or connects sessions, merge
// combines their aggregates one by one, starting with the zero value of A.
func AggregateSessions[K, V, A any](
	w *WindowedStream[K, V], name string,
	add func(key K, value V, aggregate A) A, merge func(key K, first, second A) A, codecs ...Codecs[K, A],
) *WindowedTable[K, A] {
	if w.windows.Kind != task.SessionWindows {
		w.builder().Errorf("AggregateSessions %s has windows that are not sessions; use AggregateWindows", name)
	}
	a, box := aggregating(w.flow, name, add, codecs), boxer[A]()
	a.Merge = func(key, first, second any) (any, error) {
		return box(merge(fromAny[K](key), fromAny[A](first), fromAny[A](second))), nil
	}
	return aggregateWindows[K, V, A](w.sorted(), w.windows, a)
}

func aggregateWindows[K, V, A any](in flow, windows task.Windows, a task.Aggregation) *WindowedTable[K, A] {
	a.InputCodec, _ = findCodec[V](in.topology, in.codecs.Value) // Only the late result of a timer needs one.
	node := in.builder().AggregateWindows(in.node, windows, a)
	return &WindowedTable[K, A]{flow{in.topology, node, a.Codecs}, windows, node}
}

// A WindowedTable holds an aggregate for each key and window. It emits every change of an aggregate, unless it is the
// result of [WindowedTable.Final]. [MapWindows] turns it into a stream.
//
// In Apache Kafka: KTable<Windowed<K>, V>.
type WindowedTable[K, V any] struct {
	flow
	windows task.Windows
	// aggregation is the node that has the store.
	aggregation *task.Node
}

// Final returns a table that emits each window only once, when stream time passes the end of its grace period. A
// session closes one gap later than that. See [IdleTimeout] for what happens if no later record arrives.
//
// In Apache Kafka: EmitStrategy.onWindowClose.
func (t *WindowedTable[K, V]) Final() *WindowedTable[K, V] {
	if t.node != t.aggregation {
		return t
	}
	return &WindowedTable[K, V]{then[K, V](t.flow, t.builder().Final(t.node)), t.windows, t.aggregation}
}

// MapWindows returns a stream with one record for each result that the table emits. The record has the original key,
// and the value that f returns. For a session that was replaced, f receives the zero value. A final result is never
// replaced.
func MapWindows[K, V, R any](t *WindowedTable[K, V], f func(key K, window Window, value V) R) *Stream[K, R] {
	box := boxer[R]()
	node := t.builder().Unwindow(t.node, func(r task.Record) (any, error) {
		key := fromAny[task.Windowed](r.Key)
		return box(f(fromAny[K](key.Key), Window{timeOf(key.Start), timeOf(key.End)}, fromAny[V](r.Value))), nil
	})
	return &Stream[K, R]{then[K, R](t.flow, node)}
}

// To writes each result to a topic. The key is followed by its window, in the format of Java's WindowedSerdes. For a
// format that other consumers can read, use [MapWindows].
func (t *WindowedTable[K, V]) To(topic string, codecs ...Codecs[K, V]) {
	chosen := chooseCodecs(t.flow, "To "+topic, codecs...)
	chosen.Key = t.windows.KeyCodec(chosen.Key)
	t.sink(topic, chosen)
}

// store returns the store that interactive queries read.
func (t *WindowedTable[K, V]) store() *task.Store { return t.aggregation.Store() }
