package debezium

import "moldau.dev/moldau/connect"

// StructSchema returns the schema of a struct that is required.
func StructSchema(name string, version int, fields ...connect.Field) *connect.Schema {
	return &connect.Schema{Type: connect.TypeStruct, Name: name, Version: version, Fields: fields}
}

// Required returns a field that cannot be null.
func Required(name string, t connect.Type) connect.Field {
	return connect.Field{Name: name, Schema: &connect.Schema{Type: t}}
}

// Optional returns a field that can be null.
func Optional(name string, t connect.Type) connect.Field {
	return connect.Field{Name: name, Schema: &connect.Schema{Type: t, Optional: true}}
}

// Data returns a struct together with its schema.
func Data(s *connect.Struct) connect.Data { return connect.Data{Schema: s.Schema, Value: s} }

// LogicalSchema returns version 1 of one of Debezium's logical types. name lacks the prefix io.debezium, as in
// data.Json.
func LogicalSchema(t connect.Type, name string, parameters ...connect.Parameter) *connect.Schema {
	return &connect.Schema{Type: t, Name: "io.debezium." + name, Version: 1, Parameters: parameters}
}

// EnumSchema returns the schema of an enumeration. Commas separate the allowed values.
func EnumSchema(allowed string) *connect.Schema {
	return LogicalSchema(connect.TypeString, "data.Enum", connect.Parameter{Name: "allowed", Value: allowed})
}

// GeometrySchema returns the schema of a geometry, whose fields are wkb, srid and extensions. It is always optional.
func GeometrySchema() *connect.Schema {
	text := &connect.Schema{Type: connect.TypeString}
	schema := StructSchema("io.debezium.data.geometry.Geometry", 2,
		Required("wkb", connect.TypeBytes), Optional("srid", connect.TypeInt32),
		connect.Field{
			Name: "extensions", Schema: &connect.Schema{Type: connect.TypeMap, Optional: true, Key: text, Elem: text},
		})
	schema.Doc, schema.Optional = "Geometry", true
	return schema
}

// PointSchema returns the schema of a point, whose fields are x, y, wkb and srid.
func PointSchema() *connect.Schema {
	schema := StructSchema("io.debezium.data.geometry.Point", 1,
		Required("x", connect.TypeFloat64), Required("y", connect.TypeFloat64),
		Optional("wkb", connect.TypeBytes), Optional("srid", connect.TypeInt32))
	schema.Doc = "Geometry (POINT)"
	return schema
}
