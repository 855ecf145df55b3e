// Package sorts has the sorting functions of package slices in a form that is cheap to compile.
//
// Go compiles the whole algorithm of package slices again in each package that calls it, and for each element type.
// The functions here call package sort, whose copy of the algorithm is compiled once. Their results equal those of
// package slices. Strings are sorted equally fast, but other types take about twice as long: see BenchmarkSort.
// Therefore, use package slices in code that sorts for each record or request, or whose time is dominated by sorting.
package sorts

import (
	"cmp"
	"iter"
	"slices"
	"sort"
)

// Sort sorts s in ascending order, like [slices.Sort].
func Sort[S ~[]E, E cmp.Ordered](s S) {
	if strings, ok := any([]E(s)).([]string); ok {
		sort.Strings(strings)
		return
	}
	sort.Slice(s, func(i, j int) bool { return cmp.Less(s[i], s[j]) })
}

// SortFunc sorts s in the ascending order that compare defines, like [slices.SortFunc].
func SortFunc[S ~[]E, E any](s S, compare func(a, b E) int) {
	sort.Slice(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}

// SortStableFunc is like SortFunc, but keeps the order of equal elements.
func SortStableFunc[S ~[]E, E any](s S, compare func(a, b E) int) {
	sort.SliceStable(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}

// Sorted returns the values of seq in ascending order, like [slices.Sorted]. It returns nil if seq is empty.
func Sorted[E cmp.Ordered](seq iter.Seq[E]) []E {
	s := slices.Collect(seq)
	Sort(s)
	return s
}

// SortedFunc is like Sorted, but compare defines the order.
func SortedFunc[E any](seq iter.Seq[E], compare func(a, b E) int) []E {
	s := slices.Collect(seq)
	SortFunc(s, compare)
	return s
}

// SortedStableFunc is like SortedFunc, but keeps the order of equal values.
func SortedStableFunc[E any](seq iter.Seq[E], compare func(a, b E) int) []E {
	s := slices.Collect(seq)
	SortStableFunc(s, compare)
	return s
}

// SortedKeys returns the keys of m in ascending order. It returns nil if m is empty.
func SortedKeys[M ~map[K]V, K cmp.Ordered, V any](m M) []K {
	s := keys(m)
	Sort(s)
	return s
}

// SortedKeysFunc is like SortedKeys, but compare defines the order.
func SortedKeysFunc[M ~map[K]V, K comparable, V any](m M, compare func(a, b K) int) []K {
	s := keys(m)
	SortFunc(s, compare)
	return s
}

func keys[M ~map[K]V, K comparable, V any](m M) []K {
	if len(m) == 0 {
		return nil
	}
	s := make([]K, 0, len(m))
	for key := range m {
		s = append(s, key)
	}
	return s
}
