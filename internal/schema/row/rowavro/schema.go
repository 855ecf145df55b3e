package rowavro

import (
	"encoding/json"
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// Schema returns an Avro schema for a row type. The codec for that schema has the same type, except that missing,
// invalid and duplicate type names are replaced. Field names and enum symbols must be valid in Avro, and defaults
// must not be NaN or infinite.
func Schema(t *row.Type) (*schema.Schema, error) {
	if err := codec.CheckGenerable(t, true); err != nil {
		return nil, err
	}
	// A named type must not have the name of a built-in type, because unions identify their branches by name.
	g := generator{names: map[string]bool{"null": true, "array": true, "map": true}}
	for _, p := range primitiveTypes {
		g.names[p.avroKind] = true
	}
	tree, err := g.nullable(t, nil)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	return schema.Parse(schema.Source{Type: schema.Avro, Text: string(text)})
}

type object = map[string]any

// generator builds the JSON tree of an Avro schema.
type generator struct {
	// names contains the type names that are taken: those of Avro's built-in types and of the types generated so far.
	names map[string]bool
}

// nullable returns the Avro type for t. If t is nullable, the result is a union with null. The branch that matches the
// default value comes first, as Avro required before version 1.12.
func (g *generator) nullable(t *row.Type, defaultValue any) (any, error) {
	tree, err := g.nonNull(t)
	switch {
	case !t.Nullable:
		return tree, err
	case defaultValue != nil:
		return []any{tree, "null"}, err
	}
	return []any{"null", tree}, err
}

func (g *generator) nonNull(t *row.Type) (any, error) {
	switch t.Kind {
	case row.Int8, row.Int16:
		return object{"type": "int", codec.ConnectTypeKey: t.Kind.String()}, nil
	case row.Decimal:
		return object{"type": "bytes", "logicalType": "decimal", "precision": t.Precision, "scale": t.Scale}, nil
	case row.Fixed:
		return object{"type": "fixed", "name": g.name(t, "Fixed"), "size": t.Size}, nil
	case row.Enum:
		tree := object{"type": "enum", "name": g.name(t, "Enum"), "symbols": append([]string{}, t.Symbols...)}
		return tree, codec.CheckIdentifiers(t.Symbols...)
	case row.Struct:
		return g.record(t)
	case row.List:
		items, err := g.nullable(t.Elem, nil)
		return object{"type": "array", "items": items}, row.InField("element", err)
	case row.Map:
		if t.Key.Kind == row.String {
			values, err := g.nullable(t.Elem, nil)
			return object{"type": "map", "values": values}, row.InField("value", err)
		}
		entry, err := g.record(&row.Type{
			Fields: []row.Field{{Name: "key", Type: t.Key}, {Name: "value", Type: t.Elem}},
		})
		return object{"type": "array", "logicalType": "map", "items": entry}, err
	}
	for _, l := range logicalTypes {
		if l.kind == t.Kind && (l.unit == 0 || l.unit == t.Unit) {
			return object{"type": l.avroKind, "logicalType": l.name}, nil
		}
	}
	for _, p := range primitiveTypes {
		if p.kind == t.Kind {
			return p.avroKind, nil
		}
	}
	return nil, fmt.Errorf("%s has no Avro equivalent", t)
}

func (g *generator) record(t *row.Type) (any, error) {
	name := g.name(t, "Record")
	fields := []any{}
	for _, f := range t.Fields {
		field, err := g.field(f)
		if err != nil {
			return nil, row.InField(f.Name, err)
		}
		fields = append(fields, field)
	}
	return object{"type": "record", "name": name, "fields": fields}, nil
}

func (g *generator) field(f row.Field) (field object, err error) {
	field = object{"name": f.Name}
	if f.Doc != "" {
		field["doc"] = f.Doc
	}
	if f.HasDefault {
		if field["default"], err = formatDefault(f.Type, f.Default); err != nil {
			return nil, err
		}
	}
	if field["type"], err = g.nullable(f.Type, field["default"]); err != nil {
		return nil, err
	}
	return field, codec.CheckIdentifiers(f.Name)
}

// name returns an unused name for a type. It is t.Name or fallback, with a number appended if necessary.
func (g *generator) name(t *row.Type, fallback string) string {
	base := t.Name
	if !codec.IsTypeName(base) {
		base = fallback
	}
	// A name without a namespace inherits the namespace of its parent, so compare names without namespaces.
	start := strings.LastIndexByte(base, '.') + 1
	name := base
	for i := len(g.names); g.names[name[start:]]; i++ {
		name = fmt.Sprint(base, i)
	}
	g.names[name[start:]] = true
	return name
}
