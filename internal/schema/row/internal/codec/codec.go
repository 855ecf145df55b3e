// Package codec contains the limits and conversions that the Avro, Protobuf and JSON codecs of package row share.
package codec

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/schema/row"
)

// ValueOverhead is the approximate memory in bytes of one value in an interface, excluding variable-length data.
const ValueOverhead = 32

// Budget tracks the memory that decoding one value uses, in order to enforce row.MaxValueSize. The zero value is ready
// to use.
type Budget struct {
	Used int
}

// Spend adds size bytes, and returns row.ErrValueTooLarge if the total exceeds row.MaxValueSize.
func (b *Budget) Spend(size int) error {
	b.Used += size
	if b.Used > row.MaxValueSize {
		return row.ErrValueTooLarge
	}
	return nil
}

// Expansion enforces the size and depth limits while a schema is converted to a row.Type. The limits cannot be checked
// afterwards, because the result can be exponentially larger than the schema if each named type uses the previous one
// twice. The zero value is ready to use.
type Expansion struct {
	ancestors []any
	size      int
}

// Enter starts the conversion of a schema node, which must be comparable. size is the number of its direct children,
// such as enum symbols. Enter returns row.ErrRecursive if the node is its own ancestor, and row.ErrTypeTooLarge if a
// limit is exceeded. The caller must call Leave if Enter succeeds.
func (e *Expansion) Enter(node any, size int) error {
	// Allow more schema nodes than row types, because several nodes, such as a union and its branch, can map to one
	// row.Type.
	const nodesPerType = 4
	e.size += 1 + size
	switch {
	case len(e.ancestors) > nodesPerType*row.MaxDepth || e.size > nodesPerType*row.MaxTypeSize:
		return row.ErrTypeTooLarge
	case slices.Contains(e.ancestors, node):
		return row.ErrRecursive
	}
	e.ancestors = append(e.ancestors, node)
	return nil
}

// Leave marks the end of converting the schema node that was last passed to Enter.
func (e *Expansion) Leave() { e.ancestors = e.ancestors[:len(e.ancestors)-1] }

// These schema attributes declare the exact row type when Avro, Protobuf or JSON Schema has no equivalent type.
const (
	// TypeKey is the schema property that declares the exact row type of a scalar. ScalarName returns its value.
	TypeKey = "moldau.type"
	// ConnectTypeKey is the annotation that Confluent's converters use for types such as int8.
	ConnectTypeKey = "connect.type"
)

// MaxAnnotationSize is the length in bytes above which the value of an annotation is ignored.
const MaxAnnotationSize = 64

// ScalarName returns the description of a scalar type without its nullability, for example "decimal(9,2)".
func ScalarName(t *row.Type) string { return strings.TrimSuffix(t.String(), "?") }

// ParseScalar is the inverse of ScalarName. It returns nil if name is not a valid scalar type other than an enum.
func ParseScalar(name string) *row.Type {
	if len(name) > MaxAnnotationSize {
		return nil
	}
	kindName, args, _ := strings.Cut(name, "(")
	t := &row.Type{Kind: row.Boolean}
	for t.Kind < row.Struct && t.Kind.String() != kindName {
		t.Kind++
	}
	// Ignore errors in arguments such as the precision. The type is formatted again below and compared with the input,
	// which detects them.
	switch t.Kind {
	case row.Enum, row.Struct:
		return nil
	case row.Decimal:
		_, _ = fmt.Sscanf(args, "%d,%d", &t.Precision, &t.Scale)
	case row.Fixed:
		_, _ = fmt.Sscanf(args, "%d", &t.Size)
	case row.Time, row.Timestamp, row.TimestampTZ:
		t.Unit, _ = time.ParseDuration("1" + strings.TrimSuffix(args, ")"))
	}
	if t.Check() != nil || ScalarName(t) != name {
		return nil
	}
	return t
}

// FromInt64 converts n to a value of an integer kind. It returns an error if n is out of range.
func FromInt64(kind row.Kind, n int64) (any, error) {
	switch {
	case kind == row.Int64:
		return n, nil
	case kind == row.Int32 && n == int64(int32(n)):
		return int32(n), nil
	case kind == row.Int16 && n == int64(int16(n)):
		return int16(n), nil
	case kind == row.Int8 && n == int64(int8(n)):
		return int8(n), nil
	}
	return nil, fmt.Errorf("the number is out of range for %s", kind)
}

// ToInt64 converts a value of an integer kind to int64.
func ToInt64(value any) int64 {
	switch n := value.(type) {
	case int8:
		return int64(n)
	case int16:
		return int64(n)
	case int32:
		return int64(n)
	}
	return value.(int64)
}

// ParseUUID parses a UUID in its standard form of 36 characters, or without the hyphens.
func ParseUUID(text string) (id [16]byte, _ error) {
	if len(text) == 36 || len(text) == 32 {
		b, _ := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
		copy(id[:], b)
		if strings.EqualFold(FormatUUID(id), text) || len(text) == 32 && len(b) == len(id) {
			return id, nil
		}
	}
	return id, errors.New("the value is not a UUID of the form 123e4567-e89b-12d3-a456-426614174000")
}

// FormatUUID returns the standard form of a UUID.
func FormatUUID(id [16]byte) string {
	s := hex.EncodeToString(id[:])
	return s[:8] + "-" + s[8:12] + "-" + s[12:16] + "-" + s[16:20] + "-" + s[20:]
}

// MergeDuplicateKeys removes duplicate keys from decoded map entries, in place. The last value of a key wins, as in
// the reference implementations of all three formats.
func MergeDuplicateKeys(entries []row.Entry) []row.Entry {
	if len(entries) < 2 {
		return entries
	}
	positions := make(map[any]int, len(entries))
	merged := entries[:0]
	for _, e := range entries {
		if i, seen := positions[e.Key]; seen {
			merged[i] = e
			continue
		}
		positions[e.Key] = len(merged)
		merged = append(merged, e)
	}
	return merged
}
