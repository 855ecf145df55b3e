package codec

import (
	"fmt"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
)

// maxTypeNameSize is the maximum length in bytes of a type name in a generated schema. Longer names are replaced. It
// leaves room for a namespace and a numeric suffix within the limit of 1024 bytes for a full name.
const maxTypeNameSize = 500

// IsTypeName reports whether a generated Avro or Protobuf schema can use name as the full name of a type.
func IsTypeName(name string) bool { return len(name) <= maxTypeNameSize && IsFullName(name) }

// CheckGenerable returns an error if t does not pass row.Type.Check, or if its names, doc strings and defaults alone
// exceed schema.MaxSize. A row.Type stores a reused named type once, but a generated schema may repeat it at every use.
// Without this check, a schema of a few kilobytes could become gigabytes in another format.
func CheckGenerable(t *row.Type, withDefaults bool) error {
	if err := t.Check(); err != nil {
		return err
	}
	if textSize(t, withDefaults) > schema.MaxSize {
		return fmt.Errorf("%w: the names, documentation and defaults of the type have more than %d bytes",
			schema.ErrTooLarge, schema.MaxSize)
	}
	return nil
}

// textSize returns the approximate total size in bytes of the names, enum symbols and doc strings in a type. It
// includes the default values if withDefaults is set.
func textSize(t *row.Type, withDefaults bool) int64 {
	size := int64(len(t.Name))
	switch t.Kind {
	case row.Enum:
		for _, symbol := range t.Symbols {
			size += int64(len(symbol))
		}
	case row.List, row.Map:
		size += textSize(t.Elem, withDefaults)
	case row.Struct:
		for _, f := range t.Fields {
			size += int64(len(f.Name)+len(f.Doc)) + textSize(f.Type, withDefaults)
			if withDefaults && f.HasDefault {
				size += defaultSize(f.Type, f.Default)
			}
		}
	}
	return size
}

// defaultSize returns the approximate size in bytes of a valid value as JSON.
func defaultSize(t *row.Type, value any) int64 {
	size := int64(1)
	switch value := value.(type) {
	case string:
		size += int64(len(value))
	case []byte:
		size += int64(len(value))
	case []row.Entry:
		for _, e := range value {
			size += defaultSize(t.Key, e.Key) + defaultSize(t.Elem, e.Value)
		}
	case []any:
		for i, element := range value {
			if t.Kind == row.List {
				size += defaultSize(t.Elem, element)
			} else {
				size += int64(len(t.Fields[i].Name)) + defaultSize(t.Fields[i].Type, element)
			}
		}
	}
	return size
}
