package jdk

import (
	"slices"
	"unicode/utf16"
)

// DefaultCapacity is the initial capacity of a java.util.HashMap that was created without one.
const DefaultCapacity = 16

// HashCode returns the result of Java's String.hashCode.
func HashCode(s string) (hash int32) {
	for _, r := range s {
		if utf16.RuneLen(r) == 2 {
			high, low := utf16.EncodeRune(r)
			hash = 31*hash + high
			r = low
		}
		hash = 31*hash + r
	}
	return hash
}

// SortAsHashMap is SortByBucket for a map with the default capacity and string keys.
func SortAsHashMap[T any](entries []T, key func(T) string) {
	SortByBucket(entries, DefaultCapacity, func(entry T) int32 { return HashCode(key(entry)) })
}

// SortByBucket takes entries in the order of their insertion into a java.util.HashMap with the given initial capacity,
// and sorts them into the order in which the map lists them.
func SortByBucket[T any](entries []T, capacity int, hashCode func(T) int32) {
	buckets := 1
	for buckets < capacity || len(entries)*4 > buckets*3 {
		buckets *= 2
	}
	// Each rank has the bucket in its high half, and the original position in its low half.
	ranks := make([]uint64, len(entries))
	for i, entry := range entries {
		hash := uint32(hashCode(entry))
		ranks[i] = uint64((hash^hash>>16)%uint32(buckets))<<32 | uint64(i)
	}
	slices.Sort(ranks)
	original := slices.Clone(entries)
	for i, rank := range ranks {
		entries[i] = original[uint32(rank)]
	}
}
