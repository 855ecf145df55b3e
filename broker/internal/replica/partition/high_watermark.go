package partition

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// Limits holds the settings and the broker state on which ISR and high watermark decisions depend.
type Limits struct {
	// MinInSyncReplicas is min.insync.replicas of the topic.
	MinInSyncReplicas int
	// ReplicaLagTimeMax is replica.lag.time.max.ms.
	ReplicaLagTimeMax time.Duration
	// Eligible reports whether the controller would admit a replica to the ISR now. The broker must not be fenced or
	// shutting down, and must have fetched with its current broker epoch (KIP-903).
	Eligible func(id kafka.NodeID, fetchedUnder kafka.BrokerEpoch) bool
	// Replaces is metadata.Image.Replaces for this partition. If it is nil, no broker is demoted.
	Replaces func(member, id kafka.NodeID) bool
}

// HighWatermark computes the high watermark from the log end offsets of this node and the followers. ok is false if the
// high watermark must not advance, because this node is not the leader, the ISR is too small, or an in-sync or joining
// follower has not fetched yet. The caller must never decrease the log's high watermark.
func (p *Partition) HighWatermark(
	logEndOffset kafka.Offset, limits Limits, now time.Time,
) (offset kafka.Offset, ok bool) {
	if p.role != leader || len(p.registration.ISR) < p.effectiveMinISR(limits.MinInSyncReplicas) {
		return 0, false
	}
	offset = logEndOffset
	for i := range p.followers {
		f := &p.followers[i]
		if !p.blocksHighWatermark(f, now) {
			continue
		}
		if f.logEndOffset == kafka.UnknownOffset {
			return 0, false
		}
		offset = min(offset, f.logEndOffset)
	}
	return offset, true
}

// WaitsFor reports whether the high watermark may not advance past the given follower's log end offset.
func (p *Partition) WaitsFor(id kafka.NodeID, now time.Time) bool {
	f := p.follower(id)
	return f != nil && p.blocksHighWatermark(f, now)
}

// blocksHighWatermark reports whether the high watermark must not pass the follower's log end offset. This is true if
// the follower is in the ISR or proposed for it, and briefly if it is about to join the ISR (see BeginJoin).
func (p *Partition) blocksHighWatermark(f *follower, now time.Time) bool {
	return p.inMaximalISR(f.id) || now.Before(f.joinDeadline)
}

// maximalISR returns the committed ISR plus the replicas that the pending change adds.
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
	if slices.Contains(p.registration.ISR, id) {
		return true
	}
	return p.pending != nil && slices.Contains(p.pending.ISR, id)
}

// IsSoleLeader reports whether this node is the leader and the only replica, so that no follower can hold back the high
// watermark.
func (p *Partition) IsSoleLeader() bool { return p.role == leader && p.IsOnlyReplica() }

// IsOnlyReplica reports whether this node is the partition's only replica, whether or not it is the leader. No other
// broker can then have different records at the same offsets.
func (p *Partition) IsOnlyReplica() bool {
	return p.role != retired && len(p.registration.Replicas) == 1 && p.registration.Replicas[0] == p.self
}
