// Package invariant asserts Moldau's internal invariants.
//
// A violated invariant is a bug in Moldau. Continuing could corrupt data, so Assert panics and the process exits.
// Invalid input and hardware failures must be handled as errors, not with assertions.
package invariant

import "fmt"

// Assert panics with the formatted message if condition is false.
func Assert(condition bool, format string, args ...any) {
	if !condition {
		panic("invariant violated (a bug in Moldau): " + fmt.Sprintf(format, args...))
	}
}
