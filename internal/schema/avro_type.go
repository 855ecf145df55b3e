package schema

import (
	"cmp"
	"strconv"
)

// AvroType is a node in the type tree of an Avro schema. All uses of a named type share one node, so the tree of a
// recursive schema has cycles. Callers must not modify an AvroType.
type AvroType struct {
	// Kind is the name of a primitive type, or "record", "enum", "fixed", "array", "map" or "union". During parsing
	// it is empty for a type that has been referenced but not yet defined.
	Kind string
	// Fields holds the fields of a record.
	Fields []*AvroField
	// Parts holds the branches of a union, the item type of an array, or the value type of a map.
	Parts []*AvroType
	// Symbols holds the symbols of an enum.
	Symbols []string
	// Size is the size in bytes of a fixed type.
	Size int

	avroName
	aliases      []avroName
	fieldsByName map[string]*AvroField
	symbolSet    map[string]bool
	// definition is the JSON object that defines the type. It is nil for unions and for primitive types that are
	// written as a name.
	definition *node
	// complete is false while the parser is still inside the definition of this type.
	complete bool
	// imported is true if the definition is in an import.
	imported bool
}

// AvroField is a field of an Avro record. Callers must not modify an AvroField.
type AvroField struct {
	Name    string
	Aliases []string
	Type    *AvroType

	definition *node
}

// AvroType returns the top-level type of an Avro schema, with all imports resolved. It returns nil for other schema
// types.
func (s *Schema) AvroType() *AvroType {
	if m, ok := s.model.(*avroSchema); ok {
		return m.root
	}
	return nil
}

// String returns the name of the type as a union branch, which is the full name of a named type and Kind otherwise.
func (t *AvroType) String() string { return cmp.Or(t.FullName(), t.Kind) }

// Field returns the record field with the given name, or nil.
func (t *AvroType) Field(name string) *AvroField { return t.fieldsByName[name] }

// HasSymbol reports whether the type is an enum with the given symbol.
func (t *AvroType) HasSymbol(symbol string) bool { return t.symbolSet[symbol] }

// StringAttribute returns an attribute of the definition, such as "logicalType" or "doc". It returns "" if the
// attribute is absent or is not a string.
func (t *AvroType) StringAttribute(name string) string { return t.definition.get(name).string() }

// NumberAttribute returns an attribute of the definition, such as "precision", and reports whether it is a number.
func (t *AvroType) NumberAttribute(name string) (float64, bool) {
	n := t.definition.get(name)
	if !n.is(number) {
		return 0, false
	}
	value, err := strconv.ParseFloat(n.text, 64)
	return value, err == nil
}

// AttributeJSON returns an attribute of the definition as JSON text, or "" if it is absent.
func (t *AvroType) AttributeJSON(name string) string { return JSONNode{t.definition.get(name)}.JSON() }

// Doc returns the documentation of the field, or "".
func (f *AvroField) Doc() string { return f.definition.get("doc").string() }

// DefaultJSON returns the default of the field as JSON text, or "" if the field has no default. The default may be
// invalid unless Schema.CheckDefaults has accepted it.
func (f *AvroField) DefaultJSON() string {
	value := f.definition.get("default")
	if value == nil {
		return ""
	}
	p := treePrinter{fraction: javaDouble}
	p.value(value)
	return p.String()
}
