package memo

import (
	"errors"
	"testing"
)

func TestCacheIsBounded(t *testing.T) {
	for size, limit := range map[int]int{0: maxEntries, maxBytes / 4: 4} {
		var c Cache[int, int]
		for i := range 3 * maxEntries {
			c.Put(i, -i, size)
			if value, ok := c.Get(i); !ok || value != -i || len(c.entries) > limit {
				t.Fatalf("size %d, entry %d: got %d, %t with %d entries", size, i, value, ok, len(c.entries))
			}
		}
	}
}

func TestFuncCachesResultsButNotErrors(t *testing.T) {
	calls := 0
	f := Func(func(string) (int, error) {
		calls++
		if calls == 1 {
			return 0, errors.ErrUnsupported
		}
		return calls, nil
	})
	for _, want := range []int{0, 2, 2} {
		if got, _ := f("key"); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
