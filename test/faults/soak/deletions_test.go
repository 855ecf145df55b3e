//go:build e2e

package soak

import (
	"fmt"
	"math"
	"sync"
	"time"

	"moldau.dev/moldau/test/harness/history"
)

// deletions tracks which records of a partition the broker is allowed to have deleted.
type deletions struct {
	mu sync.Mutex // mu guards the fields below.
	// marks maps record timestamps to offsets, with about one entry per second.
	marks map[history.Partition][]mark
	// trimmed holds, for each partition, the highest offset that the test has sent in a DeleteRecords request.
	trimmed map[history.Partition]int64
	// next holds, for each partition, the next offset that the consumer that verifies the records will read.
	next map[history.Partition]int64
}

type mark struct {
	timestamp time.Time
	offset    int64
}

func newDeletions() *deletions {
	return &deletions{
		marks:   map[history.Partition][]mark{},
		trimmed: map[history.Partition]int64{},
		next:    map[history.Partition]int64{},
	}
}

// recordWrite records the timestamp and offset of an acknowledged record.
func (d *deletions) recordWrite(p history.Partition, timestamp time.Time, offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	marks := d.marks[p]
	if n := len(marks); n > 0 && (timestamp.Sub(marks[n-1].timestamp) < time.Second || offset < marks[n-1].offset) {
		return
	}
	if len(marks) > 1000 {
		marks = append(marks[:0], marks[500:]...)
	}
	d.marks[p] = append(marks, mark{timestamp, offset})
}

// recordDeleteRequest records that a DeleteRecords request is about to be sent.
func (d *deletions) recordDeleteRequest(p history.Partition, before int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trimmed[p] = max(d.trimmed[p], before)
}

// recordVerified records the offset up to which a partition has been verified.
func (d *deletions) recordVerified(p history.Partition, next int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next[p] = next
}

// describeUnverified returns a message about a partition that the test's consumer has not read up to its end offset, or
// "" if there is no such partition.
func (d *deletions) describeUnverified(ends map[history.Partition]int64) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p, end := range ends {
		if d.next[p] < max(end, 0) && d.trimmed[p] < end && p.Topic != probeTopic && isPermanent(p.Topic) {
			return fmt.Sprintf("%v was read up to %d of %d", p, d.next[p], end)
		}
	}
	return ""
}

func isPermanent(topic string) bool {
	for _, t := range topics {
		if t.name == topic {
			return true
		}
	}
	return false
}

// deletableBelow returns the highest log start offset that partition p may have by now without having lost data.
func (d *deletions) deletableBelow(p history.Partition) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch p.Topic {
	case timedTopic:
		old, allowed := time.Now().Add(-timedRetention), int64(0)
		for _, m := range d.marks[p] {
			if m.timestamp.Before(old) {
				allowed = m.offset + 1
			}
		}
		// The test remembers record timestamps only about once per second. Allow the deletion of all records up to the
		// next remembered one, because they may also have passed retention.ms.
		for _, m := range d.marks[p] {
			if m.offset >= allowed {
				return m.offset
			}
		}
		return allowed
	case sizedTopic:
		// Allow any log start offset with size-based retention, because a separate check compares the log size with
		// retention.bytes.
		return math.MaxInt64
	case trimmedTopic:
		return d.trimmed[p]
	default:
		return 0
	}
}
