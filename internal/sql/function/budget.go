package function

import (
	"sync/atomic"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	// MaxRowMemory limits the total size in bytes of all values that are computed for one row, including intermediate
	// ones.
	//
	// Differs from ksqlDB: a query fails if its expressions create more than 64 MiB of values for one row, or do more
	// than about a second of work for it. ksqlDB has no such limits, so one query can exhaust the server.
	MaxRowMemory = 64 << 20
	// MaxRowWork limits the work for one row. The unit is the processing of one byte, which takes up to about 10 ns.
	MaxRowWork = 128 << 20

	// elementSize is the approximate memory of a small element of an array.
	elementSize = 40
)

// Budget holds the work and the memory that an evaluation may still use. It is not safe for concurrent use.
//
// A value is charged with types.Size, which counts a shared part each time. A value that doubles by sharing therefore
// exhausts the budget as if it were copied, and the later cost of encoding or comparing any value is bounded too.
type Budget struct {
	Work, Memory int
	// unchecked is the allocated memory that checkHeap has not seen. It is negative after a check in advance.
	unchecked int
}

// Spend charges work. The error matches types.ErrLimit.
func (b *Budget) Spend(work int) error {
	b.Work -= work
	if b.Work < 0 {
		return tooMuchWork()
	}
	return nil
}

// Allocate charges memory in bytes. The error matches types.ErrLimit.
func (b *Budget) Allocate(size int) error {
	b.Memory -= size
	b.unchecked += size
	return b.fits(0)
}

// fits returns an error if a result of the given size would exceed the budget. It charges nothing.
func (b *Budget) fits(size int) error {
	if needed := b.unchecked + size; size <= b.Memory {
		if needed < heapCheckStep {
			return nil
		}
		b.unchecked = -size
		return checkHeap(needed)
	}
	return types.ErrLimit.Errorf("the expressions need more than %s for one row", human.Bytes(MaxRowMemory)).
		WithHint("create shorter strings and smaller arrays")
}

func tooMuchWork() error {
	return types.ErrLimit.Errorf("the expressions need too much work for one row").
		WithHint("avoid nested lambdas over large arrays, and nested repetitions in patterns")
}

// patternCache remembers the last pattern that one call has compiled. Most patterns are constant and are compiled once.
// This happens at the first row and not during binding, so that the budget covers it.
type patternCache[T any] struct {
	last atomic.Pointer[compiledPattern[T]]
}

type compiledPattern[T any] struct {
	text  string
	value T
}

func (c *patternCache[T]) get(b *Budget, text string, compile func(string) (T, error)) (value T, err error) {
	const workPerByte = 128
	if last := c.last.Load(); last != nil && last.text == text {
		return last.value, nil
	}
	if err = b.Spend(workPerByte * len(text)); err != nil {
		return value, err
	}
	if value, err = compile(text); err == nil {
		c.last.Store(&compiledPattern[T]{text, value})
	}
	return value, err
}

// invalid returns the error for a value that a function cannot process.
func invalid(format string, args ...any) error { return types.ErrData.Errorf(format, args...) }
