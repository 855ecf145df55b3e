package serde

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// isChoice tells a union that has more than null and one other type.
func (t *avroType) isChoice() bool {
	return t.kind == "union" && (len(t.types) > 2 || len(t.types) == 2 && t.types[0].kind != "null" && t.types[1].kind != "null")
}

func (t *avroType) isFloat() bool { return t.kind == "float" || t.kind == "double" }

// contains reports whether matches is true for t or for a type inside it.
func (t *avroType) contains(matches func(*avroType) bool, seen map[*avroType]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	return matches(t) ||
		slices.ContainsFunc(t.types, func(inner *avroType) bool { return inner.contains(matches, seen) })
}

// prepareDocument rewrites or refuses the parts of a document that the library would encode wrongly or slowly:
//
//   - It names the branch of each choice, and refuses a value that fits several. The library would take the first
//     branch that it can. Of two records it would always take the first, and drop the fields of the other.
//   - It refuses null for a float or double. The library would write NaN.
//   - It bounds the sum of the exponents of decimals. The library computes each power of ten.
func prepareDocument(root *avroType, document []byte) ([]byte, error) {
	if !json.Valid(document) {
		return nil, json.Unmarshal(document, new(any))
	}
	var n documentPreparer
	tree := n.value(root, (&Data{Type: JSON, Bytes: document}).tree())
	if n.err != nil {
		return nil, n.err
	}
	return Marshal(tree), nil
}

// documentPreparer changes a document in place. It keeps its first error, and leaves other faults to the library.
type documentPreparer struct {
	// spent counts steps, and the bytes of the names that it adds.
	spent int
	err   error
}

func (n *documentPreparer) spend(steps int) bool {
	if n.spent += steps; n.spent > maxJSON {
		n.err = cmp.Or(n.err, errTooLarge)
	}
	return n.err == nil
}

func (n *documentPreparer) value(t *avroType, v any) any {
	switch members := as[map[string]any](v); t.kind {
	case "union":
		return n.union(t, v)
	case "float", "double":
		if v == nil {
			n.err = cmp.Or(n.err, fmt.Errorf("null is not a %s: send a number, or add null to the type", t.kind))
		}
	case "bytes", "fixed":
		if _, exponent, ok := strings.Cut(strings.ToLower(string(as[json.Number](v))), "e"); ok {
			size, _ := strconv.ParseUint(strings.TrimLeft(exponent, "+-"), 10, 30) // Out of range, it is the maximum.
			n.spend(int(size))
		}
	case "array":
		for i, item := range as[[]any](v) {
			v.([]any)[i] = n.value(t.types[0], item)
		}
	case "map":
		for name, member := range members {
			members[name] = n.value(t.types[0], member)
		}
	case "record", "error":
		for name, member := range members {
			if i, ok := t.index[name]; ok {
				members[name] = n.value(t.types[i], member)
			}
		}
	}
	return v
}

func (n *documentPreparer) union(t *avroType, v any) any {
	members := as[map[string]any](v)
	if v == nil || !n.spend(len(t.types)*(1+len(members)+len(as[string](v))/64)) {
		return v
	}
	if branch, name := t.namedIn(members); branch != nil {
		members[name] = n.value(branch, members[name])
		return v
	}
	fitting := slices.DeleteFunc(slices.Clone(t.types), func(branch *avroType) bool {
		return branch.kind == "null" || t.isChoice() && !branch.resembles(v)
	})
	// What was read has all the fields of its record.
	if whole := slices.DeleteFunc(slices.Clone(fitting), func(branch *avroType) bool {
		return branch.kind != "map" && len(branch.names) != len(members)
	}); members != nil && len(whole) == 1 {
		fitting = whole
	}
	switch {
	case len(fitting) > 1:
		n.err = fmt.Errorf(`%.80s fits %s and %s in its union: name the branch, as in {"%[3]s": …}`, Marshal(v), fitting[0], fitting[1])
	case len(fitting) == 0:
		n.err = fmt.Errorf("%.80s fits no branch of its union", Marshal(v))
	case !t.isChoice():
		return n.value(fitting[0], v)
	case n.spend(len(fitting[0].name)):
		return map[string]any{fitting[0].String(): n.value(fitting[0], v)}
	}
	return v
}

// namedIn returns the branch that is the only member's name, in full or else without its namespace.
func (t *avroType) namedIn(members map[string]any) (*avroType, string) {
	if len(members) != 1 {
		return nil, ""
	}
	for name, member := range members {
		i := slices.IndexFunc(t.types, func(branch *avroType) bool { return branch.String() == name })
		if i < 0 {
			i = slices.IndexFunc(t.types, func(branch *avroType) bool { return strings.HasSuffix(branch.name, "."+name) })
		}
		// Else it is a record with a field that is called as a record is, or a map with the key "map".
		if _, isObject := member.(map[string]any); i >= 0 && (isObject || !t.types[i].resembles(map[string]any{})) {
			return t.types[i], name
		}
	}
	return nil, ""
}

// resembles reports whether a value may be of a type, by its outermost level.
func (t *avroType) resembles(v any) bool {
	switch v := v.(type) {
	case bool:
		return t.kind == "boolean"
	case json.Number:
		n, err := v.Int64()
		return t.kind == "float" || t.kind == "double" || t.decimal > 0 && (t.kind == "bytes" || t.kind == "fixed") ||
			err == nil && (t.kind == "long" || t.kind == "int" && n == int64(int32(n)))
	case string:
		_, isSymbol := t.index[v]
		return t.kind == "string" || t.kind == "bytes" || t.kind == "enum" && isSymbol || t.kind == "fixed" && int64(utf8.RuneCountInString(v)) == t.size ||
			(t.kind == "float" || t.kind == "double") && (v == "NaN" || strings.TrimPrefix(v, "-") == "Infinity")
	case []any:
		return t.kind == "array"
	}
	for name := range as[map[string]any](v) {
		if _, isField := t.index[name]; !isField {
			return t.kind == "map"
		}
	}
	return t.kind == "map" || t.kind == "record" || t.kind == "error"
}
