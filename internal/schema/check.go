package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Policy says how strictly JSON Schemas are compared.
type Policy string

// The policies. The empty one is Strict.
const (
	Strict Policy = "STRICT"
	// Lenient trusts that documents have no properties but those that their schema names.
	Lenient Policy = "LENIENT"
)

// Difference is one reason why a reader cannot read what a writer wrote.
type Difference struct {
	// Kind is the word that Apache Avro or Confluent's registry has for it.
	Kind string
	// Path names the field: Order.total, or #/properties/total.
	Path string
	// Cause and Hint are halves of a sentence. They speak of "the reader" and "the writer".
	Cause, Hint string
}

const (
	maxDifferences = 20
	// maxSteps bounds a comparison or validation to some tenths of a second.
	maxSteps = 4_000_000
	// maxWalk bounds how deep it follows references.
	maxWalk = 4 * maxDepth
)

// Check returns the first 20 reasons why data written with writer may not be readable with reader:
// none if they are compatible. Schemas whose comparison outruns its budget are not.
//
// A schema is always compatible with itself and with its normalized form, however complex it is.
func Check(reader, writer *Schema, policy Policy) []Difference {
	found := compare(reader, writer, policy)
	if len(found) > 0 && reader.equivalent(writer) {
		return nil
	}
	return found
}

// equivalent reports whether two schemas have the same normalized text and the same imports.
func (s *Schema) equivalent(other *Schema) bool {
	imports := func(s *Schema) []Import {
		byName := func(a, b Import) int { return strings.Compare(a.Name, b.Name) }
		return slices.SortedStableFunc(slices.Values(s.source.Imports), byName)
	}
	return s.Type() == other.Type() && slices.Equal(imports(s), imports(other)) && s.Normalized() == other.Normalized()
}

// compare compares the structures of two schemas.
func compare(reader, writer *Schema, policy Policy) []Difference {
	if reader.Type() != writer.Type() {
		return differ("SCHEMA_TYPE_CHANGED", "the schema", "use another subject", "is %s for the reader and %s for the writer", reader.Type(), writer.Type())
	}
	c := &comparison{policy: policy, pairs: map[[2]any]*verdict{}}
	for {
		c.misled = false
		found := reader.model.reads(writer.model, c)
		if c.patternErr != nil {
			return differ("PATTERN_NOT_EVALUATED", "the schema", "change that pattern",
				"cannot be compared because of %v", c.patternErr)
		}
		if c.spent() {
			return differ("TOO_COMPLEX", "the schema", "give it fewer alternatives", "takes more than %d steps to compare", maxSteps)
		}
		if len(found) > 0 || !c.misled {
			return found
		}
		maps.DeleteFunc(c.pairs, func(_ [2]any, v *verdict) bool { return len(v.found) == 0 })
	}
}

// budget counts the work of one walk. Once it is spent the walk's result means nothing.
type budget struct{ steps, depth int }

func (b *budget) spent() bool { return b.steps > maxSteps }

// spend reports whether there were that many steps left.
func (b *budget) spend(steps int) bool {
	b.steps += steps
	return !b.spent()
}

// enter goes one level down, if it may. Either way leave must follow.
func (b *budget) enter(steps int) bool {
	if b.depth++; b.depth > maxWalk {
		steps = maxSteps + 1
	}
	return b.spend(steps)
}

func (b *budget) leave() { b.depth-- }

// comparison compares each pair of types once. A pair that is met inside itself is assumed to be
// compatible; if it then is not, what passed meanwhile is in doubt, and Check goes round again.
type comparison struct {
	validation
	policy Policy
	pairs  map[[2]any]*verdict
	misled bool
}

type verdict struct {
	found   []Difference
	assumed bool
}

// pairSteps is the price of a pair: it bounds the memory of a comparison too.
const pairSteps = 20

func (c *comparison) once(reader, writer any, compare func() []Difference) []Difference {
	pair := [2]any{reader, writer}
	if v, ok := c.pairs[pair]; ok {
		c.spend(1 + len(v.found))
		v.assumed = true
		return v.found
	}
	defer c.leave()
	if !c.enter(pairSteps) {
		return nil
	}
	v := new(verdict)
	c.pairs[pair] = v
	v.found = slices.Clip(compare())
	c.spend(pairSteps * len(v.found))
	c.misled = c.misled || v.assumed && len(v.found) > 0
	return v.found
}

func differ(kind, path, hint, cause string, args ...any) []Difference {
	return []Difference{{Kind: kind, Path: path, Hint: hint, Cause: fmt.Sprintf(cause, args...)}}
}

// gather adds what is not yet found, up to maxDifferences.
func gather(found, more []Difference) []Difference {
	for _, d := range more {
		if len(found) < maxDifferences && !slices.Contains(found, d) {
			found = append(found, d)
		}
	}
	return found
}
