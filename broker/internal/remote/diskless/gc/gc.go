// Package gc decides which objects of diskless topics are deleted (ADR 25). It is a core. Package diskless lists the
// store, calls the brokers, and deletes the objects. Apache Kafka has no counterpart.
//
// One broker runs a Collector, and every broker has a Fence. A round is one pass of the Collector: it lists the store,
// and asks every broker which objects its logs refer to. An unused object is deleted in the third round after its
// upload:
//
//  1. A listing shows the object. Its references have until the next round to reach their leaders.
//  2. Every registered broker promises to append no further reference to it, and then reports that it has none.
//  3. Every broker does so again.
//
// The brokers do not report at the same instant, so replication could carry a reference from a broker that reports
// later to one that has reported already. Both reports then miss the reference only if the sender drops it before its
// own report. A broker drops a reference in three cases:
//
//   - Its records have been copied to a remote segment, or have been deleted. No replica needs the object any longer.
//   - The replica has moved to another broker. The round then does not count.
//   - The broker has lost its disk, or the replica has moved away and back within one round. Step 3 covers this case.
//
// Step 3 also lets reads in progress finish.
//
// An unused object stays unused, unless a partition that has lost all its replicas recovers its references from the
// journal. Round.Keep keeps the object until then. It is therefore safe if two brokers run a Collector, or if one of
// them is paused.
package gc

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// ErrMoved means that a round does not count, because a replica has moved or a broker has been added.
var ErrMoved = errors.New("replicas have moved during the search; the next one will try again")

// Object is an entry in a listing of the store.
type Object struct {
	ID record.ObjectID
	objstore.Object
}

// Collector holds the state between two rounds. The zero value has seen no object. It is not safe for concurrent use.
//
// A round calls Begin, Round.Report for each broker, Round.Keep and Finish, in this order. If any step fails, the
// caller drops the Round, which then does not count.
type Collector struct {
	// listed holds the objects of the last listing, without those that have been deleted since.
	listed map[record.ObjectID]objstore.Object
	// unused holds the objects that the last finished round has found unused.
	unused map[record.ObjectID]bool
}

// Round is a search for unused objects that is in progress.
type Round struct {
	// image is the metadata at the start, and hasReported holds those of its brokers that have reported.
	image       *metadata.Image
	hasReported map[kafka.NodeID]bool
	// candidates holds the objects that two listings in a row have shown, and for which no use has been found yet.
	candidates []Object
}

// Begin starts a round with a complete listing of the store, and with metadata that was read after the listing.
func (c *Collector) Begin(listing []Object, image *metadata.Image) *Round {
	r := &Round{image: image, hasReported: map[kafka.NodeID]bool{}}
	listed := make(map[record.ObjectID]objstore.Object, len(listing))
	for _, o := range listing {
		listed[o.ID] = o.Object
		if _, isOld := c.listed[o.ID]; isOld {
			r.candidates = append(r.candidates, o)
		}
	}
	c.listed = listed
	return r
}

// HasCandidates reports whether any object may still be unused. Once it reports false, the caller may skip to Finish.
func (r *Round) HasCandidates() bool { return len(r.candidates) > 0 }

// Candidates returns a superset of the objects that may still be unused. Each broker must pass it to Fence.Raise before
// it collects its references.
func (r *Round) Candidates() (set segment.ObjectSet) {
	for _, o := range r.candidates {
		set.Add(o.ID)
	}
	return set
}

// Report records the objects that the logs of a broker refer to.
func (r *Round) Report(broker kafka.NodeID, referenced segment.ObjectSet) {
	r.hasReported[broker] = true
	r.candidates = slices.DeleteFunc(r.candidates, func(o Object) bool { return referenced.Contains(o.ID) })
}

// Keep records the objects that a restore needs. isKept must reflect a time after the last report.
func (r *Round) Keep(isKept func(objstore.Object, record.ObjectID) bool) {
	r.candidates = slices.DeleteFunc(r.candidates, func(o Object) bool { return isKept(o.Object, o.ID) })
}

// Finish ends a round, and returns the objects to delete in the order of the listing. current must have all metadata
// that was committed before the last report. It may be nil if the round has no candidates.
//
// Finish fails if a broker has not reported, and with ErrMoved. The round then does not count.
func (c *Collector) Finish(r *Round, current *metadata.Image) (deletions []record.ObjectID, _ error) {
	if r.HasCandidates() {
		for b := range r.image.Brokers() {
			if !r.hasReported[b.ID] {
				return nil, fmt.Errorf("broker %d has not reported which objects it needs", b.ID)
			}
		}
		if !hasSamePlacement(r.image, current) {
			return nil, ErrMoved
		}
	}
	unused := make(map[record.ObjectID]bool, len(r.candidates))
	for _, o := range r.candidates {
		unused[o.ID] = true
		if c.unused[o.ID] {
			deletions = append(deletions, o.ID)
		}
	}
	c.unused = unused
	return deletions, nil
}

// hasSamePlacement reports whether no broker has been added, and no replica has been moved, between two images.
func hasSamePlacement(before, after *metadata.Image) bool {
	for b := range after.Brokers() {
		if before.Broker(b.ID) == nil {
			return false
		}
	}
	for old := range before.Topics() {
		topic := after.TopicByID(old.ID)
		if topic == nil || topic == old {
			continue
		}
		for index, p := range old.Partitions() {
			if !slices.Equal(p.Replicas, topic.Partition(index).Replicas) {
				return false
			}
		}
	}
	return true
}

// Forget records that objects have been deleted.
func (c *Collector) Forget(deleted []record.ObjectID) {
	for _, id := range deleted {
		delete(c.listed, id)
	}
}

// Usage returns the number of the listed objects that have not been deleted, their size in bytes, and the upload time
// of the oldest one. That time is zero if there is no object.
func (c *Collector) Usage() (n int, size int64, oldest time.Time) {
	for _, o := range c.listed {
		size += o.Size
		if oldest.IsZero() || o.Modified.Before(oldest) {
			oldest = o.Modified
		}
	}
	return len(c.listed), size, oldest
}

// Fence holds a broker's promises to append no further references to some objects. The zero value refuses no object.
// It is not safe for concurrent use.
//
// A Fence need not outlast its process, because a batch is appended only in the leader epoch in which it was received.
type Fence struct {
	// last holds the highest refused sequence number of each writer. Sequence numbers are positive.
	last map[record.WriterID]int64
}

// Raise makes the fence refuse the candidates, and all earlier objects of their writers.
func (f *Fence) Raise(candidates segment.ObjectSet) {
	if f.last == nil {
		f.last = map[record.WriterID]int64{}
	}
	for _, r := range candidates {
		f.last[r.Writer] = max(f.last[r.Writer], r.Last)
	}
}

// Refuses reports whether a leader must reject a new reference to an object.
func (f *Fence) Refuses(id record.ObjectID) bool { return id.Sequence <= f.last[id.Writer] }
