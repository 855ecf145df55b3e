package expr

import (
	"slices"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// workPerNode is the work that one call of a lambda is charged for each node of its body.
const workPerNode = 8

// lambda is a compiled lambda. Lambdas are the only loops over expressions, so only they charge for cheap operators.
type lambda struct {
	body Compiled
	work int
}

func (c compiler) lambda(e syntax.Expr, parameters ...*types.Type) (l lambda, err error) {
	node, ok := e.(*syntax.Lambda)
	if !ok || len(node.Params) != len(parameters) {
		examples := []string{"x", "(x, y)", "(state, key, value)"}
		return l, syntax.Errorf(e, "expected a lambda such as %s => ...", examples[len(parameters)-1])
	}
	for i, name := range node.Params {
		if slices.Contains(node.Params[:i], name) {
			return l, syntax.Errorf(e, "the lambda has two parameters named %s", name)
		}
		c.variables = append(slices.Clip(c.variables), types.Field{Name: name, Type: parameters[i]})
	}
	syntax.Walk(node, func(syntax.Expr) bool {
		l.work += workPerNode
		return true
	})
	l.body, err = c.compile(node.Body)
	return l, err
}

func (l *lambda) call(f *frame, args ...any) (any, error) {
	if err := f.Spend(l.work); err != nil {
		return nil, err
	}
	base := len(f.variables)
	f.variables = append(f.variables, args...)
	v, err := l.body.eval(f)
	clear(f.variables[base:])
	f.variables = f.variables[:base]
	return v, err
}

// variable compiles a reference to a parameter of a lambda. It counts from the innermost variable, because
// Scope.Resolve can compile a part of a body without knowing about the lambdas around it.
func (c compiler) variable(e *syntax.ColumnRef) (_ Compiled, ok bool) {
	for i, v := range slices.Backward(c.variables) {
		if v.Name == e.Name && e.Table == "" {
			distance := len(c.variables) - i
			eval := func(f *frame) (any, error) { return f.variables[len(f.variables)-distance], nil }
			return Compiled{Type: v.Type, eval: eval}, true
		}
	}
	return Compiled{}, false
}

func (c compiler) usesVariable(e syntax.Expr) (found bool) {
	if len(c.variables) > 0 {
		syntax.Walk(e, func(e syntax.Expr) bool {
			if ref, ok := e.(*syntax.ColumnRef); ok && !found {
				_, found = c.variable(ref)
			}
			return !found
		})
	}
	return found
}

// lambdaCall compiles TRANSFORM, FILTER and REDUCE.
//
// Differs from ksqlDB: arithmetic on a NULL element in a lambda returns NULL for that element only. In ksqlDB it is an
// error, which makes the whole result NULL.
func (c compiler) lambdaCall(e *syntax.Call, f *function.Function) (Compiled, error) {
	if len(e.Args) == 0 {
		return Compiled{}, f.Mismatch(nil)
	}
	x, err := c.compile(e.Args[0])
	if err != nil {
		return x, err
	}
	isMap, variant, parameters := x.Type.Kind == types.MapKind, f.Variants[0], []*types.Type{x.Type.Elem}
	if isMap {
		variant, parameters = f.Variants[1], []*types.Type{x.Type.Key, x.Type.Elem}
	}
	switch {
	case x.Type.Elem == nil || len(e.Args) != len(variant.Parameters):
		return x, invalid("function %s does not accept these arguments", f.Name).
			WithHint("use %s", f.Signature(variant))
	case f.Name == "REDUCE":
		return c.reduce(e, x, parameters)
	}
	first, err := c.lambda(e.Args[1], parameters...)
	switch {
	case err != nil:
		return x, err
	case f.Name == "FILTER":
		first.body, err = Coerce(first.body, types.Boolean)
		return filter(x, first), locate(e.Args[1], err)
	case isMap:
		second, err := c.lambda(e.Args[2], parameters...)
		return transformMap(x, first, second), err
	}
	return transformArray(x, first), nil
}

// overCollection returns an expression that is NULL if the collection x is NULL.
func overCollection[C any](t *types.Type, x Compiled, eval func(*frame, C) (any, error)) Compiled {
	return Compiled{Type: t, eval: func(f *frame) (any, error) {
		v, err := x.eval(f)
		if v == nil || err != nil {
			return nil, err
		}
		return eval(f, v.(C))
	}}
}

func transformArray(x Compiled, l lambda) Compiled {
	return overCollection(types.Array(l.body.Type), x, func(f *frame, array []any) (_ any, err error) {
		// Nested calls would otherwise all allocate their results before the first element is charged.
		if err := f.Allocate(len(array) * types.Size(nil)); err != nil {
			return nil, err
		}
		result := make([]any, len(array))
		for i, v := range array {
			if result[i], err = f.keep(l.call(f, v)); err != nil {
				return nil, err
			}
		}
		return result, nil
	})
}

func transformMap(x Compiled, key, value lambda) Compiled {
	return overCollection(types.Map(key.body.Type, value.body.Type), x, func(f *frame, m types.MapValue) (any, error) {
		entries := []types.Entry{}
		for _, e := range m {
			k, err := f.keep(key.call(f, e.Key, e.Value))
			if err != nil {
				return nil, err
			}
			v, err := f.keep(value.call(f, e.Key, e.Value))
			if err != nil {
				return nil, err
			}
			entries = append(entries, types.Entry{Key: k, Value: v})
		}
		if result := types.NewMap(entries); len(result) == len(m) {
			return result, nil
		}
		return nil, types.ErrData.Errorf("TRANSFORM: the lambda returns the same key for two entries")
	})
}

func filter(x Compiled, l lambda) Compiled {
	if x.Type.Kind == types.MapKind {
		return filterOf[types.MapValue](x, func(f *frame, e types.Entry) (any, error) {
			return l.call(f, e.Key, e.Value)
		})
	}
	return filterOf[[]any](x, func(f *frame, v any) (any, error) { return l.call(f, v) })
}

func filterOf[C ~[]E, E any](x Compiled, test func(*frame, E) (any, error)) Compiled {
	return overCollection(x.Type, x, func(f *frame, collection C) (any, error) {
		result := C{}
		for _, e := range collection {
			if matches, err := test(f, e); err != nil {
				return nil, err
			} else if matches == true {
				result = append(result, e)
			}
		}
		return f.keep(result, nil)
	})
}

func (c compiler) reduce(e *syntax.Call, x Compiled, parameters []*types.Type) (Compiled, error) {
	initial, err := c.compile(e.Args[1])
	if err != nil {
		return initial, err
	}
	next, err := c.lambda(e.Args[2], append([]*types.Type{initial.Type}, parameters...)...)
	if err != nil {
		return initial, err
	}
	returned := next.body.Type
	if next.body, err = Coerce(next.body, initial.Type); err != nil {
		return initial, syntax.Errorf(e.Args[1], "the state is %s, but the lambda returns %s", initial.Type, returned).
			WithHint("cast the state to %s", returned)
	}
	return overCollection(initial.Type, initial, func(f *frame, state any) (any, error) {
		collection, err := x.eval(f)
		switch collection := collection.(type) {
		case []any:
			for i := 0; i < len(collection) && err == nil; i++ {
				state, err = next.call(f, state, collection[i])
			}
		case types.MapValue:
			if err == nil {
				err = f.Allocate(types.Size(collection))
			}
			entries := function.InJavaOrder(collection)
			for i := 0; i < len(entries) && err == nil; i++ {
				state, err = next.call(f, state, entries[i].Key, entries[i].Value)
			}
		}
		return state, err
	}), nil
}
