package saferegexp

import (
	"errors"
	"strings"
	"testing"
)

func TestWideCaseInsensitiveRangesAreRejected(t *testing.T) {
	for expression, want := range map[string]error{
		"(?i)orders-[a-z]+-[0-9]+":                          nil,
		"[" + strings.Repeat("B-\U0001e942", 10) + "]":      nil,
		"(?i)[" + strings.Repeat("B-\U0001e942", 10) + "]":  errTooLarge,
		"(?si:[" + strings.Repeat(`B-\x{1e942}`, 10) + "])": errTooLarge,
	} {
		if _, err := CompileFullMatch(expression); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", expression, err, want)
		}
	}
}
