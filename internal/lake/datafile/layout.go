// Package datafile writes and reads the Parquet files of Iceberg tables.
//
// A Layout is the Parquet form of one Iceberg schema. An Encoder splits rows into the values of its columns, as in the
// Dremel paper. A FanOut sorts these rows into one file for each partition of the table, and a Writer streams one file
// to the object store. A Reader copies rows from an existing file to a Writer.
package datafile

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"

	"moldau.dev/moldau/internal/base/sorts"
)

// Layout is the Parquet form of an Iceberg schema. It is immutable.
type Layout struct {
	schema  *iceberg.Schema
	parquet *parquet.Schema
	root    *column
	// leaves holds the columns of primitive type, in the order of the file.
	leaves []*column
}

// column is a field of a struct, the element of a list, or the key or value of a map.
type column struct {
	iceberg.NestedField
	path []string
	// children holds the fields of a struct in the order of the file, the element of a list, or the key and the value
	// of a map.
	children []*column
	// The column consists of the leaves [first, end).
	first, end int
	// repetition is the number of lists and maps that contain the column.
	repetition int
}

// NewLayout returns the layout for a schema. It fails if a type does not belong to Iceberg's format version 2.
func NewLayout(schema *iceberg.Schema) (*Layout, error) {
	l := &Layout{schema: schema}
	l.root = &column{NestedField: iceberg.NestedField{Type: new(schema.AsStruct())}}
	node, err := l.build(l.root)
	if err != nil {
		return nil, err
	}
	l.parquet = parquet.NewSchema("table", node)
	return l, nil
}

// SchemaID returns the ID of the layout's schema.
func (l *Layout) SchemaID() int { return l.schema.ID }

// build completes c, and returns its Parquet node without the repetition and the field ID.
func (l *Layout) build(c *column) (_ parquet.Node, err error) {
	c.first = len(l.leaves)
	defer func() { c.end = len(l.leaves) }()
	switch t := c.Type.(type) {
	case *iceberg.StructType:
		fields := slices.Clone(t.FieldList)
		// A parquet.Group orders its fields by name. Readers find them by ID.
		sorts.SortFunc(fields, func(a, b iceberg.NestedField) int { return strings.Compare(a.Name, b.Name) })
		group := parquet.Group{}
		for _, f := range fields {
			f.Required = false // Another program may have added a required column, for which there are no values.
			if group[f.Name], err = l.addChild(c, "", f); err != nil {
				return nil, err
			}
		}
		return group, nil
	case *iceberg.ListType:
		element, err := l.addChild(c, "list", iceberg.NestedField{ID: t.ElementID, Name: "element", Type: t.Element})
		if err != nil {
			return nil, err
		}
		return parquet.List(element), nil
	case *iceberg.MapType:
		key, err := l.addChild(c, "key_value", t.KeyField())
		if err != nil {
			return nil, err
		}
		value, err := l.addChild(c, "key_value", iceberg.NestedField{ID: t.ValueID, Name: "value", Type: t.ValueType})
		if err != nil {
			return nil, err
		}
		return parquet.Map(key, value), nil
	}
	l.leaves = append(l.leaves, c)
	return leafNode(c)
}

// addChild builds a child of parent. repeatedGroup names the group between them, and is empty if parent is a struct.
func (l *Layout) addChild(parent *column, repeatedGroup string, f iceberg.NestedField) (parquet.Node, error) {
	c := &column{NestedField: f, path: slices.Clone(parent.path), repetition: parent.repetition}
	if repeatedGroup != "" {
		c.path = append(c.path, repeatedGroup)
		c.repetition++
	}
	c.path = append(c.path, f.Name)
	parent.children = append(parent.children, c)
	node, err := l.build(c)
	if err != nil {
		return nil, err
	}
	if !f.Required {
		node = parquet.Optional(node)
	}
	return parquet.FieldID(node, f.ID), nil
}

func leafNode(c *column) (parquet.Node, error) {
	switch t := c.Type.(type) {
	case iceberg.BooleanType:
		return parquet.Leaf(parquet.BooleanType), nil
	case iceberg.Int32Type:
		return parquet.Leaf(parquet.Int32Type), nil
	case iceberg.Int64Type:
		return parquet.Leaf(parquet.Int64Type), nil
	case iceberg.Float32Type:
		return parquet.Leaf(parquet.FloatType), nil
	case iceberg.Float64Type:
		return parquet.Leaf(parquet.DoubleType), nil
	case iceberg.DecimalType:
		return parquet.Decimal(t.Scale(), t.Precision(), decimalStorage(t)), nil
	case iceberg.StringType:
		return parquet.Encoded(parquet.String(), &parquet.RLEDictionary), nil
	case iceberg.BinaryType:
		return parquet.Encoded(parquet.Leaf(parquet.ByteArrayType), &parquet.Plain), nil
	case iceberg.FixedType:
		return parquet.Leaf(parquet.FixedLenByteArrayType(t.Len())), nil
	case iceberg.UUIDType:
		return parquet.UUID(), nil
	case iceberg.DateType:
		return parquet.Date(), nil
	case iceberg.TimeType:
		return parquet.TimeAdjusted(parquet.Microsecond, false), nil
	case iceberg.TimestampType:
		return parquet.TimestampAdjusted(parquet.Microsecond, false), nil
	case iceberg.TimestampTzType:
		return parquet.TimestampAdjusted(parquet.Microsecond, true), nil
	}
	return nil, fmt.Errorf("the column %s has the type %s, which Moldau cannot write: drop the column",
		strings.Join(c.path, "."), c.Type)
}

// decimalStorage returns the physical type that the Iceberg specification prescribes for a decimal.
func decimalStorage(t iceberg.DecimalType) parquet.Type {
	switch {
	case t.Precision() <= 9:
		return parquet.Int32Type
	case t.Precision() <= 18:
		return parquet.Int64Type
	}
	bitsWithSign := float64(t.Precision())*math.Log2(10) + 1
	return parquet.FixedLenByteArrayType(int(math.Ceil(bitsWithSign / 8)))
}

// leafByID returns the primitive column with a field ID, or nil if there is none outside lists and maps.
func (l *Layout) leafByID(id int) *column {
	if i := slices.IndexFunc(l.leaves, func(c *column) bool { return c.ID == id && c.repetition == 0 }); i >= 0 {
		return l.leaves[i]
	}
	return nil
}
