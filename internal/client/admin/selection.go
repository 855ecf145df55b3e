package admin

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// Selection selects topics, groups or users.
type Selection struct {
	// Names lists exact names, or regular expressions if Regex is set. If an entry matches nothing, the operation
	// continues with the other entries and reports a partial failure.
	Names []string
	// Regex indicates that Names holds regular expressions, each of which must match a whole name.
	Regex bool
}

// resolve returns the sorted elements of names that the selection matches, and an error for each entry of the selection
// that matches nothing. noun is the resource type for error messages, such as "topic".
func (sel Selection) resolve(names []string, noun string) ([]string, failures, error) {
	var picked []string
	var failed failures
	if sel.Regex && len(sel.Names) == 0 {
		return nil, nil, invalidf("--regex has no effect without an expression as an argument")
	}
	for _, arg := range sel.Names {
		if !sel.Regex {
			if !slices.Contains(names, arg) {
				failed = append(failed, unknownName(noun, arg, names))
				continue
			}
			picked = append(picked, arg)
			continue
		}
		pattern, err := client.CompileNamePattern(arg)
		if err != nil {
			return nil, nil, invalidf("%w", err)
		}
		before := len(picked)
		for _, name := range names {
			if pattern.MatchString(name) {
				picked = append(picked, name)
			}
		}
		if len(picked) == before {
			failed = append(failed, notFoundf("no %s matches %q", noun, arg))
		}
	}
	sorts.Sort(picked)
	return slices.Compact(picked), failed, nil
}

// filterNames returns the names that match one of the regular expressions, or all names if there is no expression.
func filterNames(names, patterns []string) ([]string, error) {
	if len(patterns) == 0 {
		return names, nil
	}
	matched, _, err := Selection{Names: patterns, Regex: true}.resolve(names, "")
	return matched, err
}

// matches reports whether wanted is empty or contains value, ignoring case.
func matches(wanted []string, value string) bool {
	return len(wanted) == 0 || slices.ContainsFunc(wanted, func(w string) bool { return strings.EqualFold(w, value) })
}

// excludes reports whether filter is not empty and does not contain value.
func excludes[T comparable](filter []T, value T) bool {
	return len(filter) > 0 && !slices.Contains(filter, value)
}
