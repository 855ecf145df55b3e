// Package testtier divides the tests into two tiers.
//
// The quick tier is what "make test" runs. The full tier adds slow tests and runs randomized tests with more seeds.
// Select it with MOLDAU_TESTS=full or "make test-full".
package testtier

import (
	"os"
	"testing"
)

// IsFull reports whether the full test suite is selected with MOLDAU_TESTS=full.
//
// Call it from a test, not from TestMain or from the initializer of a global variable. The go test cache tracks only
// the environment variables that are read while tests run. It could otherwise reuse a result from a run with a
// different setting.
func IsFull() bool { return os.Getenv("MOLDAU_TESTS") == "full" }

// Pick returns the argument full if MOLDAU_TESTS=full is set, and the argument quick otherwise. Use it for values such
// as a number of seeds. Like [IsFull], it must be called from a running test.
func Pick[T any](quick, full T) T {
	if IsFull() {
		return full
	}
	return quick
}

// RequireFull skips the test unless the full test suite is selected with MOLDAU_TESTS=full.
func RequireFull(t testing.TB) {
	t.Helper()
	if !IsFull() {
		t.Skip("slow test: set MOLDAU_TESTS=full to run it")
	}
}
