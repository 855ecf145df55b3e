// Package atomicptr is [atomic.Pointer] with functions instead of methods, which is cheaper to compile.
//
// Go compiles all methods of a generic type again in each package that can reach the type, even through an unexported
// field. It compiles a generic function only where it is called. Use this package for the fields of types that many
// packages reach, such as storage.Log, and atomic.Pointer elsewhere. Both result in the same atomic instructions.
package atomicptr

import (
	"sync/atomic"
	"unsafe"
)

// Of is an atomic pointer of type *T. The zero value is nil. It must not be copied after its first use.
type Of[T any] struct {
	_ [0]*T            // This forbids conversions between Of[A] and Of[B].
	_ [0]atomic.Uint32 // This makes go vet report copies.
	p unsafe.Pointer
}

// Load returns the pointer in x.
func Load[T any](x *Of[T]) *T { return (*T)(atomic.LoadPointer(&x.p)) }

// Store sets x to p.
func Store[T any](x *Of[T], p *T) { atomic.StorePointer(&x.p, unsafe.Pointer(p)) }

// Swap sets x to p, and returns the previous pointer.
func Swap[T any](x *Of[T], p *T) *T { return (*T)(atomic.SwapPointer(&x.p, unsafe.Pointer(p))) }

// CompareAndSwap sets x to p if x holds old, and reports whether it did.
func CompareAndSwap[T any](x *Of[T], old, p *T) bool {
	return atomic.CompareAndSwapPointer(&x.p, unsafe.Pointer(old), unsafe.Pointer(p))
}
