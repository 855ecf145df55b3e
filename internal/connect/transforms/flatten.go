package transforms

import (
	"fmt"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/schema/values"
)

func flattenPlugins() []connect.Plugin {
	return keyAndValue(kafkaPackage+"Flatten", "Moves the fields of nested structs and maps to the top level.",
		newFlatten,
		connect.Setting{Name: "delimiter", Default: ".", Doc: "The text between the names of a parent and its field."})
}

type flattener struct {
	delimiter string
	layoutOf  func(*connect.Schema) (*layout, error)
}

func newFlatten(config *connect.Config) (edit, error) {
	f := &flattener{delimiter: config.String("delimiter")}
	f.layoutOf = memo.Func(func(s *connect.Schema) (*layout, error) {
		l := newLayout(s)
		f.addFields(l, "", connect.Data{Schema: s, Value: s.Default}, s.Optional)
		return l, l.err
	})
	return f.apply, nil
}

func (f *flattener) apply(_ *connect.Record, data *connect.Data) error {
	if data.Value == nil {
		return nil
	}
	if data.Schema == nil {
		nested, err := asMap(data.Value)
		if err == nil {
			data.Value = f.addEntries(map[string]any{}, "", nested)
		}
		return err
	}
	nested, err := asStruct(data.Value)
	if err != nil {
		return err
	}
	l, err := f.layoutOf(data.Schema)
	if err != nil {
		return err
	}
	leaves := appendLeaves(make([]any, 0, len(l.columns)), data.Schema, nested)
	*data = connect.Data{Schema: l.schema, Value: connect.NewStruct(l.schema, leaves...)}
	return nil
}

func (f *flattener) addEntries(flat map[string]any, prefix string, nested map[string]any) map[string]any {
	// The order decides which value remains if two names collide.
	for _, entry := range values.Entries(nested) {
		name := prefix + entry.Key.(string)
		if child, ok := entry.Value.(map[string]any); ok {
			f.addEntries(flat, name+f.delimiter, child)
		} else {
			flat[name] = entry.Value
		}
	}
	return flat
}

// addFields adds the fields of the struct parent.Schema to l, and replaces each nested struct with its own fields.
// parent.Value is the struct's default value. A field becomes optional if any struct that contains it is optional.
func (f *flattener) addFields(l *layout, prefix string, parent connect.Data, isOptional bool) {
	for i, child := range parent.Schema.Fields {
		s := basics(child.Schema)
		s.Optional, s.Default = isOptional || child.Schema.Optional, child.Schema.Default
		if defaults, ok := parent.Value.(*connect.Struct); ok && s.Default == nil {
			s.Default = defaults.Values[i]
		}
		switch name := prefix + child.Name; s.Type {
		case connect.TypeStruct:
			f.addFields(l, name+f.delimiter, connect.Data{Schema: child.Schema, Value: s.Default}, s.Optional)
		case connect.TypeMap:
			l.err = fmt.Errorf("the field %s is a map with a schema, which cannot be flattened. Remove it with "+
				"ReplaceField first", name)
		default:
			l.add(name, s, -1)
		}
	}
}

// appendLeaves appends one value for each leaf of the schema. s may be nil.
func appendLeaves(leaves []any, schema *connect.Schema, s *connect.Struct) []any {
	for i, child := range schema.Fields {
		var value any
		if s != nil {
			value = values.Field(s, i, false).Value
		}
		if nested, _ := value.(*connect.Struct); child.Schema.Type == connect.TypeStruct {
			leaves = appendLeaves(leaves, child.Schema, nested)
		} else {
			leaves = append(leaves, value)
		}
	}
	return leaves
}
