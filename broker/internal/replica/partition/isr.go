package partition

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// follower is the leader's view of one other replica.
type follower struct {
	id kafka.NodeID
	// logEndOffset is the follower's log end offset as of its last fetch, or kafka.UnknownOffset.
	logEndOffset kafka.Offset
	// logStartOffset is the follower's log start offset as of its last fetch.
	logStartOffset kafka.Offset
	// leaderEndAtLastFetch is the leader's log end offset at the follower's previous fetch. lastFetch is the time of
	// that fetch. If the next fetch starts at that offset or later, lastCaughtUp is set to lastFetch.
	leaderEndAtLastFetch kafka.Offset
	lastFetch            time.Time
	lastCaughtUp         time.Time
	// brokerEpoch is the broker epoch in the follower's last fetch, or -1 if it is unknown.
	brokerEpoch kafka.BrokerEpoch
	// idle is true if the follower has caught up and its fetch session skips the partition until new records arrive.
	// lastCaughtUp is not updated while idle is true.
	idle bool
	// joinDeadline is the time until which the high watermark waits for a follower that is about to join the ISR. See
	// BeginJoin.
	joinDeadline time.Time
	// roundTrips holds the two intervals between the follower's last three fetches. An interval is negative if the
	// follower was more than one fetch behind. This means that its fetch offset was below the log end offset that the
	// leader had at the previous fetch.
	roundTrips [2]time.Duration
}

func newFollower(id kafka.NodeID, inISR bool, now time.Time) follower {
	f := follower{id: id, logEndOffset: kafka.UnknownOffset, logStartOffset: kafka.UnknownOffset, brokerEpoch: -1}
	f.roundTrips = [2]time.Duration{-1, -1}
	if inISR {
		f.lastCaughtUp = now
	}
	return f
}

// isCaughtUp reports whether the follower is at the leader's log end offset, or was caught up within the last lagMax.
func (f *follower) isCaughtUp(leaderEnd kafka.Offset, lagMax time.Duration, now time.Time) bool {
	return f.logEndOffset == leaderEnd || now.Sub(f.lastCaughtUp) <= lagMax
}

// Fetch holds the fields of a follower's Fetch request that the leader needs to track replication.
type Fetch struct {
	Replica     kafka.NodeID
	BrokerEpoch kafka.BrokerEpoch
	// LeaderEpoch is the epoch in which the leader accepted the fetch.
	LeaderEpoch kafka.LeaderEpoch
	// Offset is the fetch offset, which equals the follower's log end offset.
	Offset         kafka.Offset
	LogStartOffset kafka.Offset
	// Idle is true if the follower has all records and its fetch session will skip the partition until more arrive.
	Idle bool
}

// CheckFollower returns an error if the fetching node is not a follower of the partition. This happens when the leader
// or the fetching node has stale metadata.
func (p *Partition) CheckFollower(id kafka.NodeID, current kafka.LeaderEpoch) error {
	switch {
	case p.follower(id) != nil:
		return nil
	case current == kafka.NoLeaderEpoch:
		return kerr.NotLeaderForPartition
	default:
		return kerr.UnknownLeaderEpoch
	}
}

func (p *Partition) follower(id kafka.NodeID) *follower {
	for i := range p.followers {
		if p.followers[i].id == id {
			return &p.followers[i]
		}
	}
	return nil
}

// RecordFollowerFetch records a follower's fetch. It ignores fetches from nodes that are not replicas. It also ignores
// fetches that were accepted in an earlier leader epoch, because the follower may have truncated its log since then.
// leaderEnd must be the leader's log end offset from before the fetch was served, so that later appends do not make the
// follower appear to lag.
func (p *Partition) RecordFollowerFetch(f Fetch, leaderEnd kafka.Offset, now time.Time) {
	state := p.follower(f.Replica)
	if state == nil || f.LeaderEpoch != p.registration.LeaderEpoch {
		return
	}
	if p.inMaximalISR(f.Replica) {
		// Incremental fetches skip a partition that has no new records. If this partition was skipped, treat the
		// follower as caught up until now. Do this only for ISR members, because a follower outside the ISR may have
		// been offline for any length of time.
		state.endIdle(now)
	}
	state.roundTrips = [2]time.Duration{-1, state.roundTrips[0]}
	if f.Offset >= state.leaderEndAtLastFetch && !state.lastFetch.IsZero() {
		state.roundTrips[0] = now.Sub(state.lastFetch)
	}
	switch {
	case f.Offset >= leaderEnd:
		state.lastCaughtUp = now
	case f.Offset >= state.leaderEndAtLastFetch && state.lastFetch.After(state.lastCaughtUp):
		state.lastCaughtUp = state.lastFetch
	}
	state.logEndOffset = f.Offset
	state.logStartOffset = f.LogStartOffset
	state.leaderEndAtLastFetch = max(leaderEnd, state.leaderEndAtLastFetch)
	state.lastFetch = now
	state.brokerEpoch = f.BrokerEpoch
	state.idle = f.Idle
}

