package partition

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// Limits are what a decision about the ISR and the high watermark rests on beside the
// partition itself.
type Limits struct {
	// MinInSyncReplicas is min.insync.replicas of the topic.
	MinInSyncReplicas int
	// ReplicaLagTimeMax is replica.lag.time.max.ms.
	ReplicaLagTimeMax time.Duration
	// Eligible reports whether the controller would let a replica join the ISR now: not
	// fenced, not shutting down, and fetching under its current broker epoch (KIP-903).
	Eligible func(id kafka.NodeID, fetchedUnder kafka.BrokerEpoch) bool
}

// HighWatermark computes how far records are committed, given the end of the
// local log. ok is false when it may not move: too few in-sync replicas, or a
// replica that is about to count has not fetched yet. The caller never lets the
// log's high watermark go back.
func (p *Partition) HighWatermark(logEndOffset kafka.Offset, limits Limits, now time.Time) (offset kafka.Offset, ok bool) {
	if p.role != leader || len(p.registration.ISR) < p.effectiveMinISR(limits.MinInSyncReplicas) {
		return 0, false
	}
	offset = logEndOffset
	for i := range p.followers {
		f := &p.followers[i]
		if !p.holdsBack(f, now) {
			continue
		}
		if f.logEndOffset == kafka.UnknownOffset {
			return 0, false
		}
		offset = min(offset, f.logEndOffset)
	}
	return offset, true
}

// WaitsFor reports whether nothing is committed before that follower has it.
func (p *Partition) WaitsFor(id kafka.NodeID, now time.Time) bool {
	f := p.follower(id)
	return f != nil && p.holdsBack(f, now)
}

// holdsBack reports whether the high watermark waits for the follower. It waits for the maximal ISR, and for one
// fetch of a follower that is joining (see BeginJoin).
func (p *Partition) holdsBack(f *follower, now time.Time) bool {
	return p.inMaximalISR(f.id) || now.Before(f.joinBy)
}

// maximalISR is the committed ISR plus the replicas that a change in flight adds.
func (p *Partition) maximalISR() []kafka.NodeID {
	if p.pending == nil {
		return p.registration.ISR
	}
	union := slices.Clone(p.registration.ISR)
	for _, id := range p.pending.ISR {
		if !slices.Contains(union, id) {
			union = append(union, id)
		}
	}
	return union
}

func (p *Partition) inMaximalISR(id kafka.NodeID) bool {
	return slices.Contains(p.registration.ISR, id) || p.pending != nil && slices.Contains(p.pending.ISR, id)
}

// Sole reports whether this node is the whole maximal ISR and no other replica
// could hold the high watermark back: every append is committed at once.
func (p *Partition) Sole() bool { return p.role == leader && p.Alone() }

// Alone reports whether this node is the only replica, leading or not: nobody else
// has the records, or can have others in their place.
func (p *Partition) Alone() bool {
	return p.role != retired && len(p.registration.Replicas) == 1 && p.registration.Replicas[0] == p.self
}
