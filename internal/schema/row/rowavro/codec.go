// Package rowavro decodes Avro to rows.
//
// [NewCodec] derives a row type from an Avro schema. The types correspond as follows:
//
//	Avro                                       Row
//	boolean, int, long, float, double          boolean, int32, int64, float32, float64
//	int with "connect.type" int8 or int16      int8, int16
//	string, bytes, fixed, enum                 string, bytes, fixed, enum
//	decimal (bytes or fixed)                   decimal
//	uuid (string or fixed)                     uuid
//	date, time-millis, time-micros             date, time
//	timestamp-millis, -micros, -nanos          timestamptz
//	local-timestamp-millis, -micros, -nanos    timestamp
//	Debezium's Date                            date
//	Debezium's Timestamp, Micro-, Nano-        timestamp
//	record, array, map                         struct, list, map with string keys
//	array with the logical type map            map (Iceberg's convention for other key types)
//	time-nanos (long), json (string)           time, json (logical types that Avro does not define)
//	union                                      see package row
//	null                                       a nullable string that is always null
//
// As the Avro specification requires, an unknown or invalid logical type is ignored. The row type has no defaults.
package rowavro

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// Codec decodes the binary encoding of one Avro schema. It is safe for concurrent use.
type Codec struct {
	root *node
}

// node is one node of the codec's type tree. It pairs an Avro type with the row type that it is converted to.
type node struct {
	avro *schema.AvroType
	// typ is nil for the null branch of a union.
	typ *row.Type
	// children holds the nodes of a record's fields, a union's branches, an array's items or a map's values.
	children []*node
	// isStructUnion is true for an Avro union with several non-null branches. Such a union is decoded as a struct with
	// one field per branch.
	isStructUnion bool
	// fieldIndex is the position of a union branch in the struct that represents the union.
	fieldIndex int
}

// NewCodec returns the codec for an Avro schema. The error wraps row.ErrRecursive or row.ErrTypeTooLarge if the schema
// has no row type for one of these reasons.
func NewCodec(s *schema.Schema) (*Codec, error) {
	if s.Type() != schema.Avro {
		return nil, errors.New("the schema is not an Avro schema")
	}
	b := builder{names: map[*schema.AvroType]typeNames{}}
	root, err := b.build(s.AvroType())
	if err != nil {
		return nil, err
	}
	if err := root.typ.Check(); err != nil {
		return nil, err
	}
	return &Codec{root: root}, nil
}

// Type returns the type of the values that the codec decodes.
func (c *Codec) Type() *row.Type { return c.root.typ }

// builder compiles a parsed Avro type into the tree of nodes that the codec uses for decoding.
type builder struct {
	expansion codec.Expansion
	// names caches the names of Avro types, so that all uses of a named type share one copy of its name.
	names map[*schema.AvroType]typeNames
}

// typeNames holds the names derived from an Avro type. full is its full name. short and long are candidates for the
// name of the struct field that represents the type as a union branch. short omits the namespace, and long is used if
// short is already taken.
type typeNames struct {
	full, short, long string
}

func (b *builder) namesOf(avro *schema.AvroType) typeNames {
	names, ok := b.names[avro]
	if !ok {
		branch := avro.String()
		names = typeNames{
			full:  avro.FullName(),
			short: branch[strings.LastIndexByte(branch, '.')+1:],
			long:  strings.ReplaceAll(branch, ".", "_"),
		}
		b.names[avro] = names
	}
	return names
}

func (b *builder) build(avro *schema.AvroType) (*node, error) {
	if err := b.expansion.Enter(avro, len(avro.Symbols)); err != nil {
		return nil, err
	}
	defer b.expansion.Leave()
	n := &node{avro: avro}
	var err error
	switch avro.Kind {
	case "record":
		err = b.buildRecord(n)
	case "union":
		err = b.buildUnion(n)
	case "array", "map":
		err = b.buildCollection(n)
	case "enum":
		n.typ = &row.Type{Kind: row.Enum, Name: b.namesOf(avro).full, Symbols: avro.Symbols}
	default:
		n.typ = b.scalarType(avro)
	}
	return n, err
}

func (b *builder) buildRecord(n *node) error {
	n.typ = &row.Type{Kind: row.Struct, Name: b.namesOf(n.avro).full}
	for _, f := range n.avro.Fields {
		child, err := b.build(f.Type)
		if err != nil {
			return row.InField(f.Name, err)
		}
		n.children = append(n.children, child)
		n.typ.Fields = append(n.typ.Fields, row.Field{Name: f.Name, Type: child.typ, Doc: f.Doc()})
	}
	return nil
}

func (b *builder) buildCollection(n *node) error {
	child, err := b.build(n.avro.Parts[0])
	n.children = []*node{child}
	switch {
	case err != nil && n.avro.Kind == "map":
		return row.InField("value", err)
	case err != nil:
		return row.InField("element", err)
	case n.avro.Kind == "map":
		n.typ = &row.Type{Kind: row.Map, Key: &row.Type{Kind: row.String}, Elem: child.typ}
	case n.avro.StringAttribute("logicalType") == "map" && isMapEntry(child):
		n.typ = &row.Type{Kind: row.Map, Key: child.typ.Fields[0].Type, Elem: child.typ.Fields[1].Type}
	default:
		n.typ = &row.Type{Kind: row.List, Elem: child.typ}
	}
	return nil
}

