package schema

import (
	"errors"
	"strings"
	"testing"
)

func TestCacheEvictsLeastRecentlyUsedSources(t *testing.T) {
	cache := Cache[string]{MaxSize: 2 * Source{Text: "a"}.Size()}
	var parsed string
	parse := func(s Source) (string, error) {
		parsed += s.Text[:1]
		if s.Text == "!" {
			return "", errors.New("invalid")
		}
		return s.Text, nil
	}
	large := strings.Repeat("L", cache.MaxSize)
	for _, text := range []string{"a", "b", "a", "c", "a", "b", large, large, "!", "!", "a", "b"} {
		if got, err := cache.Get(Source{Text: text}, parse); err == nil && got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	if want := "abcbLL!!"; parsed != want {
		t.Errorf("got cache misses for %q, want %q", parsed, want)
	}
}

func TestSourceHashCoversAllFields(t *testing.T) {
	seen := map[Hash]Source{}
	for _, s := range []Source{
		{Text: "ab"},
		{Text: "ab", Lax: true},
		{Text: "ab", Type: JSON},
		{Text: "a", Imports: []Import{{"b", ""}}},
		{Text: "a", Imports: []Import{{"", "b"}}},
	} {
		if other, ok := seen[s.Hash()]; ok {
			t.Errorf("%+v and %+v have the same hash", s, other)
		}
		seen[s.Hash()] = s
	}
}
