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

// notLeaderPause delays a NOT_LEADER_OR_FOLLOWER response to a node that already knows the current epoch. Without it,
// Apache Kafka's brokers would retry in a tight loop while there is no leader.
const notLeaderPause = 100 * time.Millisecond

// FetchOptions describes a fetch of the metadata log by another node, usually a broker.
type FetchOptions struct {
	Node             kafka.NodeID
	DirectoryID      kafka.UUID
	Epoch            kafka.LeaderEpoch // The newest leader epoch that the node knows.
	Offset           kafka.Offset
	LastFetchedEpoch kafka.LeaderEpoch // The epoch of the record before Offset, or 0 if there is none.
	HighWatermark    kafka.Offset      // The high watermark that the node knows, or -1.
	MaxBytes         int
	MaxWait          time.Duration
	// MinPriority is the lowest priority of records for which the node's disk has room.
	MinPriority metadatalog.Priority
}

// FetchResult is the result of a fetch of the metadata log. Leader and Epoch are always set.
type FetchResult struct {
	Leader kafka.NodeID // The quorum leader, or kafka.NoNode if there is none.
	Epoch  kafka.LeaderEpoch
	Err    error // FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER, or a log read error.
	// HighWatermark is -1 until the leader has committed a record in its own epoch. Before that, its value may be lower
	// than the previous leader's, and the high watermark must never appear to decrease.
	HighWatermark  kafka.Offset
	LogStartOffset kafka.Offset
	Records        []byte // Committed record batches. The last batch may be incomplete.
	// Snapshot is set if the node must fetch this snapshot instead of records.
	Snapshot *snapshot.ID
	// Diverging is set if the node has records that are not in the leader's log. It holds the latest epoch that both
	// logs may share, and that epoch's end offset.
	Diverging *snapshot.ID
}

// Fetch returns the committed records from o.Offset. If there are none, it waits up to o.MaxWait.
//
// Differs from Kafka: brokers receive only committed metadata records. Kafka also sends uncommitted records to
// observers, and reports their commit in a later response.
func (q *Quorum) Fetch(ctx context.Context, o FetchOptions) FetchResult {
	began := time.Now()
	for {
		changed := q.changeNotifier.next()
		f := q.fetch(o)
		left := f.maxDelay(o) - time.Since(began)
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

// maxDelay returns how long the leader may delay this Fetch response to wait for new records (long polling).
func (f *FetchResult) maxDelay(o FetchOptions) time.Duration {
	switch {
	case errors.Is(f.Err, kerr.NotLeaderForPartition):
		return min(o.MaxWait, notLeaderPause)
	case f.Err != nil, len(f.Records) > 0, f.Snapshot != nil, f.Diverging != nil, o.HighWatermark < f.HighWatermark:
		return 0
	}
	return o.MaxWait
}

func (q *Quorum) fetch(o FetchOptions) FetchResult {
	for {
		f := FetchResult{HighWatermark: kafka.UnknownOffset, LogStartOffset: q.log.records.LogStartOffset()}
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
		} // The quorum leader changed while the log was being read, so repeat the read.
	}
}

// CheckFollower returns INCONSISTENT_CLUSTER_ID if a fetching node belongs to a different quorum that has the same
// cluster ID. A node counts as such if it has never registered with this quorum and has records that this quorum's log
// does not have.
//
// The Fetch response to that node must not include the leader epoch or the diverging offset. Otherwise the node would
// truncate its log and leave its own cluster.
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

// read fills in f with committed records, a snapshot ID or a diverging epoch. The caller has checked that the Fetch
// request has the current leader epoch.
func (q *Quorum) read(f *FetchResult, o FetchOptions) {
	f.HighWatermark = q.HighWatermark()
	q.fullDisks.record(o.Node, o.MinPriority)
	q.observers.recordFetch(o.Node, o.DirectoryID, o.Offset, f.HighWatermark, q.o.Now())
	oldest, newest := q.Snapshots.Oldest(), q.Snapshots.Newest().ID
	if newest != snapshot.Bootstrap &&
		(o.Offset == 0 || o.Offset < f.LogStartOffset || o.LastFetchedEpoch < oldest.Epoch) {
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

// notifier wakes all goroutines that wait for a change. The zero value is ready to use.
type notifier struct {
	mu sync.Mutex    // Guards ch.
	ch chan struct{} // The channel that the next notify closes, or nil if there are no waiters.
}

// next returns a channel that is closed by the next call of notify.
func (n *notifier) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch == nil {
		n.ch = make(chan struct{})
	}
	return n.ch
}

func (n *notifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch != nil {
		close(n.ch)
		n.ch = nil
	}
}
