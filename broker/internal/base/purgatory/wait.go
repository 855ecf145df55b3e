package purgatory

import (
	"context"
	"time"
)

// Wait blocks until try returns true, the deadline passes, or ctx is done. It reports whether try returned true. It
// allocates, so it is meant for infrequent requests whose handlers may block.
//
// try is called immediately, and then by every Check of one of the lists, on the goroutine that calls Check. The rules
// for Operation.TryComplete apply to it. It is never called after Wait has returned.
func (p *Purgatory) Wait(ctx context.Context, deadline time.Time, try func() bool, lists ...*List) bool {
	result := make(chan bool, 1)
	op := &Operation{
		TryComplete: func() bool {
			completed := try()
			if completed {
				result <- true // The send never blocks, because the channel has room for the operation's only result.
			}
			return completed
		},
		OnExpire: func() { result <- false },
		Deadline: deadline,
	}
	p.Watch(op, lists...)
	select {
	case completed := <-result:
		return completed
	case <-ctx.Done():
		op.expire()
		return <-result
	}
}
