package quorum

import (
	"cmp"
	"context"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"moldau.dev/moldau/internal/base/sorts"
)

// leadershipTransfer is a leader's attempt to make another voter the leader. The leader runs no operations meanwhile,
// and resumes if no voter takes over.
type leadershipTransfer struct {
	candidates []uint64 // The voters that have not been offered the leadership yet. The most up-to-date voter is last.
	done       []func()
}

// Shutdown transfers leadership to the most up-to-date voter, so that the other voters need not wait for an election
// timeout. Call it just before canceling the context of Run. It does nothing in a single-voter quorum.
func (q *Quorum) Shutdown(ctx context.Context) {
	over := make(chan struct{})
	if !q.runOnLoop(ctx, func() { q.transferLeadership(func() { close(over) }) }) {
		return
	}
	select {
	case <-over:
	case <-ctx.Done():
	case <-q.stopped:
	}
}

// resignInterval is the minimum time between two resignations of a leader. It keeps leadership from rotating when all
// voters have the same problem, such as a full disk.
const resignInterval = time.Minute

// resign logs reason and starts to transfer the quorum leadership to another voter. It does nothing if this node is the
// only voter, has resigned within resignInterval, or is in the middle of offloaded work.
func (q *Quorum) resign(reason string) {
	now := q.o.Now()
	if !q.canExecute() || q.isOffloading || q.isOnlyVoter() || now.Before(q.nextResign) {
		return
	}
	q.logger.Warn("Transferring the leadership of the metadata quorum", "reason", reason)
	q.nextResign = now.Add(resignInterval)
	q.transferLeadership(func() {})
}

// transferLeadership tries to transfer the quorum leadership to each other live voter in turn. It calls done when one
// has become the leader or all attempts have failed. Several attempts may be needed, because a voter that has just died
// still appears alive. Raft aborts each attempt after one election timeout. transferLeadership must run on the quorum
// loop.
func (q *Quorum) transferLeadership(done func()) {
	if !q.canExecute() {
		if q.transfer == nil {
			done() // There is no leadership to transfer, because this node is not the active controller.
		} else {
			q.transfer.done = append(q.transfer.done, done)
		}
		return
	}
	type candidate struct {
		id, match uint64
		lastHeard time.Time
	}
	var alive []candidate
	q.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		lastHeard := q.lastHeard[id]
		if id != q.id && kind == raft.ProgressTypePeer && q.o.Now().Sub(lastHeard) < q.o.ElectionTimeout {
			alive = append(alive, candidate{id, p.Match, lastHeard})
		}
	})
	image := q.Metadata.Image()
	sorts.SortFunc(alive, func(a, b candidate) int {
		if isDemoted := image.IsDemoted(nodeOf(a.id)); isDemoted != image.IsDemoted(nodeOf(b.id)) {
			if isDemoted {
				return -1
			}
			return 1
		}
		room := cmp.Compare(q.fullDisks.minPriority(nodeOf(b.id)), q.fullDisks.minPriority(nodeOf(a.id)))
		return cmp.Or(room, cmp.Compare(a.match, b.match), a.lastHeard.Compare(b.lastHeard), cmp.Compare(a.id, b.id))
	})
	q.transfer = &leadershipTransfer{done: []func(){done}}
	for _, c := range alive {
		q.transfer.candidates = append(q.transfer.candidates, c.id)
	}
	q.tryNextCandidate()
}

// tryNextCandidate offers leadership to the next candidate, or ends the transfer if none is left.
func (q *Quorum) tryNextCandidate() {
	n := len(q.transfer.candidates)
	if n == 0 {
		q.endTransfer()
		return
	}
	q.node.TransferLeader(q.transfer.candidates[n-1])
	q.transfer.candidates = q.transfer.candidates[:n-1]
}

func (q *Quorum) endTransfer() {
	if h := q.transfer; h != nil {
		q.transfer = nil
		for _, done := range h.done {
			done()
		}
	}
}
