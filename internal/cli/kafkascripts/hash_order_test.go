package kafkascripts

import (
	"slices"
	"testing"
)

func TestListsAreSortedLikeAJavaHashMap(t *testing.T) {
	names := []string{"apple", "banana", "cherry"}
	sortLikeHashMap(names, defaultHashCapacity, stringHash)
	if want := []string{"banana", "apple", "cherry"}; !slices.Equal(names, want) {
		t.Errorf("got %v, want %v", names, want)
	}
}
