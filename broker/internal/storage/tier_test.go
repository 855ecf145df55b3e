package storage

import (
	"flag"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/testtier"
)

// faultStride returns the step size for a test that injects a fault or a crash at each file operation in turn. It
// returns 1 in the full test tier and its argument in the quick tier. The argument should be prime, so that the test
// does not always pick the same operation of a repeating sequence.
func faultStride(quick int) int { return testtier.Pick(quick, 1) }

// checkProperty is like rapid.Check, but in the quick test tier it runs only the given number of cases, unless
// -rapid.checks is set. The calling test must not be parallel, because checkProperty changes that flag.
func checkProperty(t *testing.T, quick int, property func(*rapid.T)) {
	t.Helper()
	if checks := flag.Lookup("rapid.checks"); !testtier.IsFull() && checks.Value.String() == checks.DefValue {
		must.OK(t, checks.Value.Set(strconv.Itoa(quick)))
		defer func() { must.OK(t, checks.Value.Set(checks.DefValue)) }()
	}
	proptest.Check(t, property)
}
