package sorts_test

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"moldau.dev/moldau/internal/base/sorts"
)

// entry has few different keys, so that its position shows the order of equal elements.
type entry struct{ key, position int }

func byKey(a, b entry) int { return cmp.Compare(a.key, b.key) }

func randomInput(n int) (entries []entry, numbers []int, names []string) {
	random := rand.New(rand.NewPCG(1, uint64(n)))
	for i := range n {
		key := random.IntN(n/2 + 1)
		entries, numbers, names = append(entries, entry{key, i}), append(numbers, key), append(names, strconv.Itoa(key))
	}
	return entries, numbers, names
}

// The comparison also distinguishes a nil slice from an empty one, as JSON and the Kafka protocol do.
func TestResultsEqualThoseOfPackageSlices(t *testing.T) {
	for n := range 200 {
		entries, numbers, names := randomInput(n)
		byName := map[string]bool{}
		for _, name := range names {
			byName[name] = true
		}
		all, descending := slices.Values(entries), func(a, b string) int { return cmp.Compare(b, a) }
		for name, results := range map[string][2]any{
			"numbers":     {sorts.Sorted(slices.Values(numbers)), slices.Sorted(slices.Values(numbers))},
			"strings":     {sorts.Sorted(slices.Values(names)), slices.Sorted(slices.Values(names))},
			"unstable":    {sorts.SortedFunc(all, byKey), slices.SortedFunc(all, byKey)},
			"stable":      {sorts.SortedStableFunc(all, byKey), slices.SortedStableFunc(all, byKey)},
			"keys":        {sorts.SortedKeys(byName), slices.Sorted(maps.Keys(byName))},
			"custom keys": {sorts.SortedKeysFunc(byName, descending), slices.SortedFunc(maps.Keys(byName), descending)},
		} {
			if got, want := results[0], results[1]; !reflect.DeepEqual(got, want) {
				t.Fatalf("%s, %d elements: got %#v, want %#v", name, n, got, want)
			}
		}
	}
}

func TestNaNIsSortedFirst(t *testing.T) {
	values := []float64{2, math.NaN(), 1}
	sorts.Sort(values)
	if !math.IsNaN(values[0]) || values[1] != 1 || values[2] != 2 {
		t.Errorf("got %v, want [NaN 1 2]", values)
	}
}

func BenchmarkSort(b *testing.B) {
	entries, numbers, names := randomInput(1000)
	compareSorts(b, "strings", names, slices.Sort, sorts.Sort)
	compareSorts(b, "numbers", numbers, slices.Sort, sorts.Sort)
	compareSorts(b, "structs", entries,
		func(s []entry) { slices.SortFunc(s, byKey) }, func(s []entry) { sorts.SortFunc(s, byKey) })
}

func compareSorts[E any](b *testing.B, name string, input []E, standard, replacement func([]E)) {
	for label, sort := range map[string]func([]E){"slices": standard, "sorts": replacement} {
		b.Run(name+"/"+label, func(b *testing.B) {
			s := make([]E, len(input))
			for b.Loop() {
				copy(s, input)
				sort(s)
			}
		})
	}
}
