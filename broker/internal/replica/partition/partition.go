package partition

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
)

// Registration is the state of a partition in the cluster metadata.
type Registration struct {
	Leader         kafka.NodeID
	LeaderEpoch    kafka.LeaderEpoch
	PartitionEpoch kafka.PartitionEpoch
	// Replicas and ISR are the assigned replicas and the in-sync replicas. The slices must not be modified.
	Replicas []kafka.NodeID
	ISR      []kafka.NodeID
	// Spare is the number of Replicas that a move of the controller is adding to replace others.
	Spare int
	// Recovering is true if the leader was elected uncleanly and has not finished its recovery.
	Recovering bool
}

// Partition is this node's view of a partition of which it hosts a replica. It is not safe for concurrent use. Package
// replica guards it with the replica's lock.
type Partition struct {
	self         kafka.NodeID
	registration Registration
	// role is whether this node is the leader or a follower in the current leader epoch.
	role role
	// epochStart is the log end offset at the time this node became the leader.
	epochStart kafka.Offset
	// held is true while a recovering leader must not serve requests.
	held bool
	// followers is the leader's view of the other replicas.
	followers []follower
	// pending is the ISR change that is in flight, or nil.
	pending *ISRChange
}

type role int8

const (
	noRole role = iota
	leader
	followerOf
	retired
)

// New returns a partition that has no metadata yet. self is the ID of this node.
func New(self kafka.NodeID) *Partition {
	return &Partition{self: self, registration: Registration{Leader: kafka.NoNode, LeaderEpoch: kafka.NoLeaderEpoch}}
}

// BeginsEpoch reports whether Update(r) would start a new leader epoch on this node. The caller must then notify the
// log first, so that the log records the epoch's start offset and rejects appends from older epochs.
func (p *Partition) BeginsEpoch(r Registration) bool {
	return p.role == noRole || r.LeaderEpoch > p.registration.LeaderEpoch
}

// Update applies the partition's metadata. logEndOffset is the current end of the local log. Any newer partition epoch
// clears the pending ISR change, because the controller has either applied or superseded it.
func (p *Partition) Update(r Registration, logEndOffset kafka.Offset, now time.Time) {
	begins := p.BeginsEpoch(r)
	if !begins && r.PartitionEpoch <= p.registration.PartitionEpoch {
		return // Ignore partition metadata that is not newer than the current state.
	}
	p.registration = r
	p.pending = nil
	p.held = p.held && !begins
	if r.Leader != p.self {
		p.role = followerOf
		p.followers = nil
		return
	}
	p.role = leader
	p.refreshFollowers(begins, now)
	if begins {
		p.epochStart = logEndOffset
	}
}

// Retire marks the replica as neither leader nor follower, after the partition was deleted or reassigned to other
// brokers.
func (p *Partition) Retire() {
	p.role = retired
	p.held = false
	p.followers = nil
	p.pending = nil
}

// Suspend ends the replica's current role. It must be called only for metadata for which BeginsEpoch is true, in place
// of Update. The next Update therefore never continues a leader epoch whose state has been discarded.
func (p *Partition) Suspend() {
	p.role = noRole
	p.held = false
	p.followers = nil
	p.pending = nil
}

// IsRetired reports whether Retire was called.
func (p *Partition) IsRetired() bool { return p.role == retired }

// refreshFollowers rebuilds the follower list. It keeps the state of existing followers unless reset is true. A new
// leader does not know its followers' log end offsets, so it treats ISR members as caught up until
// replica.lag.time.max.ms has passed.
func (p *Partition) refreshFollowers(reset bool, now time.Time) {
	old := p.followers
	p.followers = nil
	for _, id := range p.registration.Replicas {
		if id == p.self {
			continue
		}
		i := slices.IndexFunc(old, func(f follower) bool { return f.id == id })
		if i >= 0 && !reset {
			p.followers = append(p.followers, old[i])
			continue
		}
		p.followers = append(p.followers, newFollower(id, slices.Contains(p.registration.ISR, id), now))
	}
}

// Hold makes a recovering leader reject requests, and postpones the end of its recovery, until Release is called or the
// leader epoch ends.
func (p *Partition) Hold() { p.held = p.role == leader && p.registration.Recovering }

