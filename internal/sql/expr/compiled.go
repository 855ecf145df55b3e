// Package expr checks the types of SQL expressions and compiles them to closures over a row.
//
// The caller decides what a row holds: Scope.Resolve compiles column references, and may take over any other node.
// Everything that is compiled is safe for concurrent use. The mutable state of an evaluation is in a frame, which also
// has the function.Budget of the row. Every operation whose cost depends on the size of a value charges that budget.
//
// In ksqlDB: ExpressionTypeManager and SqlToJavaVisitor.
package expr

import (
	"errors"
	"sync"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/types"
)

// Compiled is an expression that is ready for evaluation.
type Compiled struct {
	Type *types.Type

	eval evalFunc
	// direct is set if the expression needs no frame.
	direct     func(row []any) (any, error)
	isConstant bool
	value      any
	// floor is the last millisecond before the time of an InexactTimestamp, and otherwise nil.
	floor any
}

// evalFunc evaluates an expression. The value is meaningless if there is an error.
type evalFunc func(*frame) (any, error)

// Column returns the expression whose value is row[index].
func Column(t *types.Type, index int) Compiled {
	return Compiled{
		Type:   t,
		eval:   func(f *frame) (any, error) { return f.row[index], nil },
		direct: func(row []any) (any, error) { return row[index], nil },
	}
}

// Constant returns an expression that always has the given value.
func Constant(t *types.Type, value any) Compiled {
	return Compiled{Type: t, eval: func(*frame) (any, error) { return value, nil }, isConstant: true, value: value}
}

// New returns an expression that the caller implements. The caller must bound the cost of eval.
func New(t *types.Type, eval func(row []any) (any, error)) Compiled {
	return Compiled{Type: t, eval: func(f *frame) (any, error) { return eval(f.row) }, direct: eval}
}

// Apply returns a call of a function that the caller implements. call also gets NULL, and must not keep the slice.
func Apply(t *types.Type, args []Compiled, call func(values []any) (any, error)) Compiled {
	eval := func(_ *function.Budget, values function.Args) (any, error) { return call(values) }
	return apply(&function.Call{Type: t, Eval: eval, AcceptsNull: true, IsVolatile: true}, args...)
}

// Constant returns the value of a literal, or of a cheap expression over literals.
func (c Compiled) Constant() (value any, ok bool) { return c.value, c.isConstant }

// Eval returns the value for a row. The error matches types.ErrData or types.ErrLimit, unless it is the caller's own.
func (c Compiled) Eval(row []any) (any, error) {
	if c.direct != nil {
		return c.direct(row)
	}
	f := newFrame(row)
	defer f.release()
	v, err := c.eval(f)
	if err != nil {
		return nil, err
	}
	return v, nil
}

// EvalAll stores the value of list[i] in dst[i]. All expressions share one budget. If onError is nil, EvalAll returns
// the first error. Otherwise a failing expression is NULL and is reported to onError, unless it exceeds a limit.
func EvalAll(dst []any, list []Compiled, row []any, onError func(index int, err error)) error {
	f := newFrame(row)
	defer f.release()
	for i := range list {
		v, err := f.keep(list[i].eval(f))
		if err := report(onError, i, err); err != nil {
			return err
		}
		dst[i] = v
	}
	return nil
}

// report passes an error to onError, or returns it if it must end the evaluation.
func report(onError func(index int, err error), index int, err error) error {
	if err == nil || onError == nil || errors.Is(err, types.ErrLimit) {
		return err
	}
	onError(index, err)
	return nil
}

// AllTrue reports whether a row satisfies all conditions, which share one budget.
func AllTrue(conditions []Compiled, row []any) (bool, error) {
	f := newFrame(row)
	defer f.release()
	for i := range conditions {
		if v, err := conditions[i].eval(f); v != true || err != nil {
			return false, err
		}
	}
	return true, nil
}

// frame is the state of the evaluation for one row.
type frame struct {
	function.Budget
	row []any
	// stack holds the arguments of the calls in progress, and variables those of the lambdas in progress.
	stack, variables []any
	// hasReported is true after a call of Scope.OnError.
	hasReported bool
}

var frames = sync.Pool{New: func() any { return new(frame) }}

func newFrame(row []any) *frame {
	f := frames.Get().(*frame)
	f.row, f.Budget = row, function.Budget{Work: function.MaxRowWork, Memory: function.MaxRowMemory}
	return f
}

func (f *frame) release() {
	f.pop(0)
	f.row, f.variables, f.hasReported = nil, f.variables[:0], false
	frames.Put(f)
}

// read evaluates an expression and charges the work of reading its whole value.
func (f *frame) read(eval evalFunc) (any, error) {
	v, err := eval(f)
	if err != nil {
		return nil, err
	}
	return v, f.Spend(types.Size(v))
}

// keep charges the memory of a result.
func (f *frame) keep(v any, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return v, f.Allocate(types.Size(v))
}

// push reads arguments onto the stack.
func (f *frame) push(args []Compiled) (hasNull bool, _ error) {
	for i := range args {
		v, err := f.read(args[i].eval)
		if err != nil {
			return false, err
		}
		f.stack, hasNull = append(f.stack, v), hasNull || v == nil
	}
	return hasNull, nil
}

// pop shortens the stack to n values.
func (f *frame) pop(n int) {
	clear(f.stack[n:])
	f.stack = f.stack[:n]
}

// apply returns a call whose arguments already have the types of the parameters.
func apply(call *function.Call, args ...Compiled) Compiled {
	// Arithmetic on a DECIMAL takes longer than its size suggests.
	const workPerDigit = 8
	work := workPerDigit * call.Type.Precision
	for _, arg := range args {
		work += workPerDigit * arg.Type.Precision
	}
	eval := func(f *frame) (result any, _ error) {
		base := len(f.stack)
		f.Work -= work
		hasNull, err := f.push(args)
		if err == nil && (call.AcceptsNull || !hasNull) {
			result, err = f.keep(call.Eval(&f.Budget, f.stack[base:]))
		}
		f.pop(base)
		return result, err
	}
	if call.IsVolatile {
		return Compiled{Type: call.Type, eval: eval}
	}
	return derive(call.Type, eval, args...)
}

// combine returns an operation that cannot fail and also gets NULL.
func combine(t *types.Type, eval func(function.Args) any, args ...Compiled) Compiled {
	call := &function.Call{Type: t, AcceptsNull: true}
	call.Eval = func(_ *function.Budget, a function.Args) (any, error) { return eval(a), nil }
	return apply(call, args...)
}

// derive returns an expression that depends only on its operands. If they are constant, it computes the value now. The
// budget for that is proportional to the operands, so that a short statement cannot make a huge plan. An expression
// that fails stays as it is, because it may be in a branch that no row takes.
func derive(t *types.Type, eval evalFunc, operands ...Compiled) Compiled {
	const extraMemory, workPerByte = 512, 16
	unfolded, size := Compiled{Type: t, eval: eval}, extraMemory
	for _, operand := range operands {
		if !operand.isConstant {
			return unfolded
		}
		size += types.Size(operand.value)
	}
	if v, err := eval(&frame{Budget: function.Budget{Work: workPerByte * size, Memory: size}}); err == nil {
		return Constant(t, v)
	}
	return unfolded
}
