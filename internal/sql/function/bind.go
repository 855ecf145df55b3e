package function

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

// Call is a scalar or table function that is bound to the types of its arguments.
type Call struct {
	// Parameters has the type to which the caller must cast each argument. A UNIT is a BIGINT with its milliseconds.
	Parameters []*types.Type
	// Type is the type of the result. A table function returns an ARRAY with one element for each row.
	Type *types.Type
	Eval Eval
	// AcceptsNull is false if a NULL argument makes the result NULL. The caller must then not call Eval.
	AcceptsNull bool
	// IsVolatile is true if equal arguments can give different results.
	IsVolatile bool

	// args has the types of the arguments before their conversion.
	args      []*types.Type
	constants Args
	now       func() time.Time
	checks    []argumentCheck
}

// Eval computes a function. The caller charges the budget for the arguments and for the result. An implementation uses
// the budget only if its work or its result can be much larger than its arguments. It does not keep the slice args.
type Eval func(b *Budget, args Args) (any, error)

// Args holds the arguments of a call.
type Args []any

// Bind binds a scalar or table function. constants has the value of each constant argument, and nil for the others.
// Functions that read the clock are rejected if now is nil.
func (f *Function) Bind(args []*types.Type, constants Args, now func() time.Time) (*Call, error) {
	v, parameters, result := f.choose(args)
	if v.prepare == nil {
		return nil, f.Mismatch(args)
	}
	if f.Kind == Table {
		result = types.Array(result)
	}
	c := &Call{
		Parameters: parameters, Type: result, AcceptsNull: v.acceptsNull,
		args: args, constants: constants, now: now, checks: v.checks,
	}
	return c, v.prepare(c)
}

// Mismatch returns the error for arguments that no variant accepts.
func (f *Function) Mismatch(args []*types.Type) error {
	var names, signatures []string
	for _, t := range args {
		names = append(names, t.String())
	}
	for _, v := range f.Variants {
		signatures = append(signatures, f.Signature(v))
	}
	return types.ErrInvalid.Errorf("function %s does not accept the arguments (%s)", f.Name, strings.Join(names, ", ")).
		WithHint("use %s", strings.Join(signatures, " or "))
}

// choose returns the first variant that accepts the arguments, or the zero Variant.
func (f *Function) choose(args []*types.Type) (_ Variant, parameters []*types.Type, result *types.Type) {
	for _, v := range f.Variants {
		patterns, variables := v.patterns(len(args)), typeVariables{}
		if !slices.EqualFunc(patterns, args, variables.match) {
			continue
		}
		for i, pattern := range patterns {
			parameters = append(parameters, cmp.Or(variables.expand(pattern), args[i]))
		}
		return v, parameters, variables.expand(v.Returns)
	}
	return Variant{}, nil, nil
}

// patterns returns the declared type of each of n arguments. If the variant does not take n arguments, the result has
// another length.
func (v Variant) patterns(n int) (patterns []string) {
	for _, p := range v.Parameters {
		switch {
		case p.IsVariadic:
			for range n - len(v.Parameters) + 1 {
				patterns = append(patterns, p.Type)
			}
		case !p.IsOptional || len(patterns) < n:
			patterns = append(patterns, p.Type)
		}
	}
	return patterns
}

// typeVariables holds the types that the letters of a signature stand for. DECIMAL is also a variable, because a
// signature leaves its precision and scale open.
type typeVariables map[string]*types.Type

// match reports whether a value of type t is accepted for a pattern, and widens the variables to include t.
func (vars typeVariables) match(pattern string, t *types.Type) bool {
	name, first, second := splitPattern(pattern)
	switch {
	case name == "DECIMAL":
		vars[name] = t
		return t.Kind == types.DecimalKind
	case t.Kind == types.NullKind, name == "ANY":
		return true
	case name == "ARRAY":
		return t.Kind == types.ArrayKind && vars.match(first, t.Elem)
	case name == "MAP":
		return t.Kind == types.MapKind && vars.match(first, t.Key) && vars.match(second, t.Elem)
	case len(name) == 1:
		common, ok := CommonType(vars.expand(name), t)
		vars[name] = common
		return ok
	}
	to := vars.expand(name)
	return t.Kind == to.Kind || isWidening(t, to)
}

// expand returns the type of a pattern, or nil for ANY.
func (vars typeVariables) expand(pattern string) *types.Type {
	switch name, first, second := splitPattern(pattern); {
	case name == "ANY":
		return nil
	case name == "NUMERIC":
		return types.Numeric
	case name == "UNIT":
		return types.Bigint
	case name == "ARRAY":
		return types.Array(vars.expand(first))
	case name == "MAP":
		return types.Map(vars.expand(first), vars.expand(second))
	case name == "DECIMAL", len(name) == 1:
		return cmp.Or(vars[name], types.Null)
	default:
		return &types.Type{Kind: types.Kind(name)}
	}
}

func splitPattern(pattern string) (name, first, second string) {
	name, inner, _ := strings.Cut(strings.TrimSuffix(pattern, ">"), "<")
	if name != "MAP" {
		return name, inner, ""
	}
	first, second, _ = strings.Cut(inner, ", ")
	return name, first, second
}

func (a Args) int(i int) int                 { return int(a[i].(int32)) }
func (a Args) float(i int) float64           { return a[i].(float64) }
func (a Args) decimal(i int) decimal.Decimal { return a[i].(decimal.Decimal) }
func (a Args) array(i int) []any             { return optional[[]any](a, i, nil) }
func (a Args) entries(i int) types.MapValue  { return optional[types.MapValue](a, i, nil) }

// text returns a STRING or BYTES argument. NULL is the empty string.
func (a Args) text(i int) string {
	if b, ok := a[i].([]byte); ok {
		return string(b)
	}
	return optional(a, i, "")
}

// optional returns an argument, or fallback if it is missing or NULL.
func optional[T any](a Args, i int, fallback T) T {
	if i < len(a) && a[i] != nil {
		return a[i].(T)
	}
	return fallback
}

func firstArg(a Args) any { return a[0] }
