package spelling

import "testing"

// A name of one or two letters must not match a candidate with which it shares no letter.
func TestShortNameIsNotMatchedToUnrelatedSuggestion(t *testing.T) {
	for name, want := range map[string]string{"x": "", "ab": "a", "qq": "", "orde": "orders"} {
		if got, _ := Nearest(name, []string{"a", "b", "orders"}); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}
