package schema

import (
	"fmt"
	"slices"
	"strconv"
)

// CheckDefaults returns an error if the default of an Avro field does not match the field's type. Such a schema would
// pass the compatibility check, but its readers would fail on the first record without that field. Imported schemas are
// not checked.
func (s *Schema) CheckDefaults() error {
	m, ok := s.model.(*avroSchema)
	if !ok {
		return nil
	}
	var b budget
	for _, t := range m.namedTypes {
		for _, f := range t.Fields {
			switch value := f.definition.get("default"); {
			case t.imported || value == nil || f.isValidDefault(value, &b):
			case b.exhausted():
				return fmt.Errorf("%w: the default of %s.%s is recursive, or takes more than %d steps to check",
					ErrTooLarge, t, f.Name, maxSteps)
			default:
				return fmt.Errorf(`the default of %s.%s is not a valid %s: `+
					`change the default, or use a union with "null" to allow null`, t, f.Name, f.Type)
			}
		}
	}
	return nil
}

func (f *AvroField) isValidDefault(value *node, b *budget) bool {
	if (f.Type.Kind == "float" || f.Type.Kind == "double") && value.is(text) {
		_, err := strconv.ParseFloat(value.text, 64) // A float default may be a string, such as "NaN".
		return b.spend(len(value.text)/16) && err == nil
	}
	return f.Type.acceptsDefault(value, b)
}

// acceptsDefault reports whether value is a valid default for the type. It is as lenient as Apache Avro. Any string
// counts as an enum symbol, the value may match any branch of a union, and a record may have extra members.
func (t *AvroType) acceptsDefault(value *node, b *budget) bool {
	defer b.leave()
	if !b.enter(1 + len(t.Fields)) {
		return false
	}
	switch t.Kind {
	case "null":
		return value.is(null)
	case "boolean":
		return value.is(boolean)
	case "int", "long":
		if !value.is(number) {
			return false
		}
		n, err := strconv.ParseInt(value.text, 10, 64)
		return err == nil && (t.Kind == "long" || n == int64(int32(n)))
	case "float", "double":
		return value.is(number)
	case "union":
		return slices.ContainsFunc(t.Parts, func(branch *AvroType) bool { return branch.acceptsDefault(value, b) })
	case "array", "map":
		return (t.Kind == "array" && value.is(array) || t.Kind == "map" && value.is(object)) &&
			!slices.ContainsFunc(value.items, func(item *node) bool { return !t.Parts[0].acceptsDefault(item, b) })
	case "record":
		return value.is(object) && !slices.ContainsFunc(t.Fields, func(f *AvroField) bool {
			if member := value.get(f.Name); member != nil {
				return !f.Type.acceptsDefault(member, b)
			}
			fieldDefault := f.definition.get("default")
			return fieldDefault == nil || !f.isValidDefault(fieldDefault, b)
		})
	}
	return value.is(text)
}