// endIdle sets the follower's last caught-up time to now if its incremental fetches have been skipping the partition.
// It is called when the partition changes. Until then, the follower had all records.
func (f *follower) endIdle(now time.Time) {
	if f.idle {
		f.idle = false
		f.lastCaughtUp = now
	}
}

// ISRMember is a member of a proposed ISR, with the broker epoch of its last fetch.
type ISRMember struct {
	ID          kafka.NodeID
	BrokerEpoch kafka.BrokerEpoch
}

// ISRChange is a proposed ISR, which the leader sends to the controller in an AlterPartition request.
type ISRChange struct {
	LeaderEpoch    kafka.LeaderEpoch
	PartitionEpoch kafka.PartitionEpoch
	ISR            []kafka.NodeID
	Members        []ISRMember
}

// ProposeExpand proposes to add the follower to the ISR if it has reached both the high watermark and the start offset
// of the current leader epoch. It returns nil if the follower may not join or another change is in flight.
func (p *Partition) ProposeExpand(id kafka.NodeID, highWatermark kafka.Offset, limits Limits) *ISRChange {
	f := p.follower(id)
	if p.role != leader || p.pending != nil || f == nil || slices.Contains(p.registration.ISR, id) {
		return nil
	}
	if !p.mayJoin(f, limits) || f.logEndOffset < highWatermark || f.logEndOffset < p.epochStart {
		return nil
	}
	f.joinDeadline = time.Time{}
	return p.propose(append(slices.Clone(p.registration.ISR), id))
}

func (p *Partition) mayJoin(f *follower, limits Limits) bool {
	return limits.Eligible(f.id, f.brokerEpoch) && !p.isReplaced(f.id, p.registration.ISR, limits)
}

// isReplaced reports whether a follower is demoted, and isr reaches its minimum with members that can take its place.
// Such a follower is kept out of the ISR (ADR 30). Two brokers never replace each other, so enough members remain.
//
// Only the leader decides this. The controller may have another min.insync.replicas in its static configuration.
func (p *Partition) isReplaced(id kafka.NodeID, isr []kafka.NodeID, limits Limits) bool {
	n := 0
	for _, member := range isr {
		if limits.Replaces != nil && limits.Replaces(member, id) {
			n++
		}
	}
	return n >= max(p.effectiveMinISR(limits.MinInSyncReplicas), 1)
}

// joinSlack is a margin for scheduling delays. The high watermark waits for a follower that is about to join the ISR
// for at most two fetch round trips plus joinSlack.
const joinSlack = 50 * time.Millisecond

// BeginJoin briefly holds back the high watermark so that a follower can join the ISR. A follower must reach the high
// watermark to join, but under continuous writes it is always one fetch behind. The high watermark therefore waits for
// the follower's next fetch.
//
// Call BeginJoin after a fetch for which ProposeExpand returned nil. It returns the maximum wait, after which the
// caller must recompute the high watermark. It returns 0 if the high watermark does not wait for the follower.
//
// Differs from Kafka: a follower outside the ISR delays acks=all only briefly while it joins: for about twice its fetch
// round-trip time, and only if it was one fetch behind in both of its last two fetches. In Kafka, it delays acks=all
// for up to replica.lag.time.max.ms after it was last caught up.
func (p *Partition) BeginJoin(id kafka.NodeID, limits Limits, now time.Time) time.Duration {
	f := p.follower(id)
	if f == nil || p.inMaximalISR(id) {
		return 0
	}
	f.joinDeadline = time.Time{}
	roundTrip := min(f.roundTrips[0], f.roundTrips[1])
	if p.pending != nil || roundTrip < 0 || !p.mayJoin(f, limits) {
		return 0
	}
	wait := min(2*roundTrip+joinSlack, limits.ReplicaLagTimeMax/2)
	f.joinDeadline = now.Add(wait)
	return wait
}

// ProposeShrink proposes to remove from the ISR all followers that have lagged for longer than replica.lag.time.max.ms,
// and the demoted followers that it does not need. It returns nil if there are none or another ISR change is in flight.
//
// Incremental fetches skip a partition that has no new records. For such a partition, a follower's lag is measured from
// the first call that finds the follower behind the leader.
func (p *Partition) ProposeShrink(leaderEnd kafka.Offset, limits Limits, now time.Time) *ISRChange {
	if p.role != leader || p.pending != nil {
		return nil
	}
	isr := slices.DeleteFunc(slices.Clone(p.registration.ISR), func(id kafka.NodeID) bool {
		f := p.follower(id)
		if f != nil && f.logEndOffset != leaderEnd {
			f.endIdle(now)
		}
		return f != nil && !f.isCaughtUp(leaderEnd, limits.ReplicaLagTimeMax, now)
	})
	caughtUp := slices.Clone(isr)
	isr = slices.DeleteFunc(isr, func(id kafka.NodeID) bool {
		return p.follower(id) != nil && p.isReplaced(id, caughtUp, limits)
	})
	if len(isr) == len(p.registration.ISR) {
		return nil
	}
	return p.propose(isr)
}

