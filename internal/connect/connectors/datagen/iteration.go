package datagen

import (
	"errors"
	"math"
	"math/big"
	"math/rand/v2"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/values"
)

// iteration returns a generator that counts from start in steps, and wraps around when it reaches restart.
func (p *plan) iteration(s *connect.Schema, args jsontree.Node) (generator, error) {
	spec := args.Get("iteration")
	position := new(int64)
	p.positions = append(p.positions, position)
	next := func() int64 {
		*position++
		return *position - 1
	}
	switch {
	case s.Type == connect.TypeBoolean:
		return func(*rand.Rand) any { return next()%2 == 0 == spec.Get("start").IsTrue() }, nil
	case s.Type > connect.TypeString || !spec.Get("start").IsNumber():
		return nil, errors.New("an iteration needs a number as its start, and a type that is a number or a string")
	case s.Type == connect.TypeFloat32, s.Type == connect.TypeFloat64:
		at, err := floatSequence(spec)
		return func(*rand.Rand) any { return values.FromFloat64(s.Type, at(next())) }, err
	case s.Type == connect.TypeString:
		at, err := integerSequence(spec, &connect.Schema{Type: connect.TypeInt32})
		prefix, suffix := args.Get("prefix").Text(), args.Get("suffix").Text()
		return func(*rand.Rand) any { return prefix + values.ToString(connect.Data{Value: at(next())}) + suffix }, err
	}
	at, err := integerSequence(spec, s)
	return func(*rand.Rand) any { return values.FromInt64(s.Type, at(next())) }, err
}

// sequence holds the members of an iteration.
type sequence[T int64 | float64] struct{ start, restart, step, initial T }

// parseSequence applies the defaults. lowest and highest are the limits of the type.
func parseSequence[T int64 | float64](
	spec jsontree.Node, get func(jsontree.Node, T) T, lowest, highest T,
) (q sequence[T], _ error) {
	q.start, q.step = get(spec.Get("start"), 0), 1
	if get(spec.Get("restart"), highest) < q.start {
		q.step = -1
	}
	q.step = get(spec.Get("step"), q.step)
	if q.step < 0 {
		highest = lowest
	}
	q.restart, q.initial = get(spec.Get("restart"), highest), get(spec.Get("initial"), q.start)
	if q.step == 0 || q.restart == q.start || q.step > 0 != (q.restart > q.start) {
		return q, errors.New("the step of an iteration must lead from start toward restart")
	}
	return q, nil
}

// integerSequence returns a function that computes the i-th value.
func integerSequence(spec jsontree.Node, s *connect.Schema) (func(i int64) int64, error) {
	lowest, highest := integerBounds(s)
	q, err := parseSequence(spec, whole, lowest, highest)
	// The distances can exceed 64 bits.
	start := big.NewInt(q.start)
	period, first := big.NewInt(q.restart), big.NewInt(q.initial)
	period.Sub(period, start)
	first.Sub(first, start)
	return func(i int64) int64 {
		n := big.NewInt(i)
		n.Mul(n, big.NewInt(q.step)).Add(n, first).Rem(n, period)
		return n.Add(n, start).Int64()
	}, err
}

func floatSequence(spec jsontree.Node) (func(i int64) float64, error) {
	q, err := parseSequence(spec, number, -math.MaxFloat32, math.MaxFloat32)
	return func(i int64) float64 {
		return q.start + math.Mod(q.initial-q.start+float64(i)*q.step, q.restart-q.start)
	}, err
}
