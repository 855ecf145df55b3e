package records

import (
	"math"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/kafka"
)

// partitionID names a partition of a topic.
type partitionID = kafka.TopicPartition

// cursor tells how far a partition has been read.
type cursor struct {
	id   partitionID
	next int64 // The first offset that has not been read.
	end  int64 // The first offset that need not be read.
	done bool  // next has reached end, and it has been said.
}

// unbounded is the end of a cursor that has none.
const unbounded = math.MaxInt64

// cursors are those of a reader, by partition.
type cursors struct {
	all  map[partitionID]*cursor
	open int // Those not done.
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

// advance says that everything below next has been read.
func (c *cursors) advance(cur *cursor, next int64) {
	cur.next = max(cur.next, next)
	if !cur.done && cur.next >= cur.end {
		cur.done = true
		c.open--
	}
}

// partitionsOf returns all partitions of topics, or the chosen ones of each.
func partitionsOf(topics kadm.TopicDetails, chosen []int32) ([]partitionID, error) {
	var ids []partitionID
	for _, topic := range topics.Sorted() {
		numbers := partitionNumbers(topic)
		if len(chosen) > 0 {
			for _, p := range chosen {
				if _, ok := topic.Partitions[p]; !ok {
					return nil, noPartition(topic.Topic, p, len(numbers))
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
