package streams

import (
	"time"

	"moldau.dev/moldau/internal/streams/task"
)

// Process calls f for each record, with the state of the record's key. The state is kept in a store with the given
// name, to which the codecs apply. Records with a null key are dropped.
//
// Each call of emit produces one output record, with the key, the time and the headers of the input. If f returns an
// error, the record fails and its changes to the state are discarded, but records that it has emitted are kept. The
// state and emit are valid only during the call.
//
// In Apache Kafka: KStream.processValues with a key-value store.
func Process[K, V, S, R any](
	s *Stream[K, V], name string, f func(state State[S], record Record[K, V], emit func(R)) error,
	codecs ...Codecs[K, S],
) *Stream[K, R] {
	return ProcessWithTimers(s, name, f, nil, codecs...)
}

// ProcessWithTimers is like [Process], and also calls onTimer when stream time reaches a timer that was set with
// [State.SetTimer]. A record that onTimer emits has the timer's key and time.
func ProcessWithTimers[K, V, S, R any](
	s *Stream[K, V], name string,
	onRecord func(state State[S], record Record[K, V], emit func(R)) error,
	onTimer func(state State[S], key K, at time.Time, emit func(R)) error,
	codecs ...Codecs[K, S],
) *Stream[K, R] {
	boxState, boxResult := boxer[S](), boxer[R]()
	p := task.Processor{Store: name, Codecs: chooseCodecs(s.flow, "Process "+name, codecs...)}
	p.OnRecord = func(state *task.KeyState, r task.Record, emit func(any)) error {
		return onRecord(State[S]{state, boxState}, recordOf[K, V](r), func(result R) { emit(boxResult(result)) })
	}
	if onTimer != nil {
		p.OnTimer = func(state *task.KeyState, r task.Record, emit func(any)) error {
			key, at := fromAny[K](r.Key), timeOf(r.Timestamp)
			return onTimer(State[S]{state, boxState}, key, at, func(result R) { emit(boxResult(result)) })
		}
	}
	return &Stream[K, R]{then[K, R](s.flow, s.builder().Process(s.sorted().node, p))}
}

// State holds the value and the timers of one key for [Process]. Both are committed together with the output, and
// survive restarts. All times are in stream time, with a precision of one millisecond.
type State[S any] struct {
	state *task.KeyState
	box   func(S) any
}

// Get returns the value of the key, and reports whether the key has one. Call Set to store a modified value.
func (s State[S]) Get() (S, bool) { return fromAny[S](s.state.Value), s.state.Value != nil }

// Set replaces the value of the key. A null value deletes it.
func (s State[S]) Set(value S) { s.state.Value = s.box(value) }

// Delete removes the value of the key. It cancels the expiry, but not the key's timers.
func (s State[S]) Delete() { s.state.Value = nil }

// ExpireAt deletes the value of the key when stream time reaches the given time. It replaces an earlier expiry. Without
// an expiry, a value is kept until it is deleted. In [Process], only a later record makes a value expire, and the
// [IdleTimeout] does not.
func (s State[S]) ExpireAt(at time.Time) { s.state.ExpireAt(at.UnixMilli()) }

// SetTimer makes [ProcessWithTimers] call onTimer for the key when stream time reaches the given time. A key can have
// several timers, but only one for each time. A timer fires once, before the record that makes it due.
func (s State[S]) SetTimer(at time.Time) { s.state.SetTimer(at.UnixMilli()) }

// CancelTimer removes the key's timer for the given time, if there is one.
func (s State[S]) CancelTimer(at time.Time) { s.state.CancelTimer(at.UnixMilli()) }

// StreamTime returns the stream time of the operator, or the time of the current record if that is later. It can go
// back if the [IdleTimeout] has advanced it, and the producer then sends the records that it had buffered.
func (s State[S]) StreamTime() time.Time { return timeOf(s.state.Now()) }
