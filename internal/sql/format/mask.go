package format

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/converters/confluent"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/schema/values"
	"moldau.dev/moldau/internal/sql/types"
)

// errHidden tells the Decoder to mask all columns of a key or value, because its masked fields cannot be located. It
// replaces the original error, which could reveal something about the data.
var errHidden = &types.Error{Class: types.ErrDenied, Message: "the data is masked"}

// masked stands for a masked value in Connect's data model.
type masked struct{}

// placeholder returns the value that replaces a masked value of type t.
func placeholder(t *types.Type) any {
	if t.Kind == types.StringKind {
		return serde.MaskPlaceholder
	}
	return nil
}

// maskValue returns a copy of a Connect value without its masked fields.
func maskValue(mask serde.Selection, value any) any {
	switch {
	case mask.IsEmpty():
		return value
	case mask.HidesAll():
		return masked{}
	}
	switch v := value.(type) {
	case *connect.Struct:
		return maskStruct(mask, v)
	case []any:
		elements := make([]any, len(v))
		for i, element := range v {
			elements[i] = maskValue(mask, element)
		}
		return elements
	case map[string]any, []connect.MapEntry:
		return maskMap(mask, v)
	case []byte:
		if mask.HidesScalar(string(v)) {
			return masked{}
		}
	}
	if mask.HidesScalar(value) {
		return masked{}
	}
	return value
}

// maskStruct skips the structs for unions and oneofs, because the paths of a mask have no element for them.
func maskStruct(mask serde.Selection, s *connect.Struct) any {
	if s.Schema.Name == "Any" && s.Schema.FieldIndex("type_url") >= 0 {
		return masked{} // A google.protobuf.Any holds the fields of another message as bytes.
	}
	result := connect.NewStruct(s.Schema)
	for i, f := range s.Schema.Fields {
		inner := mask
		if !confluent.IsUnion(s.Schema) && !confluent.IsOneof(f.Schema) {
			inner = mask.Field(f.Name)
		}
		result.Values[i] = maskValue(inner, values.Field(s, i, false).Value)
	}
	return result
}

// maskMap applies the paths for both forms of a map: an object, and a list of records with the fields key and value.
func maskMap(mask serde.Selection, value any) any {
	entries := []connect.MapEntry{}
	for _, entry := range connect.Entries(value) {
		name := values.ToString(connect.Data{Value: entry.Key})
		entries = append(entries, connect.MapEntry{
			Key: maskValue(mask.Field("key"), entry.Key), Value: maskValue(mask.Field(name, "value"), entry.Value),
		})
	}
	return entries
}
