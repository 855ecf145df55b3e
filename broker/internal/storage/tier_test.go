package storage

import (
	"flag"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/testtier"
)

// faultStride returns the step of a test that injects a fault or a crash at each file operation in turn. The full tier
// covers every operation, and the quick tier covers one in quick. A prime number avoids always picking the same
// operation of a repeating sequence.
func faultStride(quick int) int { return testtier.Pick(quick, 1) }

// checkProperty is like rapid.Check, but runs only quick cases in the quick tier unless -rapid.checks is set. The
// calling test must not be parallel, because checkProperty changes that flag.
func checkProperty(t *testing.T, quick int, property func(*rapid.T)) {
	t.Helper()
	if checks := flag.Lookup("rapid.checks"); !testtier.IsFull() && checks.Value.String() == checks.DefValue {
		must(t, checks.Value.Set(strconv.Itoa(quick)))
		defer func() { must(t, checks.Value.Set(checks.DefValue)) }()
	}
	proptest.Check(t, property)
}
