package schema

import (
	"fmt"
	"slices"
	"strconv"
)

// CheckDefaults tells of an Avro field whose default is not of its type. Such a schema would pass
// for compatible, and its readers would fail on the first record that lacks the field. Imports are not judged.
func (s *Schema) CheckDefaults() error {
	m, ok := s.model.(*avroSchema)
	if !ok {
		return nil
	}
	var b budget
	for _, t := range m.named {
		for _, f := range t.fields {
			switch value := f.definition.get("default"); {
			case t.imported || value == nil || f.hasDefault(value, &b):
			case b.spent():
				return fmt.Errorf("%w: the default of %s.%s holds itself, or takes more than %d steps to check", ErrTooLarge, t, f.name, maxSteps)
			default:
				return fmt.Errorf(`the default of %s.%s is no %s: give it one that is, or for null a union with "null"`, t, f.name, f.typ)
			}
		}
	}
	return nil
}

func (f *avroField) hasDefault(value *node, b *budget) bool {
	if (f.typ.kind == "float" || f.typ.kind == "double") && value.is(text) {
		_, err := strconv.ParseFloat(value.text, 64) // As for "NaN".
		return b.spend(len(value.text)/16) && err == nil
	}
	return f.typ.holds(value, b)
}

// holds is as lenient as Apache Avro: any string is a symbol, any branch of a union will do, and a
// record may have further members.
func (t *avroType) holds(value *node, b *budget) bool {
	defer b.leave()
	if !b.enter(1 + len(t.fields)) {
		return false
	}
	switch t.kind {
	case "null":
		return value.is(null)
	case "boolean":
		return value.is(boolean)
	case "int", "long":
		if !value.is(number) {
			return false
		}
		n, err := strconv.ParseInt(value.text, 10, 64)
		return err == nil && (t.kind == "long" || n == int64(int32(n)))
	case "float", "double":
		return value.is(number)
	case "union":
		return slices.ContainsFunc(t.parts, func(branch *avroType) bool { return branch.holds(value, b) })
	case "array", "map":
		return (t.kind == "array" && value.is(array) || t.kind == "map" && value.is(object)) &&
			!slices.ContainsFunc(value.items, func(item *node) bool { return !t.parts[0].holds(item, b) })
	case "record":
		return value.is(object) && !slices.ContainsFunc(t.fields, func(f *avroField) bool {
			if member := value.get(f.name); member != nil {
				return !f.typ.holds(member, b)
			}
			own := f.definition.get("default")
			return own == nil || !f.hasDefault(own, b)
		})
	}
	return value.is(text)
}
