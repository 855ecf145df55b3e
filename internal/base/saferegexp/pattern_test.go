package saferegexp

import (
	"strings"
	"testing"
)

func TestFullMatchRequiresEntireName(t *testing.T) {
	for expression, want := range map[string]bool{
		"l|list.*?":     true,
		"list":          false,
		"isted":         false,
		`[\w.-]{1,249}`: true,
	} {
		if matches, err := CompileFullMatch(expression); err != nil || matches("listed") != want {
			t.Errorf("%s: %v, want %v", expression, err, want)
		}
	}
	for _, expression := range []string{"(", strings.Repeat("x{1000}", 100), strings.Repeat("(?i)", maxSize)} {
		if _, err := CompileFullMatch(expression); err == nil {
			t.Errorf("Whole(%.20s) succeeded, want an error", expression)
		}
	}
}
