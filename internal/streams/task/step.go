package task

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// processor is an operator's code and state in one task.
type processor interface {
	// process handles a record. The port is the index of the input that sent it. An error concerns only this record:
	// the task applies the error policy, and the record goes no further.
	process(port int, r Record) error
}

// processFunc is a processor that treats all its inputs alike.
type processFunc func(Record) error

func (f processFunc) process(_ int, r Record) error { return f(r) }

// step is a node in one task. Records flow depth first: forward returns when all later steps have handled the record.
type step struct {
	task      *Task
	node      *Node
	processor processor
	// inputs has the same order as the node's inputs. They are opened before this step.
	inputs   []*step
	children []edge
	// lateOutputs holds the Late nodes of the operator. The port is that of the operator's own input.
	lateOutputs []edge
	// selfJoins holds the joins whose two sides both depend on this step's store, in the order of their nodes.
	selfJoins []*selfJoin
}

type edge struct {
	to   *step
	port int
}

// sendingInputs returns the inputs whose records can cause output.
func (s *step) sendingInputs() []*step {
	if s.node.onlyReadsLast {
		return s.inputs[:len(s.inputs)-1]
	}
	return s.inputs
}

// forward passes a record to all later steps, in the order in which they were added to the topology.
func (s *step) forward(r Record) {
	for _, e := range s.children {
		e.to.receive(e.port, r)
	}
}

func (s *step) receive(port int, r Record) {
	if interrupt := s.task.config.Interrupt; interrupt != nil && s.task.err == nil {
		s.task.err = interrupt()
	}
	if s.task.err != nil {
		return
	}
	defer s.recoverPanic()
	if err := s.processor.process(port, r); err != nil {
		s.task.fail(s.node, err)
	}
}

// attempt runs a piece of work that no record has triggered directly, such as one timer or one closed window. It
// applies the error policy to an error or a panic, so that the caller can continue with the next piece. The key is the
// encoded key that the work concerns, and is reported with the failure.
func (s *step) attempt(key []byte, work func() error) {
	if s.task.err != nil {
		return
	}
	outer := s.task.origin
	s.task.origin = origin{key: key}
	defer func() { s.task.origin = outer }()
	s.guard(work)
}

// guard runs work, and applies the error policy to an error or a panic.
func (s *step) guard(work func() error) {
	defer s.recoverPanic()
	if err := work(); err != nil {
		s.task.fail(s.node, err)
	}
}

// recoverPanic treats a panic of the user's function as the failure of the current record. It must be deferred.
func (s *step) recoverPanic() {
	if value := recover(); value != nil {
		s.task.fail(s.node, newPanicError(value))
	}
}

// panicError is a recovered panic with the stack of its goroutine.
type panicError struct {
	value any
	stack []byte
	// location is the file and the line of the code that panicked.
	location string
}

// newPanicError must be called directly by the deferred function that has recovered the value.
func newPanicError(value any) *panicError {
	e := &panicError{value: value, stack: debug.Stack()}
	const skip = 3 // runtime.Callers, this function and the deferred function
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(skip, callers)])
	for more := true; more && e.location == ""; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if !strings.HasPrefix(frame.Function, "runtime.") && !strings.HasPrefix(frame.Function, "internal/runtime/") {
			e.location = fmt.Sprintf("%s:%d", frame.File, frame.Line)
		}
	}
	return e
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v (at %s)", e.value, e.location) }

// Unwrap returns the value of the panic if it is an error.
func (e *panicError) Unwrap() error {
	err, _ := e.value.(error)
	return err
}
