package format

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"unicode/utf8"

	"moldau.dev/moldau/internal/sql/types"
)

// kafkaEncoding is the format KAFKA, which has the bytes of the serializers in Kafka's Java client.
type kafkaEncoding struct{ typ *types.Type }

func isKafkaType(t *types.Type) bool {
	switch t.Kind {
	case types.StringKind, types.BytesKind, types.IntegerKind, types.BigintKind, types.DoubleKind:
		return true
	}
	return false
}

func (e kafkaEncoding) append(dst []byte, value any) ([]byte, error) {
	switch value := value.(type) {
	case string:
		return append(dst, value...), nil
	case []byte:
		return append(dst, value...), nil
	case int32:
		return binary.BigEndian.AppendUint32(dst, uint32(value)), nil
	case int64:
		return binary.BigEndian.AppendUint64(dst, uint64(value)), nil
	case float64:
		return binary.BigEndian.AppendUint64(dst, math.Float64bits(value)), nil
	}
	return nil, wrongGoType(e.typ, value)
}

func (e kafkaEncoding) decode(data []byte, _ []any) (any, error) {
	switch kind := e.typ.Kind; {
	case kind == types.StringKind && !utf8.Valid(data):
		return nil, errInvalidText
	case kind == types.StringKind:
		return string(data), nil
	case kind == types.BytesKind:
		return slices.Clone(data), nil
	case kind == types.IntegerKind && len(data) == 4:
		return int32(binary.BigEndian.Uint32(data)), nil
	case kind == types.BigintKind && len(data) == 8:
		return int64(binary.BigEndian.Uint64(data)), nil
	case kind == types.DoubleKind && len(data) == 8:
		return math.Float64frombits(binary.BigEndian.Uint64(data)), nil
	}
	return nil, fmt.Errorf("a binary %s cannot have %d bytes; if the number is written as text, use the format JSON",
		e.typ, len(data))
}
