package quorum

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// handOver is a leader's attempt to have another voter lead. Meanwhile it decides
// nothing; if nobody takes over, it goes on.
type handOver struct {
	candidates []uint64 // Not asked yet, the best one last.
	done       []func()
}

// Shutdown hands leadership to the voter that is furthest, so that the others
// need not wait for an election timeout. It is the last thing before ctx of Run
// ends; a quorum of one has nobody to hand it to.
func (q *Quorum) Shutdown(ctx context.Context) {
	over := make(chan struct{})
	if !q.call(ctx, func() { q.handOver(func() { close(over) }) }) {
		return
	}
	select {
	case <-over:
	case <-ctx.Done():
	case <-q.stopped:
	}
}

// resignInterval is how often a leader resigns at most: the others may be no better off.
const resignInterval = time.Minute

// resign hands over because another leader would do better.
func (q *Quorum) resign(reason string) {
	now := q.o.Now()
	if !q.deciding() || q.alone() || now.Before(q.resignAgain) {
		return
	}
	q.logger.Warn("Handing over the metadata quorum", "reason", reason)
	q.resignAgain = now.Add(resignInterval)
	q.handOver(func() {})
}

// handOver asks the other voters to lead, one after the other, and calls done when
// one does, or none. A voter that died a moment ago looks like the others; raft gives
// each an election timeout. It runs on the loop.
func (q *Quorum) handOver(done func()) {
	if !q.deciding() {
		if q.handing == nil {
			done() // It does not lead, or not yet.
		} else {
			q.handing.done = append(q.handing.done, done)
		}
		return
	}
	type candidate struct {
		id, match uint64
		heard     time.Time
	}
	var alive []candidate
	q.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if heard := q.heard[id]; id != q.id && kind == raft.ProgressTypePeer && q.o.Now().Sub(heard) < q.o.ElectionTimeout {
			alive = append(alive, candidate{id, p.Match, heard})
		}
	})
	slices.SortFunc(alive, func(a, b candidate) int {
		room := cmp.Compare(q.fullDisks.minPriority(nodeOf(b.id)), q.fullDisks.minPriority(nodeOf(a.id)))
		return cmp.Or(room, cmp.Compare(a.match, b.match), a.heard.Compare(b.heard), cmp.Compare(a.id, b.id))
	})
	q.handing = &handOver{done: []func(){done}}
	for _, c := range alive {
		q.handing.candidates = append(q.handing.candidates, c.id)
	}
	q.askNext()
}

// askNext asks the next candidate, or gives up.
func (q *Quorum) askNext() {
	n := len(q.handing.candidates)
	if n == 0 {
		q.endHandOver()
		return
	}
	q.node.TransferLeader(q.handing.candidates[n-1])
	q.handing.candidates = q.handing.candidates[:n-1]
}

func (q *Quorum) endHandOver() {
	if h := q.handing; h != nil {
		q.handing = nil
		for _, done := range h.done {
			done()
		}
	}
}
