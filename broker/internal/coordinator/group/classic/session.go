package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Heartbeat keeps a member's session alive. It returns REBALANCE_IN_PROGRESS if the member must rejoin.
func (g *Group) Heartbeat(now time.Time, req *kmsg.HeartbeatRequest) *kerr.Error {
	if g.state == Dead {
		return kerr.CoordinatorNotAvailable
	}
	if err := g.validate(req.MemberID, req.InstanceID); err != nil {
		return err
	}
	if req.Generation != g.generation {
		return kerr.IllegalGeneration
	}
	m := g.members[req.MemberID]
	g.resetHeartbeat(now, m, m.sessionTimeout)
	if g.state == PreparingRebalance {
		return kerr.RebalanceInProgress
	}
	return nil
}

// Leave removes members and returns one result for each. A member is identified by its member ID or, in an
// administrator's request, by its instance ID alone.
func (g *Group) Leave(now time.Time, leaving []kmsg.LeaveGroupRequestMember) ([]kmsg.LeaveGroupResponseMember, *Store) {
	responses := make([]kmsg.LeaveGroupResponseMember, len(leaving))
	left := 0
	for i, l := range leaving {
		responses[i] = kmsg.NewLeaveGroupResponseMember()
		responses[i].MemberID = l.MemberID
		responses[i].InstanceID = l.InstanceID
		if err := g.leave(now, l); err != nil {
			responses[i].ErrorCode = err.Code
			continue
		}
		left++
	}
	if left == 0 {
		return responses, nil
	}
	switch g.state {
	case Stable, CompletingRebalance:
		return responses, g.rebalance(now, "members have left", "left", left)
	default:
		return responses, g.maybeCompleteJoin(now)
	}
}

func (g *Group) leave(now time.Time, l kmsg.LeaveGroupRequestMember) *kerr.Error {
	if g.state == Dead {
		return kerr.CoordinatorNotAvailable
	}
	id := l.MemberID
	switch _, pending := g.pendingJoin[id]; {
	case id == "":
		if l.InstanceID == nil {
			return kerr.UnknownMemberID
		}
		var ok bool
		if id, ok = g.static[*l.InstanceID]; !ok {
			return kerr.UnknownMemberID
		}
	case pending:
		g.env.Logger.Info("A pending member has left", "group", g.id, "member", id, "client_reason", reasonOf(l.Reason))
		g.remove(id)
		return nil
	default:
		if err := g.validate(id, l.InstanceID); err != nil {
			return err
		}
	}
	m := g.members[id]
	g.env.Logger.Info("A member has left",
		"group", g.id, "member", id, "instance", m.instance(), "client_reason", reasonOf(l.Reason))
	g.recordEvent(now, observed.Left, m, l.Reason)
	g.remove(id)
	return nil
}

// ValidateCommit returns an error if the client may not commit offsets with this generation. A commit without a
// generation (-1) is allowed if the group is empty. It is also allowed in a transaction, because old clients do not
// identify the member there.
func (g *Group) ValidateCommit(memberID string, instanceID *string, generation int32, transactional bool) *kerr.Error {
	if g.state == Dead {
		return kerr.CoordinatorNotAvailable
	}
	if generation < 0 && g.state == Empty {
		return nil
	}
	if generation >= 0 || memberID != "" || instanceID != nil {
		if err := g.validate(memberID, instanceID); err != nil {
			return err
		}
		if generation != g.generation {
			return kerr.IllegalGeneration
		}
	} else if !transactional && g.state != Empty {
		return kerr.UnknownMemberID
	}
	if !transactional && g.state == CompletingRebalance {
		return kerr.RebalanceInProgress
	}
	return nil
}

// ExtendSessionAfterCommit extends the session of a member that has committed offsets.
func (g *Group) ExtendSessionAfterCommit(now time.Time, memberID string) {
	if m := g.members[memberID]; m != nil && (g.state == Stable || g.state == PreparingRebalance) {
		g.resetHeartbeat(now, m, m.sessionTimeout)
	}
}

// ValidateDelete returns an error if the group may not be deleted.
func (g *Group) ValidateDelete() *kerr.Error {
	switch g.state {
	case Empty:
		return nil
	case Dead:
		return kerr.GroupIDNotFound
	default:
		return kerr.NonEmptyGroup
	}
}

// ValidateOffsetDelete returns an error if the group's offsets may not be deleted. A non-empty group of consumers
// allows deletion, but the caller must exclude subscribed topics.
func (g *Group) ValidateOffsetDelete() *kerr.Error {
	if g.IsConsumer() && g.state != Dead {
		return nil
	}
	return g.ValidateDelete()
}

// Describe returns the group's entry for a DescribeGroups response.
func (g *Group) Describe() kmsg.DescribeGroupsResponseGroup {
	d := kmsg.NewDescribeGroupsResponseGroup()
	d.Group = g.id
	d.State = g.state.String()
	d.ProtocolType = g.protocolType
	if g.state == Stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.order {
		dm := kmsg.NewDescribeGroupsResponseGroupMember()
		dm.MemberID = m.id
		dm.InstanceID = m.instanceID
		dm.ClientID = m.clientID
		dm.ClientHost = m.clientHost
		dm.MemberAssignment = m.assignment
		dm.ProtocolMetadata = []byte{}
		if g.state == Stable {
			dm.ProtocolMetadata, _ = m.metadata(g.protocol)
		}
		d.Members = append(d.Members, dm)
	}
	return d
}
