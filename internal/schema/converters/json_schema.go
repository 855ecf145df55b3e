package converters

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/jsontree"
)

// jsonTypeNames is indexed by connect.Type.
var jsonTypeNames = [...]string{
	"", "int8", "int16", "int32", "int64", "float", "double", "boolean", "string", "bytes", "array", "map", "struct",
}

// AppendSchema appends a schema in the notation of JsonConverter's envelope. A nil schema becomes null.
func (f JSONFormat) AppendSchema(dst []byte, s *connect.Schema) (_ []byte, err error) {
	if s == nil {
		return append(dst, "null"...), nil
	}
	dst = jsontree.AppendString(append(dst, `{"type":`...), jsonTypeNames[s.Type])
	if dst, err = f.appendChildSchemas(dst, s); err != nil {
		return nil, err
	}
	dst = strconv.AppendBool(append(dst, `,"optional":`...), s.Optional)
	if s.Name != "" {
		dst = jsontree.AppendString(append(dst, `,"name":`...), s.Name)
	}
	if s.Version != 0 {
		dst = strconv.AppendInt(append(dst, `,"version":`...), int64(s.Version), 10)
	}
	if s.Doc != "" {
		dst = jsontree.AppendString(append(dst, `,"doc":`...), s.Doc)
	}
	if len(s.Parameters) > 0 {
		dst = append(dst, `,"parameters":{`...)
		for _, p := range s.Parameters {
			dst = jsontree.AppendString(jsontree.AppendName(dst, p.Name), p.Value)
		}
		dst = append(dst, '}')
	}
	if s.Default != nil {
		if dst, err = f.appendValue(append(dst, `,"default":`...), s, s.Default); err != nil {
			return nil, fmt.Errorf("default: %w", err)
		}
	}
	return append(dst, '}'), nil
}

func (f JSONFormat) appendChildSchemas(dst []byte, s *connect.Schema) (_ []byte, err error) {
	switch s.Type {
	case connect.TypeArray:
		return f.AppendSchema(append(dst, `,"items":`...), s.Elem)
	case connect.TypeMap:
		if dst, err = f.AppendSchema(append(dst, `,"keys":`...), s.Key); err != nil {
			return nil, err
		}
		return f.AppendSchema(append(dst, `,"values":`...), s.Elem)
	case connect.TypeStruct:
		dst = append(dst, `,"fields":[`...)
		for _, field := range s.Fields {
			if dst, err = f.AppendSchema(jsontree.AppendComma(dst), field.Schema); err != nil {
				return nil, fmt.Errorf("field %s: %w", field.Name, err)
			}
			// The name of the field is the last member of its schema.
			dst = append(jsontree.AppendString(append(dst[:len(dst)-1], `,"field":`...), field.Name), '}')
		}
		return append(dst, ']'), nil
	}
	return dst, nil
}

// parseSchema is the inverse of AppendSchema.
func (f JSONFormat) parseSchema(node jsontree.Node) (*connect.Schema, error) {
	if node.IsNull() {
		return nil, nil
	}
	return f.parseRequiredSchema(node)
}

func (f JSONFormat) parseRequiredSchema(node jsontree.Node) (_ *connect.Schema, err error) {
	typeName := node.Get("type").Text()
	index := slices.Index(jsonTypeNames[:], typeName)
	if index <= 0 {
		return nil, fmt.Errorf(`"type" is %.40q, but must be one of %v`, typeName, jsonTypeNames[1:])
	}
	version, _ := node.Get("version").Int()
	s := &connect.Schema{
		Type: connect.Type(index), Optional: node.Get("optional").IsTrue(), Name: node.Get("name").Text(),
		Version: int(int32(version)), Doc: node.Get("doc").Text(),
	}
	if err := f.parseChildSchemas(s, node); err != nil {
		return nil, err
	}
	for name, value := range node.Get("parameters").Members() {
		if value.Kind() != jsontree.String {
			return nil, fmt.Errorf("the parameter %s must be a string", name)
		}
		s.Parameters = append(s.Parameters, connect.Parameter{Name: string(name), Value: value.Text()})
	}
	if _, err := strconv.ParseInt(s.Parameter("scale"), 10, 32); err != nil && s.Name == connect.DecimalName {
		return nil, errors.New("a decimal needs the parameter scale")
	}
	if value := node.Get("default"); value != nil {
		if s.Default, err = f.Value(s, value); err != nil {
			return nil, fmt.Errorf("default: %w", err)
		}
	}
	return s, nil
}

func (f JSONFormat) parseChildSchemas(s *connect.Schema, node jsontree.Node) (err error) {
	child := func(name string) (*connect.Schema, error) {
		schema, err := f.parseRequiredSchema(node.Get(name))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return schema, nil
	}
	switch s.Type {
	case connect.TypeArray:
		s.Elem, err = child("items")
	case connect.TypeMap:
		if s.Key, err = child("keys"); err == nil {
			s.Elem, err = child("values")
		}
	case connect.TypeStruct:
		s.Fields, err = f.parseFields(node.Get("fields"))
	}
	return err
}

func (f JSONFormat) parseFields(node jsontree.Node) (fields []connect.Field, _ error) {
	if node.Kind() != jsontree.Array {
		return nil, errors.New(`a struct needs the array "fields"`)
	}
	isUsed := map[string]bool{}
	for item := range node.Elements() {
		name := item.Get("field").Text()
		if name == "" || isUsed[name] {
			return nil, fmt.Errorf(`field %d needs a unique name in "field"`, len(fields))
		}
		schema, err := f.parseRequiredSchema(item)
		if err != nil {
			return nil, fmt.Errorf("field %s: %w", name, err)
		}
		isUsed[name], fields = true, append(fields, connect.Field{Name: name, Schema: schema})
	}
	return fields, nil
}