// isMapEntry reports whether n is a record with two fields, of which the first is a valid map key.
func isMapEntry(n *node) bool {
	if n.avro.Kind != "record" || len(n.children) != 2 {
		return false
	}
	probe := row.Type{Kind: row.Map, Key: n.children[0].typ, Elem: &row.Type{Kind: row.Boolean}}
	return probe.Check() == nil
}

func (b *builder) buildUnion(n *node) error {
	var fields []row.Field
	nullable := false
	used := map[string]bool{}
	for _, branch := range n.avro.Parts {
		if branch.Kind == "null" {
			nullable = true
			n.children = append(n.children, &node{avro: branch})
			continue
		}
		child, err := b.build(branch)
		if err != nil {
			return err
		}
		// Name the struct field for this union branch after the branch's type. On a conflict, add the namespace and
		// then a number.
		names := b.namesOf(branch)
		name := names.short
		if used[name] {
			name = names.long
		}
		for i := len(fields); used[name]; i++ {
			name = names.long + strconv.Itoa(i)
		}
		used[name] = true
		child.fieldIndex = len(fields)
		n.children = append(n.children, child)
		fields = append(fields, row.Field{Name: name, Type: child.typ})
	}
	switch len(fields) {
	case 0:
		n.typ = &row.Type{Kind: row.String}
	case 1:
		n.typ = fields[0].Type
	default:
		for _, f := range fields {
			f.Type.Nullable = true
		}
		n.typ = &row.Type{Kind: row.Struct, Fields: fields}
		n.isStructUnion = true
	}
	n.typ.Nullable = nullable
	return nil
}

// logicalType describes a logical type that has no parameters.
type logicalType struct {
	name     string
	avroKind string
	kind     row.Kind
	unit     time.Duration
}

var logicalTypes = [...]logicalType{
	{"uuid", "string", row.UUID, 0},
	{"json", "string", row.JSON, 0},
	{"date", "int", row.Date, 0},
	{"time-millis", "int", row.Time, time.Millisecond},
	{"time-micros", "long", row.Time, time.Microsecond},
	{"time-nanos", "long", row.Time, time.Nanosecond},
	{"timestamp-millis", "long", row.TimestampTZ, time.Millisecond},
	{"timestamp-micros", "long", row.TimestampTZ, time.Microsecond},
	{"timestamp-nanos", "long", row.TimestampTZ, time.Nanosecond},
	{"local-timestamp-millis", "long", row.Timestamp, time.Millisecond},
	{"local-timestamp-micros", "long", row.Timestamp, time.Microsecond},
	{"local-timestamp-nanos", "long", row.Timestamp, time.Nanosecond},
}

// debeziumTypes maps values of the attribute connect.name to the equivalent logical types. It omits the times of day,
// because Debezium also uses them for durations that are negative or longer than a day.
var debeziumTypes = map[string]string{
	"io.debezium.time.Date":           "date",
	"io.debezium.time.Timestamp":      "local-timestamp-millis",
	"io.debezium.time.MicroTimestamp": "local-timestamp-micros",
	"io.debezium.time.NanoTimestamp":  "local-timestamp-nanos",
}

var primitiveTypes = [...]struct {
	avroKind string
	kind     row.Kind
}{
	{"boolean", row.Boolean},
	{"int", row.Int32},
	{"long", row.Int64},
	{"float", row.Float32},
	{"double", row.Float64},
	{"string", row.String},
	{"bytes", row.Bytes},
}

// scalarType returns the row type of a primitive or fixed Avro type.
func (b *builder) scalarType(avro *schema.AvroType) *row.Type {
	logical := cmp.Or(avro.StringAttribute("logicalType"), debeziumTypes[avro.StringAttribute("connect.name")])
	for _, l := range logicalTypes {
		if l.name == logical && l.avroKind == avro.Kind {
			return &row.Type{Kind: l.kind, Unit: l.unit}
		}
	}
	precision, _ := avro.NumberAttribute("precision")
	scale, _ := avro.NumberAttribute("scale")
	isValidDecimal := precision >= 1 && precision <= math.MaxInt32 && scale >= 0 && scale <= precision
	connectType := avro.StringAttribute(codec.ConnectTypeKey)
	switch {
	case logical == "decimal" && (avro.Kind == "bytes" || avro.Kind == "fixed") && isValidDecimal:
		return &row.Type{Kind: row.Decimal, Precision: int(precision), Scale: int(scale)}
	case logical == "uuid" && avro.Kind == "fixed" && avro.Size == 16:
		return &row.Type{Kind: row.UUID}
	case avro.Kind == "fixed":
		return &row.Type{Kind: row.Fixed, Name: b.namesOf(avro).full, Size: avro.Size}
	case avro.Kind == "int" && (connectType == "int8" || connectType == "int16"):
		return codec.ParseScalar(connectType)
	}
	for _, p := range primitiveTypes {
		if p.avroKind == avro.Kind {
			return &row.Type{Kind: p.kind}
		}
	}
	// Only the Avro type null reaches this point. Represent it as a nullable string.
	return &row.Type{Kind: row.String, Nullable: true}
}
