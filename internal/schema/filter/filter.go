// Package filter evaluates conditions that clients write, with a bounded amount of work.
//
// The language is a subset of Expr (https://expr-lang.org). It has no declarations, ranges, objects or functions that
// build large values. Only the lexer of Expr's library is used. Its parser and its virtual machine reach code that
// looks up methods by reflection, which keeps the linker from removing unused methods anywhere in the binary (ADR 3).
//
// A value is nil, a bool, an int, a float64, a string, an []any or a map[string]any. An element of a string is a byte.
package filter

import (
	"context"
	"errors"
	"fmt"
)

const (
	// maxFilterSize limits the text of a filter in bytes.
	maxFilterSize = 2000
	// budget limits the work of one evaluation. One unit is about a nanosecond. Each operand and each element of an
	// operand costs stepCost units, and each byte of a string costs one unit.
	budget, stepCost = 50_000_000, 100
	// maxGrowth limits the bytes that concatenations add to strings in one evaluation.
	maxGrowth = 1_000_000
)

// ErrBudget indicates that a filter needs too much work for one record.
var ErrBudget = errors.New(
	"the filter exceeds its budget for one record: use fewer nested loops, or a simpler regular expression")

// errMismatch ends an evaluation in which a field is missing or a value has an unexpected type.
var errMismatch = errors.New("the operation is not defined for its operands")

// Filter is a compiled condition. It is not safe for concurrent use.
type Filter struct {
	root expression
	uses map[string]bool
	evaluation
}

// Compile parses a condition that may refer to the given variables. The error is meant for the author of the filter.
func Compile(text string, variables ...string) (*Filter, error) {
	if len(text) > maxFilterSize {
		return nil, fmt.Errorf("the filter is longer than the limit of %d bytes", maxFilterSize)
	}
	p := parser{variables: variables, uses: map[string]bool{}}
	root, err := p.parse(text)
	if err != nil {
		return nil, err
	}
	return &Filter{root: root, uses: p.uses}, nil
}

// Uses reports whether the condition refers to a variable.
func (f *Filter) Uses(variable string) bool { return f.uses[variable] }

// Matches reports whether the condition is true. It is false if a field is missing or has an unexpected type. The
// budget grows with size, the number of bytes that the variables were decoded from, so that a filter can always scan
// them once. Matches returns ErrBudget if the evaluation needs too much work, and ctx.Err() if ctx ends first.
func (f *Filter) Matches(ctx context.Context, variables map[string]any, size int) (bool, error) {
	f.evaluation = evaluation{variables: variables, remaining: budget + 4*size, done: ctx.Done()}
	result := f.root.eval(&f.evaluation)
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if errors.Is(f.err, ErrBudget) {
		return false, ErrBudget
	}
	return f.err == nil && result == true, nil
}

// evaluation is the state of one call of Matches.
//
// An operation that fails records the reason in err and returns a zero value. From then on, every operand is nil and
// every loop stops, so the evaluation ends after at most one step for each node.
type evaluation struct {
	variables map[string]any
	// remaining is the unused part of the budget, and growth is the used part of maxGrowth.
	remaining, growth int
	done              <-chan struct{}
	// collection and index identify the element that the innermost predicate is called for.
	collection any
	index      int
	err        error
}

func (e *evaluation) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

// operand evaluates x and deducts the size of its value from the budget. Each byte of a string costs byteCost units.
// Every operation takes time in proportion to the size of its operands, so this bounds the time of the evaluation.
func (e *evaluation) operand(x expression, byteCost int) any {
	if e.err != nil {
		return nil
	}
	value := x.eval(e)
	select {
	case <-e.done:
		e.fail(context.Canceled)
	default:
		e.charge(value, byteCost)
	}
	if e.err != nil {
		return nil
	}
	return value
}

func (e *evaluation) charge(value any, byteCost int) {
	e.remaining -= stepCost
	if e.err != nil {
		return
	}
	switch value := value.(type) {
	case string:
		e.remaining -= (len(value) + 1) * byteCost // A regular expression does its work even on an empty string.
	case []any:
		for _, element := range value {
			e.charge(element, byteCost)
		}
	case map[string]any:
		for name, field := range value {
			e.remaining -= len(name)
			e.charge(field, byteCost)
		}
	}
	if e.remaining < 0 {
		e.fail(ErrBudget)
	}
}

// as returns value as a T. The evaluation fails if value has another type.
func as[T any](e *evaluation, value any) T {
	t, ok := value.(T)
	if !ok {
		e.fail(errMismatch)
	}
	return t
}