// IsSettled reports whether the passing of time alone cannot call for an ISR change. That is the case on a follower. On
// the leader, all in-sync followers must have all records and be needed, and no change may be under way.
func (p *Partition) IsSettled(leaderEnd kafka.Offset, limits Limits) bool {
	mayLeave := func(f follower) bool {
		return p.InISR(f.id) && (f.logEndOffset != leaderEnd || p.isReplaced(f.id, p.registration.ISR, limits))
	}
	if p.role != leader {
		return true
	}
	return p.pending == nil && !p.registration.Recovering && !slices.ContainsFunc(p.followers, mayLeave)
}

// AppendBlockingFollowers appends the in-sync followers that lack records which are waiting to be committed. It omits
// the followers of a new partition that have not fetched yet, because creating many logs can take long.
func (p *Partition) AppendBlockingFollowers(ids []kafka.NodeID, highWatermark, leaderEnd kafka.Offset) []kafka.NodeID {
	for i := range p.followers {
		f := &p.followers[i]
		isNew := f.logEndOffset == kafka.UnknownOffset && p.registration.LeaderEpoch == 0
		if highWatermark < leaderEnd && f.logEndOffset < leaderEnd && p.InISR(f.id) && !isNew {
			ids = append(ids, f.id)
		}
	}
	return ids
}

// ProposeRecovered proposes to end the leader recovery after an unclean election. The leader's log is authoritative as
// it is, so no recovery work is needed first. It returns nil if the leader is not recovering or another change is in
// flight.
func (p *Partition) ProposeRecovered() *ISRChange {
	if p.role != leader || p.pending != nil || !p.registration.Recovering || p.held {
		return nil
	}
	return p.propose(p.registration.ISR)
}

// propose creates the pending ISR change for the given ISR. An accepted change also sets the leader recovery state to
// RECOVERED (KIP-704).
func (p *Partition) propose(isr []kafka.NodeID) *ISRChange {
	change := &ISRChange{
		LeaderEpoch: p.registration.LeaderEpoch, PartitionEpoch: p.registration.PartitionEpoch, ISR: isr,
	}
	for _, id := range isr {
		change.Members = append(change.Members, ISRMember{ID: id, BrokerEpoch: p.brokerEpoch(id)})
	}
	p.pending = change
	return change
}

func (p *Partition) brokerEpoch(id kafka.NodeID) kafka.BrokerEpoch {
	if f := p.follower(id); f != nil {
		return f.brokerEpoch
	}
	return -1
}

// InISR reports whether the replica is in the ISR that the controller has committed, ignoring pending ISR changes.
func (p *Partition) InISR(id kafka.NodeID) bool { return slices.Contains(p.registration.ISR, id) }

// AwaitsFetchFrom reports whether a fetch of the follower could add it to the ISR, even if the fetch offset is the same
// as before. Otherwise its incremental fetches may skip the partition until the log or the ISR changes, or until the
// pending change is rejected.
func (p *Partition) AwaitsFetchFrom(id kafka.NodeID) bool { return !p.InISR(id) && p.pending == nil }

// ReadReplica returns the preferred read replica for a consumer at the given offset (KIP-392). The function near
// reports whether a broker is close to the consumer. Among the in-sync followers that are near and whose log contains
// the offset, ReadReplica picks the one with the highest log end offset.
func (p *Partition) ReadReplica(offset kafka.Offset, near func(kafka.NodeID) bool) (id kafka.NodeID, ok bool) {
	best := offset - 1
	for i := range p.followers {
		f := &p.followers[i]
		if f.logEndOffset > best && f.logStartOffset <= offset && slices.Contains(p.registration.ISR, f.id) &&
			near(f.id) {
			id = f.id
			best = f.logEndOffset
			ok = true
		}
	}
	return id, ok
}

// Pending returns the ISR change that is in flight, or nil.
func (p *Partition) Pending() *ISRChange { return p.pending }

// CompleteISRChange applies the controller's AlterPartition response to the pending ISR change. If the change was
// accepted, isr and newEpoch are the new ISR and partition epoch. If newEpoch is nil, it was rejected and the ISR stays
// the same.
//
// The caller may report a rejection only if the controller definitely did not apply the change. While the outcome is
// unknown, the high watermark must keep waiting for the replicas that the change adds.
func (p *Partition) CompleteISRChange(change *ISRChange, isr []kafka.NodeID, newEpoch *kafka.PartitionEpoch) {
	if p.pending != change {
		return // Newer metadata has already superseded the change.
	}
	p.pending = nil
	if newEpoch != nil && *newEpoch > p.registration.PartitionEpoch {
		p.registration.ISR = isr
		p.registration.PartitionEpoch = *newEpoch
		p.registration.Recovering = false
		p.assertISR()
	}
}

// LowWatermark returns the smallest log start offset of all live replicas. DeleteRecords waits for it to reach the
// requested offset.
func (p *Partition) LowWatermark(logStartOffset kafka.Offset, alive func(kafka.NodeID) bool) kafka.Offset {
	low := logStartOffset
	for i := range p.followers {
		if f := &p.followers[i]; alive(f.id) {
			low = min(low, f.logStartOffset)
		}
	}
	return low
}