// IsHeld reports whether Hold is in effect.
func (p *Partition) IsHeld() bool { return p.held }

// Release ends Hold in the given leader epoch, which now begins at epochStart.
func (p *Partition) Release(epoch kafka.LeaderEpoch, epochStart kafka.Offset) {
	if p.held && epoch == p.registration.LeaderEpoch {
		p.held = false
		p.epochStart = epochStart
	}
}

// IsLeader reports whether this node leads the partition.
func (p *Partition) IsLeader() bool { return p.role == leader }

// Follows reports whether this node is a follower in the given leader epoch.
func (p *Partition) Follows(epoch kafka.LeaderEpoch) bool {
	return p.role == followerOf && p.registration.LeaderEpoch == epoch
}

// Registration returns the partition's current metadata.
func (p *Partition) Registration() Registration { return p.registration }

// LeaderEpoch returns the current leader epoch.
func (p *Partition) LeaderEpoch() kafka.LeaderEpoch { return p.registration.LeaderEpoch }

// EpochStart returns the log end offset at the time this node became the leader. While the high watermark is below that
// offset, the leader cannot report the latest committed offset to clients (OFFSET_NOT_AVAILABLE, KIP-207).
func (p *Partition) EpochStart() kafka.Offset { return p.epochStart }

// CheckEpoch compares the leader epoch of a request with the local one (KIP-320). It returns FENCED_LEADER_EPOCH for an
// older epoch and UNKNOWN_LEADER_EPOCH for a newer one. kafka.NoLeaderEpoch skips the check.
func (p *Partition) CheckEpoch(current kafka.LeaderEpoch) error {
	switch {
	case current == kafka.NoLeaderEpoch || current == p.registration.LeaderEpoch:
		return nil
	case current < p.registration.LeaderEpoch:
		return kerr.FencedLeaderEpoch
	default:
		return kerr.UnknownLeaderEpoch
	}
}

// CheckLeader returns NOT_LEADER_OR_FOLLOWER unless this node leads and serves requests.
func (p *Partition) CheckLeader() error {
	if p.role != leader || p.held {
		return kerr.NotLeaderForPartition
	}
	return nil
}

// effectiveMinISR returns min.insync.replicas, capped at the number of replicas. A topic with one replica therefore
// accepts acks=all regardless of the setting.
//
// Differs from Kafka: while the controller moves a partition by itself, the new replica does not raise the effective
// min.insync.replicas. In Kafka, a partition with fewer replicas than that setting rejects writes with acks=all during
// a reassignment.
func (p *Partition) effectiveMinISR(minInSyncReplicas int) int {
	return min(minInSyncReplicas, len(p.registration.Replicas)-p.registration.Spare)
}

// HasMinimalISR reports whether the ISR would be smaller than min.insync.replicas if it lost another member.
func (p *Partition) HasMinimalISR(minInSyncReplicas int) bool {
	return len(p.registration.ISR) <= p.effectiveMinISR(minInSyncReplicas)
}

// CheckEnoughReplicas returns NOT_ENOUGH_REPLICAS if the ISR is too small to accept a batch with acks=all.
func (p *Partition) CheckEnoughReplicas(minInSyncReplicas int) error {
	if isr, need := len(p.registration.ISR), p.effectiveMinISR(minInSyncReplicas); isr < need {
		return kafka.Errorf(kerr.NotEnoughReplicas,
			"The size of the current ISR is insufficient to satisfy the min.isr requirement of %d: it is %d", need, isr)
	}
	return nil
}

// CheckEnoughReplicasAfterAppend returns NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR, including replicas whose addition
// is pending, is smaller than min.insync.replicas. Call it when the high watermark has passed a batch that was produced
// with acks=all.
func (p *Partition) CheckEnoughReplicasAfterAppend(minInSyncReplicas int) error {
	if len(p.maximalISR()) < p.effectiveMinISR(minInSyncReplicas) {
		return kerr.NotEnoughReplicasAfterAppend
	}
	return nil
}

// assertISR asserts that the ISR is a subset of the replicas.
func (p *Partition) assertISR() {
	for _, id := range p.registration.ISR {
		invariant.Assert(slices.Contains(p.registration.Replicas, id),
			"in-sync replica %d is not among the replicas %v", id, p.registration.Replicas)
	}
}
