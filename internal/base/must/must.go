// Package must ends a test when a step fails or when a condition does not become true.
//
// The functions that take a [TB] call its Fatal method, so only the test's goroutine may call them. In a synctest
// bubble, they wait in virtual time.
package must

import (
	"errors"
	"time"
)

// Timeout limits a wait for something that always happens unless the code is broken. It exists only to end a broken
// test, so it is long enough for an overloaded machine.
const Timeout = 3 * time.Minute

// TB is the part of testing.TB that this package needs. Property tests and benchmark programs have their own types.
type TB interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// OK ends the test if err is not nil.
func OK(t TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Get wraps a call that returns a value and an error. The function that it returns ends the test if the error is not
// nil, and returns the value otherwise:
//
//	file := must.Get(os.Open(name))(t)
//
// The test needs a call of its own, because Go allows no other argument beside a call with two results.
func Get[T any](value T, err error) func(TB) T {
	return func(t TB) T {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
		return value
	}
}

// Condition is a function that returns true or nil when the awaited state has been reached.
type Condition interface{ func() bool | func() error }

// Eventually polls the condition until it holds. After [Timeout], it ends the test with a message that contains the
// description and the condition's last error.
func Eventually[C Condition](t TB, description string, condition C) {
	t.Helper()
	Within(t, Timeout, description, condition)
}

// Within is like [Eventually] with another time limit. A short limit asserts promptness, which is reliable only in
// virtual time.
func Within[C Condition](t TB, limit time.Duration, description string, condition C) {
	t.Helper()
	began := time.Now()
	for err := evaluate(condition); err != nil; err = evaluate(condition) {
		waited := time.Since(began)
		if waited > limit {
			t.Fatalf("wait for %q: timed out after %v: %v", description, limit, err)
		}
		// The interval grows with the wait, so that short waits end promptly and long ones use little CPU time.
		time.Sleep(min(time.Millisecond+waited/10, 50*time.Millisecond))
	}
}

func evaluate(condition any) error {
	if try, ok := condition.(func() error); ok {
		return try()
	}
	if !condition.(func() bool)() {
		return errors.New("the condition is false")
	}
	return nil
}
