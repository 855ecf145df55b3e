package quorum

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
)

// notLeaderPause is how long a node is held that already knows all that this one knows of the
// leader: while there is none, Apache Kafka's brokers ask again as fast as they are answered.
const notLeaderPause = 100 * time.Millisecond

// FetchOptions say how far a node is that follows the metadata log, a broker mostly.
type FetchOptions struct {
	Node             kafka.NodeID
	DirectoryID      kafka.UUID
	Epoch            kafka.LeaderEpoch // The newest that it knows of.
	Offset           kafka.Offset
	LastFetchedEpoch kafka.LeaderEpoch // Of the record before Offset, 0 if there is none.
	HighWatermark    kafka.Offset      // As the node knows it, -1 if it does not.
	MaxBytes         int
	MaxWait          time.Duration
	// MinPriority is the lowest priority of records for which the node's disk has room.
	MinPriority metadatalog.Priority
}

// Fetched is what a node is told that follows the log. Leader and Epoch are always set.
type Fetched struct {
	Leader kafka.NodeID // kafka.NoNode if there is none.
	Epoch  kafka.LeaderEpoch
	Err    error // FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER, or a failed read.
	// HighWatermark is -1 until the leader has committed something itself: before that it may
	// know less than its predecessor has told, and nobody may see the high watermark go back.
	HighWatermark  kafka.Offset
	LogStartOffset kafka.Offset
	Records        []byte // Whole batches, but the last may be cut. All are committed.
	// Snapshot is set if the node has to go on from there.
	Snapshot *snapshot.ID
	// Diverging is set if the node has records that are not in the log: an epoch that both may
	// have, and where that ends.
	Diverging *snapshot.ID
}

// Fetch gives what follows in the log as soon as there is something, or MaxWait has passed.
//
// Differs from Kafka: there observers are sent records that are not committed yet, and then
// have to be told separately when they are.
func (q *Quorum) Fetch(ctx context.Context, o FetchOptions) Fetched {
	began := time.Now()
	for {
		changed := q.changes.next()
		f := q.fetch(o)
		left := f.patience(o) - time.Since(began)
		if left <= 0 {
			return f
		}
		timer := time.NewTimer(left)
		select {
		case <-changed:
			timer.Stop()
			continue
		case <-timer.C:
		case <-q.stopped:
		case <-ctx.Done():
		}
		timer.Stop()
		return f
	}
}

// patience is how long the answer may wait for a better one.
func (f *Fetched) patience(o FetchOptions) time.Duration {
	switch {
	case errors.Is(f.Err, kerr.NotLeaderForPartition):
		return min(o.MaxWait, notLeaderPause)
	case f.Err != nil, len(f.Records) > 0, f.Snapshot != nil, f.Diverging != nil, o.HighWatermark < f.HighWatermark:
		return 0
	}
	return o.MaxWait
}

func (q *Quorum) fetch(o FetchOptions) Fetched {
	for {
		f := Fetched{HighWatermark: kafka.UnknownOffset, LogStartOffset: q.log.records.LogStartOffset()}
		f.Leader, f.Epoch = q.Leader()
		switch {
		case o.Epoch < f.Epoch:
			f.Err = kerr.FencedLeaderEpoch
		case o.Epoch > f.Epoch:
			f.Err = kerr.UnknownLeaderEpoch
		case f.Leader != q.o.NodeID:
			f.Err = kerr.NotLeaderForPartition
		case q.IsActive():
			q.read(&f, o)
		}
		if leader, epoch := q.Leader(); leader == f.Leader && epoch == f.Epoch {
			return f
		} // Else nobody knows under which leader it was read.
	}
}

// CheckFollower returns INCONSISTENT_CLUSTER_ID if a node has followed another quorum with the same cluster ID:
// it has never registered here, and its log has records that this log lacks. Such a node must learn neither this
// quorum's epoch nor where the logs diverge. It would truncate its log and leave the cluster that it belongs to.
func (q *Quorum) CheckFollower(o FetchOptions) error {
	image := q.Metadata.Image()
	if !q.IsActive() || o.Node < 0 || image.Broker(o.Node) != nil || image.Controller(o.Node) != nil ||
		o.Offset <= q.log.records.LogStartOffset() || o.LastFetchedEpoch < q.Snapshots.Oldest().Epoch {
		return nil
	}
	epoch, end := q.log.records.EndOffsetForEpoch(o.LastFetchedEpoch)
	if epoch == o.LastFetchedEpoch && end >= o.Offset {
		return nil
	}
	return kafka.Errorf(kerr.InconsistentClusterID, "Node %d has followed another cluster with this ID.", o.Node)
}

// read reads for a node that is known to follow this leader.
func (q *Quorum) read(f *Fetched, o FetchOptions) {
	f.HighWatermark = q.HighWatermark()
	q.fullDisks.note(o.Node, o.MinPriority)
	q.observers.note(o.Node, o.DirectoryID, o.Offset, f.HighWatermark, q.o.Now())
	oldest, newest := q.Snapshots.Oldest(), q.Snapshots.Newest().ID
	if newest != snapshot.Bootstrap && (o.Offset == 0 || o.Offset < f.LogStartOffset || o.LastFetchedEpoch < oldest.Epoch) {
		f.Snapshot = &newest
		return
	}
	epoch, end := q.log.records.EndOffsetForEpoch(o.LastFetchedEpoch)
	if epoch != o.LastFetchedEpoch || end < o.Offset {
		f.Diverging = &snapshot.ID{Offset: end, Epoch: epoch}
		return
	}
	slice, err := q.log.records.Read(o.Offset, o.MaxBytes, f.HighWatermark, true)
	if err == nil {
		defer slice.Release()
		f.Records, err = slice.ReadAll(nil)
	}
	f.Err = err
}

// bell wakes all who wait for something to change. The zero value is ready to use.
type bell struct {
	mu   sync.Mutex    // Guards the field below.
	rung chan struct{} // nil while nobody waits.
}

// next returns a channel that is closed at the next ring.
func (b *bell) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rung == nil {
		b.rung = make(chan struct{})
	}
	return b.rung
}

func (b *bell) ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rung != nil {
		close(b.rung)
		b.rung = nil
	}
}
