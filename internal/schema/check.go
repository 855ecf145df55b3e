package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// Policy determines how strictly JSON Schemas are compared.
type Policy string

// These are the compatibility policies. The empty Policy is equivalent to Strict.
const (
	Strict Policy = "STRICT"
	// Lenient checks JSON Schema compatibility on the assumption that documents contain only the properties that their
	// schema declares.
	Lenient Policy = "LENIENT"
)

// Difference is one reason why data written with one schema cannot be read with another schema.
type Difference struct {
	// Kind is the error type that Apache Avro or Confluent's registry uses, such as TYPE_MISMATCH.
	Kind string
	// Path identifies the field, for example Order.total or #/properties/total.
	Path string
	// Cause describes the incompatibility and is printed directly after Path. Hint explains how to fix it. Both call
	// the reader schema "the reader" and the writer schema "the writer".
	Cause, Hint string
}

const (
	maxDifferences = 20
	// maxSteps limits a comparison or validation to a few hundred milliseconds.
	maxSteps = 4_000_000
	// maxRecursion limits the recursion depth of a comparison or validation, including references that it follows.
	maxRecursion = 4 * maxDepth
)

// Check returns up to 20 reasons why data written with writer may not be readable with reader. It returns nil if the
// schemas are compatible. If the comparison exceeds its budget of steps, the schemas count as incompatible.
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
		return sorts.SortedStableFunc(slices.Values(s.source.Imports), byName)
	}
	return s.Type() == other.Type() && slices.Equal(imports(s), imports(other)) && s.Normalized() == other.Normalized()
}

// compare returns the reasons why data written with the schema writer cannot be read with the schema reader.
func compare(reader, writer *Schema, policy Policy) []Difference {
	if reader.Type() != writer.Type() {
		return newDifference("SCHEMA_TYPE_CHANGED", "the schema",
			"use a different subject", "is %s for the reader and %s for the writer", reader.Type(), writer.Type())
	}
	c := &comparison{policy: policy, pairs: map[[2]any]*pairResult{}}
	for {
		c.wrongAssumption = false
		found := reader.model.compareWith(writer.model, c)
		if c.patternErr != nil {
			return newDifference("PATTERN_NOT_EVALUATED", "the schema", "change that pattern",
				"cannot be compared because of %v", c.patternErr)
		}
		if c.exhausted() {
			return newDifference("TOO_COMPLEX", "the schema",
				"reduce the number of alternatives", "takes more than %d steps to compare", maxSteps)
		}
		if len(found) > 0 || !c.wrongAssumption {
			return found
		}
		maps.DeleteFunc(c.pairs, func(_ [2]any, v *pairResult) bool { return len(v.found) == 0 })
	}
}

// budget limits the work and the recursion depth of one traversal of a schema. If a limit is exceeded, the caller must
// discard the result of the traversal.
type budget struct{ steps, depth int }

func (b *budget) exhausted() bool { return b.steps > maxSteps }

// spend deducts steps from the work budget of a schema traversal, and reports whether the budget was sufficient.
func (b *budget) spend(steps int) bool {
	b.steps += steps
	return !b.exhausted()
}

// enter increases the recursion depth and deducts steps from the work budget. It reports whether both are still within
// their limits. The caller must call leave afterwards in either case.
func (b *budget) enter(steps int) bool {
	b.depth++
	if b.depth > maxRecursion {
		steps = maxSteps + 1
	}
	return b.spend(steps)
}

func (b *budget) leave() { b.depth-- }

// comparison holds the state of one compatibility check, which compares each pair of types once.
//
// When the check reaches a pair again through a recursive type, it assumes that the pair is compatible. If that
// assumption turns out to be wrong, other pairs may have passed incorrectly, so the check runs again.
type comparison struct {
	validation
	policy          Policy
	pairs           map[[2]any]*pairResult
	wrongAssumption bool
}

type pairResult struct {
	found   []Difference
	assumed bool
}

// pairSteps is the number of steps that a compatibility check is charged for caching the result of one pair of reader
// and writer types. Counting it toward maxSteps limits the size of that cache.
const pairSteps = 20

func (c *comparison) memoize(reader, writer any, compare func() []Difference) []Difference {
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
	v := new(pairResult)
	c.pairs[pair] = v
	v.found = slices.Clip(compare())
	c.spend(pairSteps * len(v.found))
	c.wrongAssumption = c.wrongAssumption || v.assumed && len(v.found) > 0
	return v.found
}

func newDifference(kind, path, hint, cause string, args ...any) []Difference {
	return []Difference{{Kind: kind, Path: path, Hint: hint, Cause: fmt.Sprintf(cause, args...)}}
}

// mergeDifferences appends the elements of more that are not yet in found, up to a total of maxDifferences.
func mergeDifferences(found, more []Difference) []Difference {
	for _, d := range more {
		if len(found) < maxDifferences && !slices.Contains(found, d) {
			found = append(found, d)
		}
	}
	return found
}
