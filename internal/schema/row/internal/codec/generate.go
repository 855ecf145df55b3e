package codec

import (
	"fmt"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
)

// maxTypeNameSize is the length in bytes above which a generated schema replaces the name of a type. A full name in a
// schema may have 1024 bytes, which leaves room for the namespace of the parent and for a number.
const maxTypeNameSize = 500

// IsTypeName reports whether a generated Avro or Protobuf schema can use name as the full name of a type.
func IsTypeName(name string) bool { return len(name) <= maxTypeNameSize && IsFullName(name) }

// CheckGenerable returns an error if t does not pass row.Type.Check, or if its texts alone exceed schema.MaxSize. A
// type shares the texts of a named type between all uses, but a generated schema repeats them. Without this check, a
// schema of a few kilobytes could become gigabytes in another format.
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

// textSize returns the approximate size in bytes of the texts in a type.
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
