package records

import (
	"math"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/kafka"
)

// partitionID identifies a partition of a topic.
type partitionID = kafka.TopicPartition

// cursor tracks the read position in one partition.
type cursor struct {
	id   partitionID
	next int64 // next is the first offset that has not been read.
	end  int64 // end is the offset at which reading stops (exclusive).
	done bool  // done is true once the partition has been read up to its end offset.
}

// unbounded is the end offset of a partition that is consumed indefinitely.
const unbounded = math.MaxInt64

// cursors tracks the read position and the end offset of each partition that is being consumed.
type cursors struct {
	all  map[partitionID]*cursor
	open int // open is the number of partitions that have not been read up to their end offsets.
}

func newCursors() *cursors { return &cursors{all: map[partitionID]*cursor{}} }

func (c *cursors) add(id partitionID, next, end int64) {
	c.remove(id)
	cur := &cursor{id: id, next: next, end: end}
	c.all[id] = cur
	c.open++
	c.advance(cur, next)
}

func (c *cursors) remove(id partitionID) {
	if cur, ok := c.all[id]; ok && !cur.done {
		c.open--
	}
	delete(c.all, id)
}

// advance moves a partition's read position to the offset next, and marks the partition as done at its end offset.
func (c *cursors) advance(cur *cursor, next int64) {
	cur.next = max(cur.next, next)
	if !cur.done && cur.next >= cur.end {
		cur.done = true
		c.open--
	}
}

// partitionsOf returns the chosen partitions of each topic, or all partitions if chosen is empty.
func partitionsOf(topics kadm.TopicDetails, chosen []int32) ([]partitionID, error) {
	var ids []partitionID
	for _, topic := range topics.Sorted() {
		numbers := partitionNumbers(topic)
		if len(chosen) > 0 {
			for _, p := range chosen {
				if _, ok := topic.Partitions[p]; !ok {
					return nil, errNoPartition(topic.Topic, p, len(numbers))
				}
			}
			numbers = chosen
		}
		for _, p := range numbers {
			ids = append(ids, partitionID{Topic: topic.Topic, Partition: p})
		}
	}
	return ids, nil
}
