package history

import (
	"fmt"
	"maps"
	"sync"
)

// GroupPartition identifies a partition for which a consumer group commits offsets.
type GroupPartition struct {
	Group string
	Partition
}

// Commits tracks the offset commits of consumer groups. Group members must never commit a lower offset than before. It
// is safe for concurrent use.
type Commits struct {
	mu        sync.Mutex
	committed map[GroupPartition]int64 // committed holds the highest offset that a broker acknowledged or returned.
	attempted map[GroupPartition]int64 // attempted holds the highest offset that was sent in a commit request.
}

// NewCommits returns an empty Commits.
func NewCommits() *Commits {
	return &Commits{committed: map[GroupPartition]int64{}, attempted: map[GroupPartition]int64{}}
}

// Attempt records that an offset is about to be committed.
func (c *Commits) Attempt(g GroupPartition, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attempted[g] = max(c.attempted[g], offset)
}

// Acked records that an offset commit was acknowledged.
func (c *Commits) Acked(g GroupPartition, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.committed[g] = max(c.committed[g], offset)
}

// Snapshot returns the offsets that are known to be committed. A broker must not return lower offsets to any request
// that is sent after this call.
func (c *Commits) Snapshot() map[GroupPartition]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.committed)
}

// Clone returns an independent copy of c.
func (c *Commits) Clone() *Commits {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &Commits{committed: maps.Clone(c.committed), attempted: maps.Clone(c.attempted)}
}

// Check validates a committed offset that a broker returned (-1 if there is none). before is the Snapshot taken before
// the request was sent.
func (c *Commits) Check(g GroupPartition, offset int64, before map[GroupPartition]int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	least, known := before[g]
	switch {
	case known && offset < 0:
		return fmt.Errorf("group %s: the committed offset %d of %v is lost", g.Group, least, g.Partition)
	case offset < least && known:
		return fmt.Errorf("group %s: the committed offset of %v went back from %d to %d",
			g.Group, g.Partition, least, offset)
	case offset > c.attempted[g]:
		return fmt.Errorf("group %s: the committed offset of %v is %d, but the highest offset sent was %d",
			g.Group, g.Partition, offset, c.attempted[g])
	}
	if offset >= 0 {
		// Once a broker has returned a committed offset, later responses must not return a lower one.
		c.committed[g] = max(c.committed[g], offset)
	}
	return nil
}

// Deliveries tracks the records that were delivered to consumer groups. It is safe for concurrent use.
type Deliveries struct {
	mu    sync.Mutex
	ends  map[GroupPartition]int64
	count int64
}

// NewDeliveries returns an empty Deliveries.
func NewDeliveries() *Deliveries { return &Deliveries{ends: map[GroupPartition]int64{}} }

// Delivered records that a group member received the record at offset. Delivery is at least once, so Delivered returns
// an error if the group skipped an offset. Offsets below deletedBelow were deleted and may be skipped.
func (d *Deliveries) Delivered(g GroupPartition, offset, deletedBelow int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count++
	end := d.ends[g]
	d.ends[g] = max(end, offset+1)
	if offset > max(end, deletedBelow) {
		return fmt.Errorf("group %s: %v: offset %d was delivered, but offsets %d to %d were skipped",
			g.Group, g.Partition, offset, end, offset-1)
	}
	return nil
}

// Records returns the total number of records that were delivered to groups.
func (d *Deliveries) Records() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.count
}
