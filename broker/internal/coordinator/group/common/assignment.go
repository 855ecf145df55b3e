package common

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// Partition is one partition of a topic.
type Partition struct {
	TopicID kafka.UUID
	Index   int32
}

// Compare orders partitions by topic ID and then by partition index.
func (p Partition) Compare(q Partition) int {
	return cmp.Or(bytes.Compare(p.TopicID[:], q.TopicID[:]), cmp.Compare(p.Index, q.Index))
}

// Assignment is a set of partitions, sorted by Partition.Compare.
type Assignment []Partition

// NewAssignment sorts and deduplicates the partitions in place, and returns them as an Assignment.
func NewAssignment(partitions []Partition) Assignment {
	slices.SortFunc(partitions, Partition.Compare)
	return slices.Compact(partitions)
}

// Has reports whether the partition is in the set.
func (a Assignment) Has(p Partition) bool {
	_, found := slices.BinarySearchFunc(a, p, Partition.Compare)
	return found
}

// Topics yields each topic ID with its partition indexes. The caller may keep the slices.
func (a Assignment) Topics() iter.Seq2[kafka.UUID, []int32] {
	return func(yield func(kafka.UUID, []int32) bool) {
		indexes, from := make([]int32, len(a)), 0
		for i, p := range a {
			indexes[i] = p.Index
			if end := i + 1; end == len(a) || a[end].TopicID != p.TopicID {
				if !yield(p.TopicID, indexes[from:end:end]) {
					return
				}
				from = end
			}
		}
	}
}

// CodeField encodes or decodes a as a field of a group record. The field is an array of topics, each with a topic ID
// and its partition indexes.
func (a *Assignment) CodeField(c *flex.Codec) {
	type topic struct {
		id      kafka.UUID
		indexes []int32
	}
	var topics []topic
	for id, indexes := range a.Topics() {
		topics = append(topics, topic{id, indexes})
	}
	flex.Array(c, &topics, 18, func(t *topic) {
		c.UUID(&t.id)
		c.Int32s(&t.indexes)
		c.Tags()
	})
	if !c.Decoding() {
		return
	}
	for _, t := range topics {
		for _, index := range t.indexes {
			*a = append(*a, Partition{t.id, index})
		}
	}
	*a = NewAssignment(*a)
}

// Target is the target assignment of one member of a consumer or share group.
type Target struct{ Partitions Assignment }

// Code implements Value.
func (v *Target) Code(c *flex.Codec) {
	v.Partitions.CodeField(c)
	c.Tags()
}
