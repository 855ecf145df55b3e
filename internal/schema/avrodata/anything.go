package avrodata

import (
	"encoding/binary"
	"errors"
	"fmt"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/values"
)

// anythingSchema describes a value without a schema. At most one of its fields is not null.
const anythingSchema = `{"type":"record","name":"Anything","namespace":"` + namespace + `","fields":[
{"name":"boolean","type":["null","boolean"],"default":null},
{"name":"bytes","type":["null","bytes"],"default":null},
{"name":"double","type":["null","double"],"default":null},
{"name":"float","type":["null","float"],"default":null},
{"name":"int","type":["null","int"],"default":null},
{"name":"long","type":["null","long"],"default":null},
{"name":"string","type":["null","string"],"default":null},
{"name":"array","type":["null",{"type":"array","items":"Anything"}],"default":null},
{"name":"map","type":["null",{"type":"array","items":{"type":"record","name":"MapEntry","fields":[
{"name":"key","type":"Anything"},{"name":"value","type":"Anything"}]}}],"default":null}]}`

// anythingTypes lists the types of the fields of anythingSchema.
var anythingTypes = [...]connect.Type{
	connect.TypeBoolean, connect.TypeBytes, connect.TypeFloat64, connect.TypeFloat32, connect.TypeInt32,
	connect.TypeInt64, connect.TypeString, connect.TypeArray, connect.TypeMap,
}

func appendAnything(dst []byte, value any) (_ []byte, err error) {
	t := connect.TypeOf(value)
	switch {
	case t == connect.TypeInt8, t == connect.TypeInt16:
		t = connect.TypeInt32
	case t == connect.TypeStruct, t == 0 && value != nil:
		return nil, fmt.Errorf("a Go value of type %T cannot be written without a schema", value)
	}
	for _, fieldType := range anythingTypes {
		if fieldType != t {
			dst = append(dst, 0)
			continue
		}
		dst = binary.AppendVarint(dst, 1)
		switch t {
		case connect.TypeArray:
			dst, err = appendBlock(dst, value.([]any), appendAnything)
		case connect.TypeMap:
			dst, err = appendEntries(dst, value, appendAnything, appendAnything)
		default:
			dst = appendPrimitive(dst, value)
		}
	}
	return dst, err
}

func (d *decoder) anything(depth int) (value any) {
	d.spend()
	if depth > jsontree.MaxDepth {
		d.Fail(errors.New("the value is nested too deeply"))
	}
	for _, t := range anythingTypes {
		if branch, ok := d.Index(2); !ok || branch == 0 {
			continue
		}
		switch t {
		case connect.TypeArray:
			elements := []any{}
			d.Blocks(func() { elements = append(elements, d.anything(depth+1)) })
			value = elements
		case connect.TypeMap:
			var entries []connect.MapEntry
			d.Blocks(func() {
				entries = append(entries, connect.MapEntry{Key: d.anything(depth + 1), Value: d.anything(depth + 1)})
			})
			value = values.NewMap(entries)
		default:
			value = d.primitive(t)
		}
	}
	return value
}
