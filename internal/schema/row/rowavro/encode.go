package rowavro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"time"

	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// Append validates a value of c.Type and appends its encoding to dst. It is the inverse of Decode. Besides invalid
// values, it rejects dates and timestamps that Avro cannot represent, and union structs without exactly one value.
func (c *Codec) Append(dst []byte, value any) ([]byte, error) {
	if err := c.root.typ.Validate(value); err != nil {
		return nil, err
	}
	if c.root.avro.Kind == "bytes" {
		return append(dst, toBytes(value)...), nil
	}
	return c.root.append(dst, value)
}

func (n *node) append(dst []byte, value any) ([]byte, error) {
	switch n.avro.Kind {
	case "record":
		return n.appendRecord(dst, value.([]any))
	case "union":
		return n.appendUnion(dst, value)
	case "array", "map":
		return n.appendCollection(dst, value)
	case "boolean":
		return appendBoolean(dst, value.(bool)), nil
	case "int", "long":
		v, err := toLong(n.typ, value)
		return binary.AppendVarint(dst, v), err
	case "float":
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(value.(float32))), nil
	case "double":
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(value.(float64))), nil
	case "string":
		return appendWithLength(dst, toString(value)), nil
	case "bytes":
		return appendWithLength(dst, toBytes(value)), nil
	case "fixed":
		return n.appendFixed(dst, value)
	case "enum":
		return binary.AppendVarint(dst, int64(n.symbolIndex[value.(string)])), nil
	}
	if value != nil {
		return nil, errors.New("the Avro type null allows no other value")
	}
	return dst, nil
}

func (n *node) appendRecord(dst []byte, values []any) (_ []byte, err error) {
	for i, child := range n.children {
		if dst, err = child.append(dst, values[i]); err != nil {
			return nil, row.InField(n.avro.Fields[i].Name, err)
		}
	}
	return dst, nil
}

func (n *node) appendUnion(dst []byte, value any) ([]byte, error) {
	// Encode null directly. Searching all union branches for each null would make a small input expensive.
	if value == nil && n.typ.Nullable && n.children[n.nullIndex].typ == nil {
		return binary.AppendVarint(dst, int64(n.nullIndex)), nil
	}
	matches := 0
	var index int
	var branchValue any
	for i, branch := range n.children {
		v := value
		if n.isStructUnion && value != nil && branch.typ != nil {
			v = value.([]any)[branch.fieldIndex]
		}
		if branch.typ != nil && v != nil {
			matches++
			index = i
			branchValue = v
		}
	}
	if matches != 1 {
		return nil, fmt.Errorf("the value sets %d branches of an Avro union, but must set exactly one", matches)
	}
	branch := n.children[index]
	dst, err := branch.append(binary.AppendVarint(dst, int64(index)), branchValue)
	if err != nil && n.isStructUnion {
		err = row.InField(n.typ.Fields[branch.fieldIndex].Name, err)
	}
	return dst, err
}

func (n *node) appendCollection(dst []byte, value any) (_ []byte, err error) {
	elements, _ := value.([]any)
	entries, _ := value.([]row.Entry)
	count := len(elements) + len(entries)
	if count > 0 {
		dst = binary.AppendVarint(dst, int64(count))
	}
	child := n.children[0]
	for i := range count {
		switch {
		case n.typ.Kind == row.List:
			dst, err = child.append(dst, elements[i])
		case n.avro.Kind == "map":
			dst, err = child.append(appendWithLength(dst, entries[i].Key.(string)), entries[i].Value)
		default:
			dst, err = child.appendRecord(dst, []any{entries[i].Key, entries[i].Value})
		}
		if err != nil {
			return nil, row.AtIndex(i, err)
		}
	}
	return append(dst, 0), nil
}

func (n *node) appendFixed(dst []byte, value any) ([]byte, error) {
	switch v := value.(type) {
	case [16]byte:
		return append(dst, v[:]...), nil
	case *big.Int:
		if len(dst)+n.avro.Size > row.MaxValueSize {
			return nil, row.ErrValueTooLarge
		}
		b := codec.ToTwosComplement(v, n.avro.Size)
		if len(b) > n.avro.Size {
			return nil, fmt.Errorf("the decimal does not fit in a fixed type of %d bytes", n.avro.Size)
		}
		return append(dst, b...), nil
	}
	return append(dst, value.([]byte)...), nil
}

func appendBoolean(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func appendWithLength[T string | []byte](dst []byte, content T) []byte {
	return append(binary.AppendVarint(dst, int64(len(content))), content...)
}

// toLong converts a value whose Avro type is int or long.
func toLong(t *row.Type, value any) (int64, error) {
	switch t.Kind {
	case row.Time:
		return int64(value.(time.Duration) / t.Unit), nil
	case row.Date:
		days := value.(time.Time).Unix() / secondsPerDay
		if days < math.MinInt32 || days > math.MaxInt32 {
			return 0, errors.New("the date is out of range for Avro")
		}
		return days, nil
	case row.Timestamp, row.TimestampTZ:
		instant := value.(time.Time)
		v := instant.Unix()*int64(time.Second/t.Unit) + int64(instant.Nanosecond())/int64(t.Unit)
		// Detect integer overflow by converting the result back to a time.
		if !fromEpoch(v, t.Unit).Equal(instant) {
			return 0, fmt.Errorf("the timestamp is out of range for Avro at a resolution of %v", t.Unit)
		}
		return v, nil
	}
	return codec.ToInt64(value), nil
}

// toString converts a value whose Avro type is string.
func toString(value any) string {
	if id, ok := value.([16]byte); ok {
		return codec.FormatUUID(id)
	}
	return value.(string)
}

// toBytes converts a value whose Avro type is bytes.
func toBytes(value any) []byte {
	if unscaled, ok := value.(*big.Int); ok {
		return codec.ToTwosComplement(unscaled, 0)
	}
	return value.([]byte)
}
