package expr

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// Cast converts an expression as CAST does.
func Cast(c Compiled, to *types.Type) (Compiled, error) { return convert(c, to, function.Cast) }

// Coerce converts an expression implicitly, as function.Coerce does.
func Coerce(c Compiled, to *types.Type) (Compiled, error) { return convert(c, to, function.Coerce) }

type conversionFinder func(from, to *types.Type) (function.Conversion, error)

func convert(c Compiled, to *types.Type, find conversionFinder) (Compiled, error) {
	if c.Type.Kind == types.NullKind || c.Type.Equal(to) {
		c.Type = to
		return c, nil
	}
	conversion, err := find(c.Type, to)
	if err != nil {
		return c, err
	}
	eval := func(_ *function.Budget, a function.Args) (any, error) { return conversion(a[0]) }
	return apply(&function.Call{Type: to, Eval: eval}, c), nil
}

func (c compiler) cast(e *syntax.Cast) (Compiled, error) {
	to, err := c.resolveType(e.Type)
	if err != nil {
		return Compiled{}, err
	}
	if array, ok := e.X.(*syntax.Array); ok && len(array.Elems) == 0 && to.Kind == types.ArrayKind {
		return Constant(to, []any{}), nil
	}
	x, err := c.compile(e.X)
	if err == nil && (to.Kind == types.ArrayKind || to.Kind == types.TimestampKind) {
		x, err = c.AdaptLiteral(x, to) // A lookup by key needs a constant, even if the array is long.
	}
	if err == nil {
		err = c.CheckTimeZone(x.Type, to)
	}
	switch {
	case err != nil:
		return x, err
	case x.floor != nil && to.Kind == types.TimestampKind && len(e.Type.Params) == 0:
		x.Type = to
		return x, nil
	case x.floor != nil && to.Kind == types.DateKind:
		x = Constant(x.Type, x.floor)
	}
	if x, err = convert(x, to, c.conversions()); err == nil && c.PostgreSQL {
		x, err = c.narrow(e, x)
	}
	if err != nil {
		return x, err
	}
	return c.tolerate(derive(to, func(f *frame) (any, error) {
		v, err := x.eval(f)
		return v, locate(e, err)
	}, x))[0], nil
}

// castImplicitly is like Cast, but rejects a string literal that is not valid for the type before any row is read.
func castImplicitly(c Compiled, to *types.Type) (Compiled, error) {
	converted, err := Cast(c, to)
	if _, isText := c.value.(string); isText && err == nil && !converted.isConstant {
		_, err = converted.Eval(nil)
	}
	return converted, err
}

// castEach converts each expression of a list in place.
func castEach(list []Compiled, to []*types.Type) (err error) {
	for i := range list {
		if list[i], err = castImplicitly(list[i], to[i]); err != nil {
			return err
		}
	}
	return nil
}

// Unify converts expressions to their common type, as the elements of an ARRAY or an IN list. A constant adapts to the
// expressions before it: '1' becomes a number after a number, and 1 becomes a string after a string.
func Unify(list []Compiled) ([]Compiled, *types.Type, error) { return unify(list, true) }

func unify(list []Compiled, adaptsConstants bool) ([]Compiled, *types.Type, error) {
	common := types.Null
	for _, c := range list {
		t := c.Type
		if adaptsConstants && c.isConstant {
			t = adaptedType(c.value, t, common)
		}
		next, ok := function.CommonType(common, t)
		if !ok {
			return nil, nil, invalid("the types %s and %s do not match", common, c.Type).
				WithHint("convert one of the values with CAST")
		}
		if next != common {
			if err := CheckTypeSize(next); err != nil {
				return nil, nil, err
			}
		}
		common = next
	}
	if err := checkConversions(list, common); err != nil {
		return nil, nil, err
	}
	list = slices.Clone(list)
	return list, common, castEach(list, slices.Repeat([]*types.Type{common}, len(list)))
}

// checkConversions bounds the memory of the conversions of a list, each of which is as large as the target type.
func checkConversions(list []Compiled, to *types.Type) error {
	var size typeSize
	for _, c := range list {
		if to.IsCompound() && !c.Type.Equal(to) && size.exceeds(to, 0) {
			return types.ErrLimit.Errorf("too many compound values need a conversion").
				WithHint("give all values the same type")
		}
	}
	return nil
}

// adaptedType returns the type that a constant of type t takes next to a value of the type other.
func adaptedType(v any, t, other *types.Type) *types.Type {
	switch text, isText := v.(string); {
	case other.Kind == types.StringKind && (t.IsNumeric() || t.Kind == types.BooleanKind):
		return other
	case isText:
		return adaptedTextType(strings.TrimSpace(text), other)
	case t.Kind != other.Kind:
		return t
	}
	switch v := v.(type) {
	case []any:
		return types.Array(adaptedElementType(v, t.Elem, other.Elem))
	case types.MapValue:
		var keys, values []any
		for _, e := range v {
			keys, values = append(keys, e.Key), append(values, e.Value)
		}
		return types.Map(adaptedElementType(keys, t.Key, other.Key), adaptedElementType(values, t.Elem, other.Elem))
	case types.StructValue:
		fields := slices.Clone(t.Fields)
		for i, f := range fields {
			if j := slices.IndexFunc(other.Fields, func(o types.Field) bool { return o.Name == f.Name }); j >= 0 {
				fields[i].Type = adaptedType(v[i], f.Type, other.Fields[j].Type)
			}
		}
		return types.Struct(fields...)
	}
	return t
}

func adaptedElementType(elements []any, t, other *types.Type) *types.Type {
	for _, v := range elements {
		if v == nil {
			continue
		}
		var ok bool
		if other, ok = function.CommonType(other, adaptedType(v, t, other)); !ok {
			return t
		}
	}
	return other
}

func adaptedTextType(text string, other *types.Type) *types.Type {
	if _, ok := function.ParseBoolean(text); ok && other.Kind == types.BooleanKind || other.Kind == types.BytesKind {
		return other
	}
	if other.IsNumeric() {
		if number, err := integerLiteral(text); err == nil {
			return number.Type
		}
		if number, err := decimalLiteral(text); err == nil {
			return number.Type
		}
	}
	return types.String
}

func typesOf(list []Compiled) []*types.Type {
	result := make([]*types.Type, len(list))
	for i, c := range list {
		result[i] = c.Type
	}
	return result
}

// constantsOf returns the value of each constant, and nil for the other expressions.
func constantsOf(list []Compiled) []any {
	values := make([]any, len(list))
	for i, c := range list {
		values[i] = c.value
	}
	return values
}
