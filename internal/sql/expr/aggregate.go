package expr

import (
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
)

// Aggregate is a compiled call of an aggregate function. It is a function.Aggregator that takes rows instead of
// arguments.
type Aggregate struct {
	*function.Aggregator
	args []Compiled
}

// CompileAggregate compiles a call of an aggregate function. The scope is that of the rows before the aggregation.
func CompileAggregate(call *syntax.Call, s *Scope) (*Aggregate, error) {
	f, err := lookup(call, function.Aggregate)
	if err != nil {
		return nil, err
	}
	args, err := compiler{Scope: s}.all(call.Args...)
	if err != nil {
		return nil, err
	}
	constants := make([]any, len(args))
	for i, arg := range args {
		constants[i] = arg.value
	}
	aggregator, err := f.BindAggregate(function.AggregateCall{
		Args: typesOf(args), Constants: constants, IsDistinct: call.Distinct, IsStandard: s.Standard, Settings: s.Settings,
	})
	if err == nil {
		err = castEach(args, aggregator.Parameters)
	}
	if err != nil {
		return nil, locate(call, err)
	}
	return &Aggregate{aggregator, args}, nil
}

// Add returns the state after one more row. The first state is nil. After an error, it returns the old state.
func (a *Aggregate) Add(state any, row []any) (any, error) {
	return a.step(a.Aggregator.Add, state, row)
}

// Subtract reverses Add. It may be called only if CanSubtract is true.
func (a *Aggregate) Subtract(state any, row []any) (any, error) {
	return a.step(a.Aggregator.Subtract, state, row)
}

func (a *Aggregate) step(change func(any, function.Args) (any, error), state any, row []any) (any, error) {
	f := newFrame(row)
	defer f.release()
	if _, err := f.push(a.args); err != nil {
		return state, err
	}
	return change(state, f.stack)
}

// Accumulator is a function.Accumulator that takes rows instead of arguments.
type Accumulator struct {
	*function.Accumulator
	args []Compiled
}

// NewAccumulator returns the accumulator of an empty group.
func (a *Aggregate) NewAccumulator() *Accumulator {
	return &Accumulator{a.Aggregator.NewAccumulator(), a.args}
}

// Add adds a row.
func (a *Accumulator) Add(row []any) error {
	f := newFrame(row)
	defer f.release()
	if _, err := f.push(a.args); err != nil {
		return err
	}
	return a.Accumulator.Add(f.stack)
}
