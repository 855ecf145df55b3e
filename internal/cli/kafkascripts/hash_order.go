package kafkascripts

import (
	"cmp"
	"slices"
	"unicode/utf16"
)

// defaultHashCapacity is the initial capacity of a Java HashMap that was created without one.
const defaultHashCapacity = 16

// sortLikeHashMap sorts items into the order in which Java iterates over a HashMap with the given initial capacity,
// after the items were inserted in their current order. Kafka's tools print many lists in that order, and scripts
// compare their output with saved text.
func sortLikeHashMap[T any](items []T, capacity int, hashCode func(T) int32) {
	buckets := 1
	for buckets < capacity || len(items)*4 > buckets*3 {
		buckets *= 2
	}
	bucket := func(item T) uint32 {
		h := uint32(hashCode(item))
		return (h ^ h>>16) % uint32(buckets)
	}
	slices.SortStableFunc(items, func(a, b T) int { return cmp.Compare(bucket(a), bucket(b)) })
}

// stringHash returns the result of Java's String.hashCode.
func stringHash(s string) int32 {
	var h int32
	for _, unit := range utf16.Encode([]rune(s)) {
		h = 31*h + int32(unit)
	}
	return h
}
