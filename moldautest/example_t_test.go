package moldautest_test

import (
	"context"
	"fmt"
	"io"
	"testing"
)

// t stands in for a test's *testing.T in the examples.
var t = newExampleT()

// exampleT implements the methods of testing.TB that a broker needs, because example functions have no *testing.T.
type exampleT struct {
	testing.TB
	ctx      context.Context
	cancel   context.CancelFunc
	cleanups []func()
}

func newExampleT() *exampleT {
	ctx, cancel := context.WithCancel(context.Background())
	return &exampleT{ctx: ctx, cancel: cancel}
}

func (*exampleT) Helper()                    {}
func (e *exampleT) Context() context.Context { return e.ctx }
func (*exampleT) Output() io.Writer          { return io.Discard }
func (e *exampleT) Cleanup(f func())         { e.cleanups = append(e.cleanups, f) }

// Errorf prints the failure, which makes the example's output differ from the expected output.
func (*exampleT) Errorf(format string, args ...any) { fmt.Printf(format+"\n", args...) }
func (*exampleT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (*exampleT) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }

func (e *exampleT) end() {
	e.cancel()
	for i := len(e.cleanups) - 1; i >= 0; i-- {
		e.cleanups[i]()
	}
}
