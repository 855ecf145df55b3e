package rowjson

import (
	"encoding/json"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// Schema returns a JSON Schema for the documents that the codec of t writes. TypeOf returns the same type for that
// schema, except for the names of fixed types. The schema does not accept the strings for NaN and infinity.
func Schema(t *row.Type) (*schema.Schema, error) {
	if err := codec.CheckGenerable(t, true); err != nil {
		return nil, err
	}
	tree, err := generate(t)
	if err != nil {
		return nil, err
	}
	tree["$schema"] = "http://json-schema.org/draft-07/schema#"
	text, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	return schema.Parse(schema.Source{Type: schema.JSON, Text: string(text)})
}

type object = map[string]any

func generate(t *row.Type) (object, error) {
	tree, err := generateNonNull(t)
	switch {
	case !t.Nullable:
		return tree, err
	case t.Kind == row.JSON:
		// Use anyOf for a nullable JSON value. Null matches both alternatives, so oneOf would reject it.
		return object{"anyOf": []any{object{"type": "null"}, tree}}, err
	}
	return object{"oneOf": []any{object{"type": "null"}, tree}}, err
}

func generateNonNull(t *row.Type) (object, error) {
	switch t.Kind {
	case row.Struct:
		return generateStruct(t)
	case row.List:
		items, err := generate(t.Elem)
		return object{"type": "array", "items": items}, row.InField("element", err)
	case row.Map:
		values, err := generate(t.Elem)
		tree := object{"type": "object", "additionalProperties": values}
		if t.Key.Kind != row.String {
			tree[keyTypeKey] = t.Key.String()
		}
		return tree, row.InField("value", err)
	case row.Enum:
		return withTitle(t, object{"type": "string", "enum": append([]string{}, t.Symbols...)}), nil
	}
	return generateScalar(t), nil
}

func generateScalar(t *row.Type) object {
	name := codec.ScalarName(t)
	switch t.Kind {
	case row.Boolean, row.String:
		return object{"type": name}
	case row.JSON:
		return object{}
	case row.Int8, row.Int16, row.Int32, row.Int64:
		return object{"type": "integer", codec.ConnectTypeKey: name}
	case row.Float32, row.Float64:
		return object{"type": "number", codec.ConnectTypeKey: name}
	case row.Decimal:
		return object{"type": "number", codec.TypeKey: name}
	case row.Bytes, row.Fixed:
		return object{"type": "string", "contentEncoding": "base64", codec.TypeKey: name}
	case row.UUID, row.Date:
		return object{"type": "string", "format": name}
	case row.TimestampTZ:
		return object{"type": "string", "format": "date-time", codec.TypeKey: name}
	}
	// The row types time and timestamp get no "format", because the JSON Schema formats "time" and "date-time" require
	// a time zone.
	return object{"type": "string", codec.TypeKey: name}
}

func generateStruct(t *row.Type) (object, error) {
	// The properties are written as text, because encoding a map would sort them.
	properties := encoder{limit: schema.MaxSize}
	required := []string{}
	err := properties.members('{', '}', len(t.Fields), func(i int) error {
		f := t.Fields[i]
		if !f.Type.Nullable && !f.HasDefault {
			required = append(required, f.Name)
		}
		property, err := generateProperty(f)
		properties.key(f.Name)
		properties.out = append(properties.out, property...)
		return row.InField(f.Name, err)
	})
	tree := object{"type": "object", "properties": json.RawMessage(properties.out), "additionalProperties": false}
	if len(required) > 0 {
		tree["required"] = required
	}
	return withTitle(t, tree), err
}

func generateProperty(f row.Field) ([]byte, error) {
	property, err := generate(f.Type)
	if err != nil {
		return nil, err
	}
	if f.Doc != "" {
		property["description"] = f.Doc
	}
	if f.HasDefault {
		e := encoder{limit: schema.MaxSize}
		if err := e.encode(f.Type, f.Default); err != nil {
			return nil, err
		}
		property["default"] = json.RawMessage(e.out)
	}
	return json.Marshal(property)
}

func withTitle(t *row.Type, tree object) object {
	if t.Name != "" {
		tree["title"] = t.Name
	}
	return tree
}
