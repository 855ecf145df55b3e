package streams

import (
	"time"

	"moldau.dev/moldau/internal/streams/task"
)

// A JoinWindow says how far apart in time two records can be and still be joined. Create it with [Within].
//
// In Apache Kafka: JoinWindows.
type JoinWindow struct{ before, after, grace time.Duration }

// Within returns a window that joins records whose times differ by at most the given duration, in either direction.
func Within(difference time.Duration) JoinWindow {
	return JoinWindow{before: difference, after: difference}
}

// Before returns a window in which the right record is at most the given duration earlier than the left record.
func (w JoinWindow) Before(before time.Duration) JoinWindow {
	w.before = before
	return w
}

// After returns a window in which the right record is at most the given duration later than the left record.
func (w JoinWindow) After(after time.Duration) JoinWindow {
	w.after = after
	return w
}

// Grace returns a window that stays open for the given time after its end, to accept records that are out of order. The
// default is 0.
func (w JoinWindow) Grace(grace time.Duration) JoinWindow {
	w.grace = grace
	return w
}

// Join emits the result of join for each pair of records that have the same key and are within the window. The result
// has the later time of the two. Records with a null key or value are dropped.
//
// Both streams are kept in stores whose names start with the given name, and which use the codecs of the streams.
//
// In Apache Kafka: KStream.join with StreamJoined.withStoreName.
func Join[K, L, R, V any](
	left *Stream[K, L], right *Stream[K, R], name string, window JoinWindow, join func(left L, right R) V,
) *Stream[K, V] {
	return joinStreams[V](left, right, name, window, inner(join))
}

// LeftJoin is like [Join], and also emits a result for each left record that has no match. That result has a nil right
// side, and is emitted when the window closes. A left record with a null key is emitted at once.
func LeftJoin[K, L, R, V any](
	left *Stream[K, L], right *Stream[K, R], name string, window JoinWindow, join func(left L, right *R) V,
) *Stream[K, V] {
	return joinStreams[V](left, right, name, window, leftOuter(join))
}

// OuterJoin is like [LeftJoin], but emits the records without a match from both streams.
func OuterJoin[K, L, R, V any](
	left *Stream[K, L], right *Stream[K, R], name string, window JoinWindow, join func(left *L, right *R) V,
) *Stream[K, V] {
	return joinStreams[V](left, right, name, window, fullOuter(join))
}

// Late returns the records of s that are too late for the [Join], [LeftJoin] or [OuterJoin] that has the given name.
// Add that join first, with s as one of its sides. The stream is like that of [WindowedStream.Late].
//
// A record is late if its window and the grace period have passed, so that it may have missed partners. It is still
// joined with those that are stored, and a left or outer join still emits it if there are none. With
// [KafkaStreamsSemantics], a join finds no record late. If s is both sides, a record appears once for each side on
// which it is late.
func (s *Stream[K, V]) Late(name string) *Stream[K, V] { return late[K, V](s.flow, name) }

func joinStreams[V, K, L, R any](
	left *Stream[K, L], right *Stream[K, R], name string, window JoinWindow, j joiner,
) *Stream[K, V] {
	node := left.builder().JoinStreams(left.node, right.node, task.StreamJoin{
		Name: name, Kind: j.kind, Join: j.join,
		Before: window.before, After: window.after, Grace: window.grace,
		HasStrictGrace: left.topology.definition.Config.AlignTime,
		Left:           chooseCodecs[K, L](left.flow, "Join "+name),
		Right:          chooseCodecs[K, R](right.flow, "Join "+name),
	})
	return &Stream[K, V]{then[K, V](left.flow, node)}
}

// joiner is the user's function together with the kind of join that its signature implies.
type joiner struct {
	kind task.JoinKind
	join task.Joiner
}

func inner[L, R, V any](f func(L, R) V) joiner {
	box := boxer[V]()
	return joiner{task.InnerJoin, func(_, left, right any) (any, error) {
		return box(f(fromAny[L](left), fromAny[R](right))), nil
	}}
}

func leftOuter[L, R, V any](f func(L, *R) V) joiner {
	box := boxer[V]()
	return joiner{task.LeftJoin, func(_, left, right any) (any, error) {
		return box(f(fromAny[L](left), optional[R](right))), nil
	}}
}

func fullOuter[L, R, V any](f func(*L, *R) V) joiner {
	box := boxer[V]()
	return joiner{task.OuterJoin, func(_, left, right any) (any, error) {
		return box(f(optional[L](left), optional[R](right))), nil
	}}
}
