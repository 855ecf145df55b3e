package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Expire handles an expired timer of the group.
func (g *Group) Expire(now time.Time, t coordinator.TimerKey) *Store {
	switch t.Kind {
	case HeartbeatTimer:
		return g.expireHeartbeat(now, t.Member)
	case JoinTimer:
		return g.expireJoin(now)
	default:
		return g.expireSync(now)
	}
}

// rebalance starts a rebalance. If the group is already in the join phase, it ends that phase once all members have
// joined. reason and args are logged.
func (g *Group) rebalance(now time.Time, reason string, args ...any) *Store {
	if PreparingRebalance.canFollow(g.state) {
		return g.prepareRebalance(now, reason, args...)
	}
	return g.maybeCompleteJoin(now)
}

// prepareRebalance starts the join phase, in which all members must rejoin.
func (g *Group) prepareRebalance(now time.Time, reason string, args ...any) *Store {
	if g.state == CompletingRebalance {
		g.resetAssignments(now, kerr.RebalanceInProgress)
	}
	clear(g.pendingSync)
	g.cancelTimer(SyncTimer)
	g.env.Logger.With(args...).Info("Preparing to rebalance", "group", g.id, "state", g.state,
		"generation", g.generation, "reason", reason)
	g.recordEvent(now, observed.Rebalance, nil, &reason)

	if g.state == Empty {
		// More members are likely to join a new group soon, so wait instead of rebalancing for each of them (KIP-134).
		g.initialDelayDeadline = now.Add(max(g.rebalanceTimeout(), g.env.InitialRebalanceDelay))
		g.extendInitialDelay(now)
		g.transitionTo(now, PreparingRebalance)
		return nil
	}
	g.transitionTo(now, PreparingRebalance)
	if g.allJoined() {
		return g.completeJoinPhase(now)
	}
	g.setJoinTimer(now, g.rebalanceTimeout())
	return nil
}

// extendInitialDelay makes an initial rebalance wait for another member.
//
// Differs from Kafka: the first rebalance of a classic group ends group.initial.rebalance.delay.ms after the last
// member joined. Kafka waits in whole periods of that length, so members that start together wait twice as long.
func (g *Group) extendInitialDelay(now time.Time) {
	if !g.initialDelayDeadline.IsZero() {
		g.setJoinTimer(now, min(g.env.InitialRebalanceDelay, g.initialDelayDeadline.Sub(now)))
	}
}

func (g *Group) setJoinTimer(now time.Time, after time.Duration) {
	g.env.Timers.Set(coordinator.TimerKey{ID: g.id, Kind: JoinTimer}, now, after)
}

// maybeCompleteJoin ends the join phase if all members have joined. It does not end an initial rebalance, which waits
// for its timer.
func (g *Group) maybeCompleteJoin(now time.Time) *Store {
	switch {
	case g.state != PreparingRebalance || g.previousState == Empty:
	case g.allJoined():
		return g.completeJoinPhase(now)
	case g.awaitingJoin > 0 && !g.env.Timers.IsArmed(coordinator.TimerKey{ID: g.id, Kind: JoinTimer}):
		// The join timer expired before any member had rejoined. Restart it now that a member is waiting.
		g.setJoinTimer(now, g.rebalanceTimeout())
	}
	return nil
}

// expireJoin ends the join phase.
func (g *Group) expireJoin(now time.Time) *Store {
	if g.state != PreparingRebalance {
		return nil
	}
	return g.completeJoinPhase(now)
}

// completeJoinPhase begins the next generation with the members that have rejoined and with all static members.
func (g *Group) completeJoinPhase(now time.Time) *Store {
	g.initialDelayDeadline = time.Time{}
	g.cancelTimer(JoinTimer)
	for _, m := range append([]*member(nil), g.order...) {
		if m.join == nil && m.instanceID == nil {
			g.env.Logger.Info("Removed a member that did not rejoin in time", "group", g.id, "member", m.id)
			g.recordEvent(now, observed.RebalanceTimedOut, m, nil)
			g.remove(m.id)
		}
	}
	if !g.electLeader() && len(g.order) > 0 {
		// Only static members remain, and none has rejoined. The join phase continues until one rejoins or their
		// sessions expire.
		g.env.Logger.Info("A rebalance waits for its first member", "group", g.id)
		return nil
	}
	g.generation++
	clear(g.pendingSync)
	if len(g.order) == 0 {
		return g.becomeEmpty(now)
	}
	g.protocol = g.selectProtocol()
	g.subscribed = g.subscriptions()
	g.lastSubscribed = g.subscribed
	g.transitionTo(now, CompletingRebalance)
	g.env.Logger.Info("Stabilized group", "group", g.id, "generation", g.generation, "members", len(g.order))
	for _, m := range g.order {
		g.pendingSync[m.id] = struct{}{}
		m.isNew = false
		g.resetHeartbeat(now, m, m.sessionTimeout)
		g.completeJoin(m, g.joinResponse(m))
	}
	g.env.Timers.Set(coordinator.TimerKey{ID: g.id, Kind: SyncTimer}, now, g.rebalanceTimeout())
	return nil
}

