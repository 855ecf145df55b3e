package transforms

import (
	"fmt"
	"maps"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/values"
)

func asStruct(value any) (*connect.Struct, error) {
	s, ok := value.(*connect.Struct)
	if !ok {
		return nil, errNoFields(value)
	}
	return s, nil
}

func asMap(value any) (map[string]any, error) {
	m, ok := value.(map[string]any)
	if !ok {
		return nil, errNoFields(value)
	}
	return m, nil
}

// editMap replaces a map without a schema by a copy, after change has modified that copy.
func editMap(data *connect.Data, change func(map[string]any) error) error {
	original, err := asMap(data.Value)
	if err != nil {
		return err
	}
	changed := make(map[string]any, len(original)+1)
	maps.Copy(changed, original)
	if err = change(changed); err == nil {
		data.Value = changed
	}
	return err
}

// field returns the named field of a struct.
func field(s *connect.Struct, name string) (connect.Data, error) {
	i := s.Schema.FieldIndex(name)
	if i < 0 {
		return connect.Data{}, errNoField(name)
	}
	return values.Field(s, i, false), nil
}

// basics returns a new schema that has the type and the metadata of s, but is not optional, and has no default and no
// fields.
//
// In Apache Kafka: SchemaUtil.copySchemaBasics.
func basics(s *connect.Schema) *connect.Schema {
	copied := *s
	copied.Optional, copied.Default, copied.Fields = false, nil, nil
	return &copied
}

// layout describes how to build a struct from another one.
type layout struct {
	schema *connect.Schema
	// columns has one element for each field of schema.
	columns []column
	// err is set if a field was added twice.
	err error
}

// column describes where the value of a field comes from.
type column struct {
	// source is the index of the field in the input, or -1 if the caller of build sets the value.
	source int
	// convert, if not nil, returns the new value of the field. It is not called for null values.
	convert func(connect.Data) (any, error)
}

// newLayout returns a layout without fields that has the metadata of s.
func newLayout(s *connect.Schema) *layout { return &layout{schema: basics(s)} }

// copyLayout returns a layout that keeps all fields of s.
func copyLayout(s *connect.Schema) *layout {
	l := newLayout(s)
	for i, f := range s.Fields {
		l.schema.Fields, l.columns = append(l.schema.Fields, f), append(l.columns, column{source: i})
	}
	return l
}

func (l *layout) add(name string, schema *connect.Schema, source int) {
	if l.schema.FieldIndex(name) >= 0 {
		l.err = fmt.Errorf("the result would have two fields with the name %q. Rename or exclude one of them", name)
	}
	l.schema.Fields = append(l.schema.Fields, connect.Field{Name: name, Schema: schema})
	l.columns = append(l.columns, column{source: source})
}

// build returns the new struct. If orDefault is true, defaults also replace null in optional fields.
func (l *layout) build(input *connect.Struct, orDefault bool) (_ *connect.Struct, err error) {
	output := &connect.Struct{Schema: l.schema, Values: make([]any, len(l.columns))}
	for i, c := range l.columns {
		if c.source < 0 {
			continue
		}
		data := values.Field(input, c.source, orDefault)
		output.Values[i] = data.Value
		if c.convert == nil || data.Value == nil {
			continue
		}
		if output.Values[i], err = c.convert(data); err != nil {
			return nil, row.InField(l.schema.Fields[i].Name, err)
		}
	}
	return output, nil
}

// reshaper changes structs according to a layout that it derives once for each schema.
type reshaper struct {
	layoutOf  func(*connect.Schema) (*layout, error)
	orDefault bool
}

func newReshaper(orDefault bool, derive func(*connect.Schema) *layout) reshaper {
	return reshaper{orDefault: orDefault, layoutOf: memo.Func(func(s *connect.Schema) (*layout, error) {
		l := derive(s)
		return l, l.err
	})}
}

// apply replaces the struct in data, and returns the new struct so that the caller can set the added fields.
func (r reshaper) apply(data *connect.Data) (*connect.Struct, error) {
	input, err := asStruct(data.Value)
	if err != nil {
		return nil, err
	}
	l, err := r.layoutOf(input.Schema)
	if err != nil {
		return nil, err
	}
	output, err := l.build(input, r.orDefault)
	if err == nil {
		*data = connect.Data{Schema: l.schema, Value: output}
	}
	return output, err
}

// applyToAny is like apply, but changes only the schema if the value is not a struct.
func (r reshaper) applyToAny(data *connect.Data) error {
	if connect.TypeOf(data.Value) == connect.TypeStruct {
		_, err := r.apply(data)
		return err
	}
	l, err := r.layoutOf(data.Schema)
	if err == nil {
		data.Schema = l.schema
	}
	return err
}

// edit applies r to data with a schema, and change to a copy of a map without one.
func (r reshaper) edit(data *connect.Data, change func(map[string]any) error) error {
	if data.Schema == nil {
		return editMap(data, change)
	}
	_, err := r.apply(data)
	return err
}

// convertEntry converts an entry of a map. As in Kafka, a missing entry becomes null.
func convertEntry(m map[string]any, name string, convert func(connect.Data) (any, error)) (err error) {
	value := m[name]
	if value != nil {
		value, err = convert(connect.Data{Value: value})
	}
	m[name] = value
	return row.InField(name, err)
}

// fieldPath names a field, which may be nested (KIP-821).
type fieldPath []string

const syntaxKey = "field.syntax.version"

func syntaxSetting() connect.Setting {
	return connect.Setting{
		Name: syntaxKey, Default: "V1", Values: []string{"V1", "V2"},
		Doc: "With V2, a dot in a field name selects a nested field. A name that contains a dot goes in backticks.",
	}
}

// parsePath parses text from the setting key in the syntax that the configuration selects.
func parsePath(config *connect.Config, key, text string) (path fieldPath, _ error) {
	if config.String(syntaxKey) == "V1" {
		return fieldPath{text}, nil
	}
	for more := true; more; {
		var step string
		if quoted, isQuoted := strings.CutPrefix(text, "`"); !isQuoted {
			step, text, more = strings.Cut(text, ".")
		} else if end := closingBacktick(quoted); end >= 0 {
			step = strings.ReplaceAll(quoted[:end], "\\`.", "`.")
			text, more = strings.CutPrefix(quoted[end+1:], ".")
		} else {
			return nil, connect.Invalidf(key, "a backtick is not closed")
		}
		path = append(path, step)
	}
	return path, nil
}

// closingBacktick returns the index of the first backtick that ends a step and is not escaped, or -1.
func closingBacktick(text string) int {
	for i := range len(text) {
		if text[i] == '`' && (i+1 == len(text) || text[i+1] == '.') && (i == 0 || text[i-1] != '\\') {
			return i
		}
	}
	return -1
}

// get returns the field with its schema. The value is null if a parent of the field is null.
func (p fieldPath) get(data connect.Data, orDefault bool) (connect.Data, error) {
	for i, step := range p {
		if data.Schema == nil {
			m, err := asMap(data.Value)
			if err != nil && data.Value != nil {
				return data, err
			}
			data.Value = m[step]
			continue
		}
		s, err := asStruct(data.Value)
		index := data.Schema.FieldIndex(step)
		switch {
		case err != nil && data.Value != nil:
			return data, err
		case index < 0:
			return data, errNoField(strings.Join(p, "."))
		case s == nil:
			data.Schema = data.Schema.Fields[index].Schema
		default:
			data = values.Field(s, index, orDefault || i < len(p)-1)
		}
	}
	return data, nil
}
