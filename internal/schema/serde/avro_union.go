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

// isChoice reports whether t is a union with more than one non-null branch.
func (t *avroType) isChoice() bool {
	return t.kind == "union" && (len(t.types) > 2 || len(t.types) == 2 && t.types[0].kind != "null" && t.types[1].kind != "null")
}

func (t *avroType) isFloat() bool { return t.kind == "float" || t.kind == "double" }

// contains reports whether matches is true for t or for a type nested in t.
func (t *avroType) contains(matches func(*avroType) bool, seen map[*avroType]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	return matches(t) ||
		slices.ContainsFunc(t.types, func(inner *avroType) bool { return inner.contains(matches, seen) })
}

// prepareDocument rewrites or rejects the parts of a JSON document that the Avro library would encode incorrectly or
// slowly:
//
//   - It names the branch of each union that has several non-null branches, and rejects a value that matches several.
//     The library would use the first possible branch. Of two records it would always use the first, and drop the
//     fields of the other.
//   - It rejects null for a float or double. The library would write NaN.
//   - It limits the sum of the exponents of decimals. The library computes each power of ten.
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

// documentPreparer modifies a document in place. It records its first error, and leaves other invalid input for the
// Avro library to reject.
type documentPreparer struct {
	// spent counts the steps of work and the bytes of the added branch names.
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
			size, _ := strconv.ParseUint(strings.TrimLeft(exponent, "+-"), 10, 30) // ParseUint returns the maximum for an exponent that is out of range.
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
	if branch, name := t.namedBranch(members); branch != nil {
		members[name] = n.value(branch, members[name])
		return v
	}
	candidates := slices.DeleteFunc(slices.Clone(t.types), func(branch *avroType) bool {
		return branch.kind == "null" || t.isChoice() && !branch.couldMatch(v)
	})
	// Prefer the record whose fields are all present, because decoded documents always have all fields.
	if complete := slices.DeleteFunc(slices.Clone(candidates), func(branch *avroType) bool {
		return branch.kind != "map" && len(branch.names) != len(members)
	}); members != nil && len(complete) == 1 {
		candidates = complete
	}
	switch {
	case len(candidates) > 1:
		n.err = fmt.Errorf(`%.80s matches both %s and %s in its union: name the branch, as in {"%[3]s": …}`, Marshal(v), candidates[0], candidates[1])
	case len(candidates) == 0:
		n.err = fmt.Errorf("%.80s matches no branch of its union", Marshal(v))
	case !t.isChoice():
		return n.value(candidates[0], v)
	case n.spend(len(candidates[0].name)):
		return map[string]any{candidates[0].String(): n.value(candidates[0], v)}
	}
	return v
}

// namedBranch returns the union branch that the only member of an object names, with or without its namespace. It also
// returns the name of that member.
func (t *avroType) namedBranch(members map[string]any) (*avroType, string) {
	if len(members) != 1 {
		return nil, ""
	}
	for name, member := range members {
		i := slices.IndexFunc(t.types, func(branch *avroType) bool { return branch.String() == name })
		if i < 0 {
			i = slices.IndexFunc(t.types, func(branch *avroType) bool { return strings.HasSuffix(branch.name, "."+name) })
		}
		// The member is not a branch name if the branch needs an object and the member has another type. It may then be
		// a record field with the same name as a record, or the map key "map".
		if _, isObject := member.(map[string]any); i >= 0 && (isObject || !t.types[i].couldMatch(map[string]any{})) {
			return t.types[i], name
		}
	}
	return nil, ""
}

// couldMatch reports whether the JSON value v could be of type t. It does not check nested values.
func (t *avroType) couldMatch(v any) bool {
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
