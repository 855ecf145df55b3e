package mongodb

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/values"
)

func structSchema(name string, fields ...connect.Field) *connect.Schema {
	return &connect.Schema{Type: connect.TypeStruct, Name: name, Fields: fields}
}

func field(name string, schema *connect.Schema) connect.Field {
	return connect.Field{Name: name, Schema: schema}
}

func defaultKeySchema() *connect.Schema {
	return structSchema("keySchema", field(idField, &connect.Schema{Type: connect.TypeString}))
}

// defaultValueSchema describes a change event. Its documents are JSON text.
func defaultValueSchema() *connect.Schema {
	text, long := &connect.Schema{Type: connect.TypeString}, &connect.Schema{Type: connect.TypeInt64, Optional: true}
	optionalText := text.AsOptional()
	nested := func(name string, fields ...connect.Field) connect.Field {
		return field(name, structSchema(name, fields...).AsOptional())
	}
	array := func(elem *connect.Schema) *connect.Schema {
		return &connect.Schema{Type: connect.TypeArray, Optional: true, Elem: elem}
	}
	truncated := structSchema(
		"truncatedArray",
		field("field", text),
		field("newSize", &connect.Schema{Type: connect.TypeInt32}),
	)
	return structSchema("ChangeStream",
		field(idField, text), field("operationType", optionalText),
		field("fullDocumentBeforeChange", optionalText), field("fullDocument", optionalText),
		nested("ns", field("db", text), field("coll", optionalText)),
		nested("to", field("db", text), field("coll", optionalText)),
		field("documentKey", optionalText),
		nested("updateDescription", field("updatedFields", optionalText), field("removedFields", array(text)),
			field("truncatedArrays", array(truncated)), field("disambiguatedPaths", optionalText)),
		field("clusterTime", optionalText), field("wallTime", long), field("txnNumber", long),
		nested("lsid", field("id", text), field("uid", text)))
}

// parseAvroSchema converts an Avro schema as the Java connector does. Unlike Confluent's conversion in package
// avrodata, it ignores logical types and the defaults of unions, and allows dots in the names of fields.
func parseAvroSchema(text string) (*connect.Schema, error) {
	var root any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&root); err != nil {
		return nil, fmt.Errorf("the schema is not JSON: %w", err)
	}
	schema, err := avroRecords{}.convert(root, "")
	if err == nil && (schema.Type != connect.TypeStruct || schema.Optional) {
		return nil, errors.New("the schema must be an Avro record")
	}
	return schema, err
}

// avroRecords holds the completely defined records by their full names. A record therefore cannot refer to itself.
type avroRecords map[string]*connect.Schema

func (r avroRecords) convert(node any, namespace string) (*connect.Schema, error) {
	switch node := node.(type) {
	case string:
		return r.lookUp(node, namespace)
	case []any:
		null := slices.IndexFunc(node, func(branch any) bool { return branch == "null" })
		if len(node) != 2 || null < 0 {
			return nil, errors.New("a union must consist of null and one other type")
		}
		schema, err := r.convert(node[1-null], namespace)
		if err != nil {
			return nil, err
		}
		return schema.AsOptional(), nil
	case map[string]any:
		switch node["type"] {
		case "record":
			return r.convertRecord(node, namespace)
		case "array":
			elem, err := r.convert(node["items"], namespace)
			return &connect.Schema{Type: connect.TypeArray, Elem: elem}, err
		case "map":
			elem, err := r.convert(node["values"], namespace)
			return &connect.Schema{
				Type: connect.TypeMap,
				Key:  &connect.Schema{Type: connect.TypeString},
				Elem: elem,
			}, err
		}
		return r.convert(node["type"], namespace)
	}
	return nil, errors.New("a type is missing")
}

func (r avroRecords) lookUp(name, namespace string) (*connect.Schema, error) {
	primitive, ok := map[string]connect.Type{
		"string": connect.TypeString, "bytes": connect.TypeBytes, "int": connect.TypeInt32, "long": connect.TypeInt64,
		"float": connect.TypeFloat32, "double": connect.TypeFloat64, "boolean": connect.TypeBoolean,
	}[name]
	if ok {
		return &connect.Schema{Type: primitive}, nil
	}
	for _, fullName := range []string{namespace + "." + name, name} {
		if r[fullName] != nil {
			return new(*r[fullName]), nil
		}
	}
	return nil, fmt.Errorf("the type %s is unknown, recursive or not supported", name)
}

func (r avroRecords) convertRecord(node map[string]any, namespace string) (*connect.Schema, error) {
	name, _ := node["name"].(string)
	if own, ok := node["namespace"].(string); ok {
		namespace = own
	}
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		namespace, name = name[:dot], name[dot+1:]
	}
	schema := structSchema(joinNonEmpty(".", namespace, name))
	fields, _ := node["fields"].([]any)
	for _, element := range fields {
		definition, _ := element.(map[string]any)
		name, _ := definition["name"].(string)
		fieldSchema, err := r.convert(definition["type"], namespace)
		if err == nil && !fieldSchema.Optional && definition["default"] != nil {
			fieldSchema.Default, err = avroDefault(fieldSchema.Type, definition["default"])
		}
		if err != nil {
			return nil, fmt.Errorf("field %s: %w", name, err)
		}
		schema.Fields = append(schema.Fields, field(name, fieldSchema))
	}
	r[schema.Name] = new(*schema)
	return schema, nil
}

func avroDefault(t connect.Type, value any) (any, error) {
	if number, ok := value.(json.Number); ok && t <= connect.TypeFloat64 {
		if integer, err := number.Int64(); err == nil {
			return values.FromInt64(t, integer), nil
		}
		f, err := number.Float64()
		return values.FromFloat64(t, f), err
	}
	if array, _ := value.([]any); connect.TypeOf(value) != t || len(array) > 0 || t == connect.TypeMap {
		return nil, errors.New(
			"a default must match its type, and must be a number, a string, a boolean or an empty array",
		)
	}
	return value, nil
}
