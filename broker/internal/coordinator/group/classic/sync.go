package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Sync handles a SyncGroup request and calls reply exactly once, normally when the leader's assignment is stored. The
// group takes ownership of req.
func (g *Group) Sync(now time.Time, req *kmsg.SyncGroupRequest, reply SyncReply) *Store {
	if err := g.validateSync(req); err != nil {
		reply(syncError(err))
		return nil
	}
	m := g.members[req.MemberID]
	switch g.state {
	case PreparingRebalance:
		reply(syncError(kerr.RebalanceInProgress))
	case Stable:
		g.markSynced(m)
		reply(g.syncResponse(m))
	case CompletingRebalance:
		// Differs from Kafka: when a member repeats a SyncGroup request, the first request receives an error. Kafka
		// never responds to it.
		completeSync(m, syncError(kerr.RebalanceInProgress))
		m.sync = reply
		g.markSynced(m)
		if g.leader == m.id {
			return g.storeAssignment(req)
		}
	default:
		reply(syncError(kerr.UnknownMemberID)) // The group is Empty, so it has no members.
	}
	return nil
}

func (g *Group) validateSync(req *kmsg.SyncGroupRequest) *kerr.Error {
	if g.state == Dead {
		return kerr.CoordinatorNotAvailable
	}
	if err := g.validate(req.MemberID, req.InstanceID); err != nil {
		return err
	}
	if req.Generation != g.generation {
		return kerr.IllegalGeneration
	}
	if isInconsistent(req.ProtocolType, g.protocolType) {
		return kerr.InconsistentGroupProtocol
	}
	if !isInconsistent(req.Protocol, g.protocol) {
		return nil
	}
	// Differs from Kafka: if a member joined a consumer group that was then downgraded to a classic group with a
	// different protocol, the member is told to rejoin. Kafka returns INCONSISTENT_GROUP_PROTOCOL, which is fatal for a
	// consumer.
	if g.generation == g.downgradedIn {
		return kerr.RebalanceInProgress
	}
	return kerr.InconsistentGroupProtocol
}

// isInconsistent reports whether a request's protocol type or name (theirs) differs from the group's (ours). An unset
// value matches any other.
func isInconsistent(theirs *string, ours string) bool {
	return theirs != nil && ours != "" && *theirs != ours
}

// markSynced records that the member has sent SyncGroup.
func (g *Group) markSynced(m *member) {
	delete(g.pendingSync, m.id)
	if len(g.pendingSync) == 0 {
		g.cancelTimer(SyncTimer)
	}
}

// storeAssignment stores the leader's assignment and then sends it to the members. If a new rebalance starts before the
// write completes, the assignment is not sent.
func (g *Group) storeAssignment(req *kmsg.SyncGroupRequest) *Store {
	generation := g.generation
	assignments := make(map[string][]byte, len(g.order))
	for _, a := range req.GroupAssignment {
		if g.members[a.MemberID] != nil {
			assignments[a.MemberID] = a.MemberAssignment
		}
	}
	missing := 0
	for _, m := range g.order {
		if assignments[m.id] == nil {
			assignments[m.id] = []byte{}
			missing++
		}
	}
	g.env.Logger.Info("Assignment received from leader", "group", g.id, "leader", g.leader,
		"generation", generation, "members", len(g.order), "static", len(g.static), "without_assignment", missing)

	return &Store{Value: g.record(assignments), Done: func(now time.Time, err error) {
		if g.state != CompletingRebalance || g.generation != generation {
			return
		}
		if err != nil {
			g.env.Logger.Warn("Could not write an assignment", "group", g.id, "generation", generation, "error", err)
			g.resetAssignments(now, responseCode(err))
			// Ignore the result, because starting a rebalance in a group with members produces no record to write.
			g.prepareRebalance(now, "the assignment could not be stored", "error", err)
			return
		}
		g.transitionTo(now, Stable)
		for _, m := range g.order {
			m.assignment = assignments[m.id]
			if completeSync(m, g.syncResponse(m)) {
				g.resetHeartbeat(now, m, m.sessionTimeout)
			}
		}
	}}
}
