package expr

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// elements compiles the elements of an ARRAY, or the keys or the values of a MAP.
func (c compiler) elements(list []syntax.Expr) ([]Compiled, *types.Type, error) {
	compiled, err := c.all(list...)
	if err != nil {
		return nil, nil, err
	}
	compiled, t, err := c.unify(compiled, true)
	if err == nil && t.Kind == types.NullKind && !c.Standard {
		err = invalid("the type of the elements is unknown").
			WithHint("add an element that has a type, such as CAST(NULL AS STRING)")
	}
	return c.tolerate(compiled...), t, err
}

func (c compiler) array(e *syntax.Array) (Compiled, error) {
	elements, t, err := c.elements(e.Elems)
	if err != nil {
		return Compiled{}, err
	}
	if c.PostgreSQL && t.Kind == types.ArrayKind {
		return Compiled{}, function.NestedArray()
	}
	return combine(types.Array(t), func(a function.Args) any { return append([]any{}, a...) }, elements...), nil
}

func (c compiler) mapOf(e *syntax.Map) (Compiled, error) {
	var keyNodes, valueNodes []syntax.Expr
	for _, entry := range e.Entries {
		keyNodes, valueNodes = append(keyNodes, entry.Key), append(valueNodes, entry.Value)
	}
	keys, keyType, err := c.elements(keyNodes)
	if err != nil {
		return Compiled{}, err
	}
	values, valueType, err := c.elements(valueNodes)
	if err != nil {
		return Compiled{}, err
	}
	return combine(types.Map(keyType, valueType), func(a function.Args) any {
		entries := make([]types.Entry, len(keys))
		for i := range entries {
			entries[i] = types.Entry{Key: a[i], Value: a[len(keys)+i]}
		}
		return types.NewMap(entries)
	}, slices.Concat(keys, values)...), nil
}

func (c compiler) structOf(e *syntax.Struct) (_ Compiled, err error) {
	fields, values := make([]types.Field, len(e.Fields)), make([]Compiled, len(e.Fields))
	for i, f := range e.Fields {
		if values[i], err = c.compile(f.Value); err != nil {
			return Compiled{}, err
		}
		fields[i] = types.Field{Name: f.Name, Type: values[i].Type}
	}
	t, err := structType(fields)
	if err != nil {
		return Compiled{}, err
	}
	c.tolerate(values...)
	return combine(t, func(a function.Args) any { return append(types.StructValue{}, a...) }, values...), nil
}

func (c compiler) index(e *syntax.Index) (Compiled, error) {
	operands, err := c.all(e.X, e.Index)
	if err != nil {
		return Compiled{}, err
	}
	x, keyType := operands[0], types.Bigint
	if x.Type.Kind == types.MapKind {
		keyType = x.Type.Key
	} else if x.Type.Kind != types.ArrayKind {
		return x, invalid("only an ARRAY or a MAP has elements, but this is %s", x.Type)
	}
	key, err := Coerce(operands[1], keyType)
	if err != nil {
		return key, locate(e.Index, err)
	}
	return derive(x.Type.Elem, func(f *frame) (any, error) {
		collection, err := x.eval(f)
		if collection == nil || err != nil {
			return nil, err
		}
		k, err := f.read(key.eval)
		if k == nil || err != nil {
			return nil, err
		}
		if position, _ := k.(int64); position < 0 && c.PostgreSQL && x.Type.Kind == types.ArrayKind {
			return nil, nil
		}
		return element(collection, k), nil
	}, x, key), nil
}

// element returns an element of a MAP or an ARRAY, or NULL. The first position is 1, and the last one is also -1.
func element(collection, key any) any {
	if m, ok := collection.(types.MapValue); ok {
		v, _ := m.Get(key)
		return v
	}
	array, position := collection.([]any), key.(int64)
	if position < 0 {
		position += int64(len(array)) + 1
	}
	if position < 1 || position > int64(len(array)) {
		return nil
	}
	return array[position-1]
}

// arrayLength compiles ARRAY_LENGTH. Unlike other functions, it is not charged for reading the whole array, so a lambda
// can call it for each element.
func arrayLength(x Compiled) Compiled {
	return overCollection(types.Integer, x, func(_ *frame, array []any) (any, error) { return int32(len(array)), nil })
}

func (c compiler) field(e *syntax.Field) (Compiled, error) {
	x, err := c.compile(e.X)
	if err != nil {
		return x, err
	}
	if x.Type.Kind != types.StructKind {
		return x, invalid("only a STRUCT has fields, but this is %s", x.Type).
			WithHint("use x['key'] for a MAP, and EXTRACTJSONFIELD for JSON in a STRING")
	}
	i, err := findField(x.Type, e.Name)
	if err != nil {
		return x, err
	}
	return derive(x.Type.Fields[i].Type, func(f *frame) (any, error) {
		v, err := x.eval(f)
		if v == nil || err != nil {
			return nil, err
		}
		return v.(types.StructValue)[i], nil
	}, x), nil
}

// findField returns the index of the field with a name, or else of the only one whose name differs in case.
func findField(t *types.Type, name string) (int, error) {
	var similar []int
	for i, f := range t.Fields {
		if f.Name == name {
			return i, nil
		}
		if strings.EqualFold(f.Name, name) {
			similar = append(similar, i)
		}
	}
	if len(similar) == 1 {
		return similar[0], nil
	}
	var names []string
	for _, f := range t.Fields {
		names = append(names, f.Name)
	}
	return 0, invalid("field %s does not exist", name).WithHint("the type is %s", t).Suggest(name, names)
}
