package schema

import "slices"

func (s *avroSchema) reads(writer model, c *comparison) []Difference {
	return c.avro(s.root, writer.(*avroSchema).root, "the outermost value")
}

// avro follows "Schema Resolution" of Avro's specification. path names the field that has the types.
func (c *comparison) avro(reader, writer *avroType, path string) (found []Difference) {
	defer c.leave()
	switch {
	case !c.enter(1):
	case writer.kind == "union":
		for _, branch := range writer.parts {
			found = gather(found, c.avro(reader, branch, path))
		}
	case reader.kind == "union":
		return c.avroUnion(reader, writer, path)
	case !reader.takesKind(writer):
		return differ("TYPE_MISMATCH", path, "keep its type, or add a field of another name", "is %s for the reader, which cannot hold the writer's %s", reader, writer)
	case !c.takesName(reader, writer):
		return differ("NAME_MISMATCH", path, "keep the name, or make the writer's an alias", "is called %s by the reader and %s by the writer", reader, writer)
	case len(reader.parts) > 0:
		return c.avro(reader.parts[0], writer.parts[0], path)
	case reader.kind == "record":
		return c.once(reader, writer, func() []Difference { return c.avroFields(reader, writer) })
	case reader.kind == "enum" && !reader.definition.get("default").is(text):
		return c.once(reader, writer, func() []Difference {
			if missing := c.missing(reader.symbols(), writer.symbols()); len(missing) > 0 {
				return differ("MISSING_ENUM_SYMBOLS", path, "keep the symbols, or give the reader's enum a default", "can be %s, which the reader's %s lacks", missing[0], reader)
			}
			return nil
		})
	case reader.kind == "fixed":
		if r, w := reader.definition.get("size").text, writer.definition.get("size").text; r != w {
			return differ("FIXED_SIZE_MISMATCH", path, "keep the size", "has %s bytes for the reader and %s for the writer", r, w)
		}
	}
	return found
}

// missing returns those of wanted that are not among had.
func (b *budget) missing(had, wanted []string) []string {
	for _, s := range slices.Concat(had, wanted) {
		b.spend(1 + len(s)/64)
	}
	set := make(map[string]bool, len(had))
	for _, s := range had {
		set[s] = true
	}
	return slices.DeleteFunc(wanted, func(s string) bool { return set[s] })
}

func (t *avroType) takesKind(writer *avroType) bool {
	widening := []string{"int", "long", "float", "double"}
	if i := slices.Index(widening, writer.kind); i >= 0 {
		return slices.Contains(widening[i:], t.kind)
	}
	return t.kind == writer.kind || t.kind == "string" && writer.kind == "bytes" || t.kind == "bytes" && writer.kind == "string"
}

func (c *comparison) takesName(reader, writer *avroType) bool {
	return reader.simple == writer.simple || c.spend(len(reader.aliases)) && slices.Contains(reader.aliases, writer.avroName)
}

// avroUnion finds a branch for the writer's type. If one nearly fits, its faults tell most.
func (c *comparison) avroUnion(reader, writer *avroType, path string) (found []Difference) {
	c.spend(len(reader.parts))
	for _, branch := range reader.parts {
		if branch.takesKind(writer) && c.takesName(branch, writer) {
			if found = c.avro(branch, writer, path); len(found) == 0 {
				return nil
			}
		}
	}
	if len(found) > 0 {
		return found
	}
	return differ("MISSING_UNION_BRANCH", path, "have that branch in both", "can be %s, which the reader's union lacks", writer)
}

func (c *comparison) avroFields(reader, writer *avroType) (found []Difference) {
	for _, f := range reader.fields {
		c.spend(4 * (1 + len(f.aliases)))
		var written []*avroField
		for _, name := range append([]string{f.name}, f.aliases...) {
			if w := writer.fieldNamed[name]; w != nil && (len(written) == 0 || written[0] != w) {
				written = append(written, w)
			}
		}
		switch path := reader.simple + "." + f.name; {
		case len(written) > 1:
			found = gather(found, differ("NAME_MISMATCH", path, "remove an alias", "stands for both %s and %s of the writer", written[0].name, written[1].name))
		case len(written) == 1:
			found = gather(found, c.avro(f.typ, written[0].typ, path))
		case f.definition.get("default") == nil:
			found = gather(found, differ("READER_FIELD_MISSING_DEFAULT_VALUE", path, "give it a default, or have it in both", "has no default in the reader and is missing in the writer"))
		}
	}
	return found
}
