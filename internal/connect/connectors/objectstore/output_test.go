package objectstore

import (
	"testing"

	"moldau.dev/moldau/connect"
)

// The rules are those of SchemaProjector in Apache Kafka. A record that cannot be projected begins a new object.
func TestProjectionKeepsTheMeaningOfValues(t *testing.T) {
	of := func(t connect.Type) *connect.Schema { return &connect.Schema{Type: t} }
	ints, longs, text := of(connect.TypeInt32), of(connect.TypeInt64), of(connect.TypeString)
	floats, doubles := of(connect.TypeFloat32), of(connect.TypeFloat64)
	arrayOf := func(elem *connect.Schema) *connect.Schema {
		return &connect.Schema{Type: connect.TypeArray, Elem: elem}
	}
	mapOf := func(key, elem *connect.Schema) *connect.Schema {
		return &connect.Schema{Type: connect.TypeMap, Key: key, Elem: elem}
	}
	entries := func(value any) any { return []connect.MapEntry{{Key: int32(1), Value: value}} }
	empty := of(connect.TypeStruct)
	required := &connect.Schema{Type: connect.TypeStruct, Fields: []connect.Field{{Name: "a", Schema: ints}}}
	for name, test := range map[string]struct {
		from, to *connect.Schema
		// want is nil if the value cannot be projected.
		value, want any
	}{
		"wider integer":       {ints, longs, int32(-1), int64(-1)},
		"integer to double":   {longs, doubles, int64(2), 2.0},
		"wider float":         {floats, doubles, float32(0.5), 0.5},
		"narrower integer":    {longs, ints, int64(1), nil},
		"narrower float":      {doubles, floats, 0.5, nil},
		"float to integer":    {floats, longs, float32(0.5), nil},
		"integer to string":   {ints, text, int32(1), nil},
		"date to timestamp":   {connect.DateSchema(), connect.TimestampSchema(), int32(1), nil},
		"other scale":         {connect.DecimalSchema(1), connect.DecimalSchema(2), []byte{1}, nil},
		"required null":       {ints.AsOptional(), ints, nil, nil},
		"new required field":  {empty, required, connect.NewStruct(empty), nil},
		"wider elements":      {arrayOf(ints), arrayOf(longs), []any{int32(1)}, []any{int64(1)}},
		"one invalid element": {arrayOf(ints.AsOptional()), arrayOf(ints), []any{nil, int32(1)}, nil},
		"wider map values":    {mapOf(ints, ints), mapOf(ints, longs), entries(int32(2)), entries(int64(2))},
		"other map keys":      {mapOf(ints, ints), mapOf(text, ints), entries(int32(2)), nil},
		"wider values of a map with string keys": {
			mapOf(text, ints), mapOf(text, longs), map[string]any{"a": int32(2)}, map[string]any{"a": int64(2)},
		},
	} {
		got, ok := project(test.value, test.from, test.to)
		if ok != (test.want != nil) || ok && !connect.Equal(got, test.want) {
			t.Errorf("%s: got %#v and %t, want %#v", name, got, ok, test.want)
		}
	}
}
