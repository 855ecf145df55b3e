package purgatory

import (
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/internal/base/atomicptr"
)

// Operation is a delayed operation. The caller sets the exported fields, passes the operation to Watch, and must not
// modify it until the Freed callback is called.
type Operation struct {
	// TryComplete checks the operation's condition. If the condition holds, it completes the operation and returns
	// true. It is never called concurrently, and never after it has returned true or after OnExpire. It runs on the
	// goroutine that calls Watch or Check, so it must not block or acquire a lock that a caller of Check holds. It may
	// call Check.
	TryComplete func() bool
	// OnExpire, if not nil, is called if the deadline passes before the operation completes. It must not block. It
	// normally runs on the goroutine of Purgatory.Run. If the deadline passes during a TryComplete call that returns
	// false, it runs on that call's goroutine instead.
	OnExpire func()
	// Freed, if not nil, is called once when the purgatory has dropped its last reference to the operation. This may
	// happen before Watch returns or long after the completion. The operation may then be reused, including for another
	// Watch.
	Freed func()
	// Deadline is the time at which the operation expires. The zero value means never.
	Deadline time.Time

	// state is a bit set of the flags running, retry, expiring, listed and done. Updating it atomically ensures that
	// the operation completes exactly once, without holding a lock during the callbacks.
	state atomic.Uint32
	// nodes holds the operation's entries in the watch lists, and size is the purgatory's count of waiting operations.
	nodes []node
	size  *percpu.Counter
	// pins is the operation's reference count. A running Watch call holds one reference, and so does each goroutine
	// that has found the operation on a watch list. One more is held for as long as the operation is on the watch
	// lists.
	pins atomic.Int32
	// heap is the timer heap that Watch has chosen for the operation, or nil. timerIndex is the operation's index in
	// it plus one, or 0 if it is not there. timerIndex is guarded by the heap's lock.
	heap       atomicptr.Of[timerHeap]
	timerIndex int
	// forced is true if ForceComplete was called for the current or the imminent call of Watch.
	forced atomic.Bool
}

// These are the bit flags of Operation.state. While an operation is waiting, only the listed flag is set. Once it has
// completed or expired, the done flag is set.
const (
	running  uint32 = 1 << iota // running is set while a goroutine is in the operation's TryComplete callback.
	retry                       // retry is set if Check was called during TryComplete, which must therefore run again.
	expiring                    // expiring is set if the operation's deadline passed during TryComplete.
	listed                      // listed is set once Watch has added the operation to the watch lists of all its keys.
	done
)

// try calls TryComplete unless the operation is done, and reports whether this call completed it. If another goroutine
// is already in TryComplete, try makes that goroutine call it again, because the running call may have missed the
// caller's change.
func (op *Operation) try() bool {
	for {
		state := op.state.Load()
		switch {
		case state&done != 0:
			return false
		case state&running != 0:
			if op.state.CompareAndSwap(state, state|retry) {
				return false
			}
		case op.state.CompareAndSwap(state, state|running):
			return op.run()
		}
	}
}

// run calls TryComplete and reports whether the operation completed. It calls TryComplete again if Check was called for
// the operation during the previous call. The caller must have set the running bit in op.state.
func (op *Operation) run() bool {
	for {
		if op.TryComplete() {
			op.finish()
			return true
		}
		switch op.stopRunning() {
		case expiring:
			op.finishExpired()
			op.finish()
			return false
		case 0:
			return false
		}
	}
}

// stopRunning decides what happens after TryComplete has returned false. It returns the flag retry if TryComplete must
// run again, or the flag expiring if the deadline has passed. Otherwise it clears the running flag and returns 0.
func (op *Operation) stopRunning() uint32 {
	for {
		state := op.state.Load()
		switch {
		case state&retry != 0:
			if op.state.CompareAndSwap(state, state&^retry) {
				return retry
			}
		case state&expiring != 0:
			return expiring
		case op.state.CompareAndSwap(state, state&^running):
			return 0
		}
	}
}

// expire expires the operation unless it is done. If another goroutine is in TryComplete, that goroutine expires the
// operation afterwards.
func (op *Operation) expire() {
	for {
		state := op.state.Load()
		switch {
		case state&done != 0:
			return
		case state&running != 0:
			if op.state.CompareAndSwap(state, state|expiring) {
				return
			}
		case op.state.CompareAndSwap(state, state|running):
			op.finishExpired()
			op.finish()
			return
		}
	}
}

func (op *Operation) finishExpired() {
	if op.OnExpire != nil {
		op.OnExpire()
	}
}

// finish marks the operation as done and removes it from its watch lists. If Watch is still adding it to those lists,
// Watch removes it instead. The caller must have set the running bit in op.state and must hold a reference to the
// operation.
func (op *Operation) finish() {
	if op.state.Or(done)&listed != 0 {
		op.leave()
	}
}

// setListed records that the operation is on the watch lists of all its keys. If the operation is already done,
// setListed removes it from those lists and returns true.
func (op *Operation) setListed() bool {
	if op.state.Or(listed)&done == 0 {
		return false
	}
	op.leave()
	return true
}

// leave removes the operation from the watch lists and the timers. It is called once the operation has ended and Watch
// has finished adding it.
func (op *Operation) leave() {
	for i := range op.nodes {
		op.nodes[i].list.remove(&op.nodes[i])
	}
	clear(op.nodes) // The lists belong to large objects, which a reused operation must not keep alive.
	op.removeTimer()
	op.size.Add(-1)
	op.unpin()
}

// begin resets the operation's state at the start of Watch. It sets the reference count to 1, which is the reference
// that Watch holds.
func (op *Operation) begin() {
	op.state.Store(0)
	op.pins.Store(1)
}

func (op *Operation) unpin() {
	if op.pins.Add(-1) == 0 && op.Freed != nil {
		op.Freed()
	}
}
