package schema

import "slices"

func (s *avroSchema) compareWith(writer model, c *comparison) []Difference {
	return c.compareAvro(s.root, writer.(*avroSchema).root, "the top-level value")
}

// compareAvro compares two types according to the section "Schema Resolution" of the Avro specification. path names the
// field that has these types.
func (c *comparison) compareAvro(reader, writer *AvroType, path string) (found []Difference) {
	defer c.leave()
	switch {
	case !c.enter(1):
	case writer.Kind == "union":
		for _, branch := range writer.Parts {
			found = mergeDifferences(found, c.compareAvro(reader, branch, path))
		}
	case reader.Kind == "union":
		return c.compareAvroUnion(reader, writer, path)
	case !reader.canReadKind(writer):
		return newDifference("TYPE_MISMATCH", path, "keep its type, or add a field with a different name",
			"is %s for the reader, which cannot hold the writer's %s", reader, writer)
	case !c.namesMatch(reader, writer):
		return newDifference("NAME_MISMATCH", path, "keep the name, or add the old name as an alias",
			"is called %s by the reader and %s by the writer", reader, writer)
	case len(reader.Parts) > 0:
		return c.compareAvro(reader.Parts[0], writer.Parts[0], path)
	case reader.Kind == "record":
		return c.memoize(reader, writer, func() []Difference { return c.compareAvroFields(reader, writer) })
	case reader.Kind == "enum" && !reader.definition.get("default").is(text):
		return c.memoize(reader, writer, func() []Difference {
			if missing := c.missing(reader.Symbols, slices.Clone(writer.Symbols)); len(missing) > 0 {
				return newDifference("MISSING_ENUM_SYMBOLS", path,
					"keep the symbols, or give the reader's enum a default",
					"can be %s, which is missing from the reader's %s", missing[0], reader)
			}
			return nil
		})
	case reader.Kind == "fixed":
		if r, w := reader.definition.get("size").text, writer.definition.get("size").text; r != w {
			return newDifference("FIXED_SIZE_MISMATCH", path, "keep the size",
				"has %s bytes for the reader and %s for the writer", r, w)
		}
	}
	return found
}

// missing returns the elements of required that are not in present. It modifies required.
func (b *budget) missing(present, required []string) []string {
	for _, s := range slices.Concat(present, required) {
		b.spend(1 + len(s)/64)
	}
	set := make(map[string]bool, len(present))
	for _, s := range present {
		set[s] = true
	}
	return slices.DeleteFunc(required, func(s string) bool { return set[s] })
}

func (t *AvroType) canReadKind(writer *AvroType) bool {
	widening := []string{"int", "long", "float", "double"}
	if i := slices.Index(widening, writer.Kind); i >= 0 {
		return slices.Contains(widening[i:], t.Kind)
	}
	return t.Kind == writer.Kind || t.Kind == "string" && writer.Kind == "bytes" ||
		t.Kind == "bytes" && writer.Kind == "string"
}

func (c *comparison) namesMatch(reader, writer *AvroType) bool {
	return reader.simple == writer.simple ||
		c.spend(len(reader.aliases)) && slices.Contains(reader.aliases, writer.avroName)
}

// compareAvroUnion looks for a branch of the reader's union that can read the writer's type. If a branch has the right
// kind and name but is incompatible, compareAvroUnion returns the differences of that branch.
func (c *comparison) compareAvroUnion(reader, writer *AvroType, path string) (found []Difference) {
	c.spend(len(reader.Parts))
	for _, branch := range reader.Parts {
		if branch.canReadKind(writer) && c.namesMatch(branch, writer) {
			found = c.compareAvro(branch, writer, path)
			if len(found) == 0 {
				return nil
			}
		}
	}
	if len(found) > 0 {
		return found
	}
	return newDifference("MISSING_UNION_BRANCH", path, "include that branch in both schemas",
		"can be %s, which is missing from the reader's union", writer)
}

func (c *comparison) compareAvroFields(reader, writer *AvroType) (found []Difference) {
	for _, f := range reader.Fields {
		c.spend(4 * (1 + len(f.Aliases)))
		var written []*AvroField
		for _, name := range append([]string{f.Name}, f.Aliases...) {
			if w := writer.fieldsByName[name]; w != nil && (len(written) == 0 || written[0] != w) {
				written = append(written, w)
			}
		}
		switch path := reader.simple + "." + f.Name; {
		case len(written) > 1:
			found = mergeDifferences(found, newDifference("NAME_MISMATCH", path, "remove an alias",
				"matches both %s and %s of the writer", written[0].Name, written[1].Name))
		case len(written) == 1:
			found = mergeDifferences(found, c.compareAvro(f.Type, written[0].Type, path))
		case f.definition.get("default") == nil:
			found = mergeDifferences(found, newDifference("READER_FIELD_MISSING_DEFAULT_VALUE", path,
				"give it a default, or include it in both schemas",
				"has no default in the reader and is missing in the writer"))
		}
	}
	return found
}