func (g *Group) becomeEmpty(now time.Time) *Store {
	g.protocol = ""
	g.subscribed = g.subscriptions()
	g.transitionTo(now, Empty)
	g.env.Logger.Info("Group is now empty", "group", g.id, "generation", g.generation)
	return &Store{Value: g.record(nil), Done: func(_ time.Time, err error) {
		if err != nil {
			// Failing to store the empty group is harmless, so only log it. If a failover restores the previous
			// generation, its members are removed when their sessions expire.
			g.env.Logger.Warn("Could not write an empty group", "group", g.id, "error", err)
		}
	}}
}

// electLeader ensures that the leader is a member that has rejoined. It returns false if no member has rejoined.
func (g *Group) electLeader() bool {
	if g.leader == "" {
		return false
	}
	if m := g.members[g.leader]; m != nil && m.join != nil {
		return true
	}
	for _, m := range g.order {
		if m.join != nil {
			g.env.Logger.Info("Elected another leader", "group", g.id, "old", g.leader, "leader", m.id)
			g.leader = m.id
			return true
		}
	}
	return false
}

// expireHeartbeat removes a member whose session has ended.
func (g *Group) expireHeartbeat(now time.Time, memberID string) *Store {
	if _, pending := g.pendingJoin[memberID]; pending {
		g.env.Logger.Info("A pending member has not joined in time", "group", g.id, "member", memberID)
		g.remove(memberID)
		return g.completeIfAllJoined(now)
	}
	m := g.members[memberID]
	if m == nil || m.heartbeatSatisfied() {
		return nil
	}
	g.env.Logger.Info("A member has failed", "group", g.id, "member", memberID, "instance", m.instance())
	g.recordEvent(now, observed.SessionExpired, m, nil)
	g.remove(memberID)
	switch g.state {
	case Stable, CompletingRebalance:
		return g.rebalance(now, "a member's session has ended", "member", memberID)
	default:
		return g.completeIfAllJoined(now)
	}
}

// completeIfAllJoined ends the join phase if all members have joined, even during the initial rebalance delay. It is
// called after a member was removed.
func (g *Group) completeIfAllJoined(now time.Time) *Store {
	if g.state == PreparingRebalance && g.allJoined() {
		return g.completeJoinPhase(now)
	}
	return nil
}

// expireSync removes the members that joined this generation but did not send SyncGroup in time.
func (g *Group) expireSync(now time.Time) *Store {
	acceptsSync := g.state == CompletingRebalance || g.state == Stable
	if !acceptsSync || len(g.pendingSync) == 0 {
		return nil
	}
	for _, m := range append([]*member(nil), g.order...) {
		if _, pending := g.pendingSync[m.id]; pending {
			g.env.Logger.Info("Removed a member that has not synced", "group", g.id, "member", m.id)
			g.recordEvent(now, observed.RebalanceTimedOut, m, nil)
			g.remove(m.id)
		}
	}
	return g.prepareRebalance(now, "members have not synced in time")
}

// resetAssignments clears the assignments and fails the pending sync requests with err.
func (g *Group) resetAssignments(now time.Time, err *kerr.Error) {
	invariant.Assert(g.state == CompletingRebalance, "group %q resets its assignments in %v", g.id, g.state)
	for _, m := range g.order {
		m.assignment = []byte{}
		if completeSync(m, syncError(err)) {
			g.resetHeartbeat(now, m, m.sessionTimeout)
		}
	}
}

// syncResponse returns the SyncGroup response for a current member.
func (g *Group) syncResponse(m *member) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType = nonEmpty(g.protocolType)
	resp.Protocol = nonEmpty(g.protocol)
	resp.MemberAssignment = m.assignment
	return resp
}

// RebalanceIfOverCapacity begins a rebalance of a group that was loaded with
// more members than group.max.size, which may have been lowered.
func (g *Group) RebalanceIfOverCapacity(now time.Time) *Store {
	if len(g.order) <= g.env.MaxSize || !PreparingRebalance.canFollow(g.state) {
		return nil
	}
	return g.prepareRebalance(now, "the loaded group is over capacity", "members", len(g.order), "max", g.env.MaxSize)
}
