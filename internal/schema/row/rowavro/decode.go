package rowavro

import (
	"errors"
	"math"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/avrowire"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

const secondsPerDay = 24 * 60 * 60

// Decode converts the bytes after the schema ID of a record to a valid value of c.Type. If the whole schema is the
// type bytes, the payload has no length prefix, as in Confluent's serializers.
func (c *Codec) Decode(payload []byte) (any, error) {
	d := decoder{in: avrowire.NewReader(payload)}
	if c.root.avro.Kind == "bytes" {
		return d.fromBytes(c.root, payload)
	}
	value, err := d.decode(c.root)
	if err == nil {
		err = d.in.Finish()
	}
	if err != nil {
		return nil, err
	}
	return value, nil
}

type decoder struct {
	in     avrowire.Reader
	budget codec.Budget
}

func (d *decoder) decode(n *node) (any, error) {
	// Count every value against the memory limit, because an array of empty records can claim any length without using
	// any input.
	if err := d.budget.Spend(codec.ValueOverhead); err != nil {
		return nil, err
	}
	var value any
	var err error
	switch n.avro.Kind {
	case "record":
		return d.decodeRecord(n)
	case "union":
		return d.decodeUnion(n)
	case "array", "map":
		return d.decodeCollection(n)
	case "boolean":
		value = d.in.Boolean()
	case "int", "long":
		value, err = fromLong(n, d.in.Long())
	case "float":
		value = d.in.Float()
	case "double":
		value = d.in.Double()
	case "string", "bytes":
		value, err = d.fromBytes(n, d.in.Bytes())
	case "fixed":
		value, err = d.fromBytes(n, d.in.Fixed(int64(n.avro.Size)))
	case "enum":
		if i, ok := d.in.Index(len(n.avro.Symbols)); ok {
			value = n.avro.Symbols[i]
		}
	}
	if d.in.Err() != nil {
		return nil, d.in.Err()
	}
	return value, err
}

func (d *decoder) decodeRecord(n *node) (any, error) {
	values := make([]any, len(n.children))
	for i, child := range n.children {
		var err error
		if values[i], err = d.decode(child); err != nil {
			return nil, row.InField(n.avro.Fields[i].Name, err)
		}
	}
	return values, nil
}

func (d *decoder) decodeUnion(n *node) (any, error) {
	i, ok := d.in.Index(len(n.children))
	if !ok {
		return nil, d.in.Err()
	}
	branch := n.children[i]
	value, err := d.decode(branch)
	if !n.isStructUnion || branch.typ == nil {
		return value, err
	}
	if err == nil {
		err = d.budget.Spend(codec.ValueOverhead * len(n.typ.Fields))
	}
	if err != nil {
		return nil, row.InField(n.typ.Fields[branch.fieldIndex].Name, err)
	}
	values := make([]any, len(n.typ.Fields))
	values[branch.fieldIndex] = value
	return values, nil
}

func (d *decoder) decodeCollection(n *node) (any, error) {
	elements := []any{}
	d.in.Blocks(func() {
		element, err := d.decodeElement(n)
		if err != nil {
			// Add the element's index to the error. This needs a new Reader, because a Reader keeps only its first
			// error.
			d.in = avrowire.Reader{}
			d.in.Fail(row.AtIndex(len(elements), err))
		}
		elements = append(elements, element)
	})
	if d.in.Err() != nil {
		return nil, d.in.Err()
	}
	if n.typ.Kind == row.List {
		return elements, nil
	}
	entries := make([]row.Entry, len(elements))
	for i, element := range elements {
		pair := element.([]any)
		entries[i] = row.Entry{Key: pair[0], Value: pair[1]}
	}
	return codec.MergeDuplicateKeys(entries), nil
}

// decodeElement decodes an element of an array, or an entry of a map as a pair of key and value.
func (d *decoder) decodeElement(n *node) (any, error) {
	if n.avro.Kind == "array" {
		return d.decode(n.children[0])
	}
	key := d.in.Bytes()
	if err := d.budget.Spend(2*codec.ValueOverhead + len(key)); err != nil {
		return nil, err
	}
	pair := []any{string(key), nil}
	err := row.InField("key", n.typ.Key.Validate(pair[0]))
	if err == nil {
		pair[1], err = d.decode(n.children[0])
	}
	return pair, err
}

// fromLong converts an Avro int or long to a value of the node's row type.
func fromLong(n *node, v int64) (any, error) {
	if n.avro.Kind == "int" && (v < math.MinInt32 || v > math.MaxInt32) {
		return nil, errors.New("the number is out of range for an Avro int")
	}
	switch t := n.typ; t.Kind {
	case row.Date:
		return time.Unix(v*secondsPerDay, 0).UTC(), nil
	case row.Time:
		if v < 0 || v >= int64(24*time.Hour/t.Unit) {
			return nil, errors.New("the number is out of range for a time of day")
		}
		return time.Duration(v) * t.Unit, nil
	case row.Timestamp, row.TimestampTZ:
		return fromEpoch(v, t.Unit), nil
	default:
		return codec.FromInt64(t.Kind, v)
	}
}

func fromEpoch(v int64, unit time.Duration) time.Time {
	perSecond := int64(time.Second / unit)
	return time.Unix(v/perSecond, v%perSecond*int64(unit)).UTC()
}

// fromBytes converts the content of an Avro string, bytes or fixed to a value of the node's row type.
func (d *decoder) fromBytes(n *node, b []byte) (any, error) {
	if err := d.budget.Spend(len(b)); err != nil {
		return nil, err
	}
	var value any
	switch n.typ.Kind {
	case row.String, row.JSON:
		value = string(b)
	case row.Decimal:
		value = connect.UnscaledDecimal(b)
	case row.UUID:
		if n.avro.Kind == "string" {
			return codec.ParseUUID(string(b))
		}
		var id [16]byte
		copy(id[:], b)
		value = id
	default:
		value = append([]byte{}, b...)
	}
	return value, n.typ.Validate(value)
}
