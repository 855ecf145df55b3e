package classic

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Client identifies the sender of a request.
type Client struct {
	ID, Host string
}

// Join handles a JoinGroup request and calls reply exactly once, possibly much later. The caller must have validated
// the session timeout and group ID. The group takes ownership of req.
func (g *Group) Join(now time.Time, c Client, req *kmsg.JoinGroupRequest, reply JoinReply) *Store {
	protocols := ProtocolsOf(req)
	switch {
	case !g.hasRoomFor(req.MemberID):
		g.remove(req.MemberID)
		reply(joinError("", kerr.GroupMaxSizeReached))
		// Try to end the join phase, because the removed member may be the last one that had not rejoined.
		return g.maybeCompleteJoin(now)
	case g.state == Dead:
		reply(joinError(req.MemberID, kerr.CoordinatorNotAvailable))
	case !g.supportsProtocols(req.ProtocolType, protocols):
		reply(joinError(req.MemberID, kerr.InconsistentGroupProtocol))
	case req.MemberID == "":
		return g.joinNew(now, c, req, protocols, reply)
	default:
		return g.joinExisting(now, c, req, protocols, reply)
	}
	return nil
}

// StoreNew returns a Store that asks the caller to write the group's first metadata record. Call it after a JoinGroup
// request has created the group.
func (g *Group) StoreNew() *Store {
	value := newValue()
	value.CurrentStateTimestamp = g.stateTime.UnixMilli()
	return &Store{Value: value}
}

// hasRoomFor reports whether the group has room for the member. During the join phase it counts only members that have
// rejoined, so if group.max.size was lowered, the last members to rejoin are rejected.
func (g *Group) hasRoomFor(memberID string) bool {
	m := g.members[memberID]
	switch g.state {
	case PreparingRebalance:
		hasRejoined := m != nil && m.join != nil
		return hasRejoined || g.awaitingJoin < g.env.MaxSize
	case CompletingRebalance, Stable:
		return m != nil || len(g.order) < g.env.MaxSize
	default:
		return true
	}
}

func (g *Group) joinNew(
	now time.Time, c Client, req *kmsg.JoinGroupRequest, protocols []Protocol, reply JoinReply,
) *Store {
	log := g.env.Logger.With("group", g.id, "state", g.state)
	if req.InstanceID != nil {
		id := g.newMemberID(*req.InstanceID)
		if old, ok := g.static[*req.InstanceID]; ok {
			log.Info("A static member joins again", "instance", *req.InstanceID, "member", id, "replaces", old)
			return g.rejoinStatic(now, req, protocols, id, reply)
		}
		log.Info("A static member joins", "instance", *req.InstanceID, "member", id)
		return g.addMember(now, c, req, protocols, id, reply)
	}
	id := g.newMemberID(c.ID)
	if req.Version < 4 {
		log.Info("A member joins", "member", id)
		return g.addMember(now, c, req, protocols, id, reply)
	}
	// The client must rejoin with the new ID (KIP-394). This prevents a lost response from leaving an orphaned member.
	log.Info("A member must join again with its new id", "member", id)
	g.pendingJoin[id] = struct{}{}
	g.env.Timers.Set(g.heartbeatKey(id), now, millis(req.SessionTimeoutMillis))
	reply(joinError(id, kerr.MemberIDRequired))
	return nil
}

// newMemberID returns a member ID that starts with name. It truncates name so that the ID fits in records and
// responses.
func (g *Group) newMemberID(name string) string {
	suffix := "-" + g.env.UniqueSuffix()
	if room := math.MaxInt16 - len(suffix); len(name) > room {
		name = human.Truncate(name, room)
	}
	return name + suffix
}

func (g *Group) joinExisting(
	now time.Time, c Client, req *kmsg.JoinGroupRequest, protocols []Protocol, reply JoinReply,
) *Store {
	if _, pending := g.pendingJoin[req.MemberID]; pending {
		if req.InstanceID != nil {
			// Only dynamic members receive MEMBER_ID_REQUIRED, so this second JoinGroup must not have an instance ID.
			reply(joinError(req.MemberID, kerr.UnknownServerError))
			return nil
		}
		g.env.Logger.Info("A pending member joins", "group", g.id, "member", req.MemberID, "state", g.state)
		return g.addMember(now, c, req, protocols, req.MemberID, reply)
	}
	if err := g.validate(req.MemberID, req.InstanceID); err != nil {
		reply(joinError(req.MemberID, err))
		return nil
	}
	m := g.members[req.MemberID]
	switch {
	case g.state == PreparingRebalance:
		return g.updateMember(now, m, req, protocols, "a member rejoins", reply)
	case g.state == CompletingRebalance && m.matches(protocols):
		// Resend the current JoinGroup response without a rebalance, because the member may have missed it.
		reply(g.joinResponse(m))
	case g.state == Stable && g.leader == m.id:
		// Rebalance, because the leader may have seen a change that is not in its protocol metadata, such as new
		// partitions.
		return g.updateMember(now, m, req, protocols, "the leader rejoins", reply)
	case g.state == Stable && m.matches(protocols):
		resp := g.joinResponse(m)
		resp.Members = nil
		reply(resp)
	case g.state == CompletingRebalance, g.state == Stable:
		return g.updateMember(now, m, req, protocols, "a member's metadata changes", reply)
	default:
		reply(joinError(m.id, kerr.UnknownMemberID))
	}
	return nil
}

// joinResponse returns the JoinGroup response for a member of the current generation.
func (g *Group) joinResponse(m *member) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID = m.id
	resp.Generation = g.generation
	resp.ProtocolType = nonEmpty(g.protocolType)
	resp.Protocol = nonEmpty(g.protocol)
	resp.LeaderID = g.leader
	if g.leader == m.id {
		resp.Members = g.joinedMembers()
	}
	return resp
}

// joinedMembers returns the member metadata that the leader needs to compute an assignment.
func (g *Group) joinedMembers() []kmsg.JoinGroupResponseMember {
	members := make([]kmsg.JoinGroupResponseMember, 0, len(g.order))
	for _, m := range g.order {
		rm := kmsg.NewJoinGroupResponseMember()
		rm.MemberID = m.id
		rm.InstanceID = m.instanceID
		rm.ProtocolMetadata, _ = m.metadata(g.protocol)
		members = append(members, rm)
	}
	return members
}

func (g *Group) addMember(
	now time.Time, c Client, req *kmsg.JoinGroupRequest, protocols []Protocol, id string, reply JoinReply,
) *Store {
	m := &member{
		id: id, instanceID: req.InstanceID, clientID: c.ID, clientHost: c.Host,
		rebalanceTimeout: rebalanceTimeoutOf(req), sessionTimeout: millis(req.SessionTimeoutMillis),
		protocols: protocols, assignment: []byte{}, join: reply, isNew: true,
	}
	if g.state == PreparingRebalance && g.previousState == Empty {
		g.extendInitialDelay(now)
	}
	g.add(m, req.ProtocolType)
	g.recordEvent(now, observed.Joined, m, nil)
	g.resetHeartbeat(now, m, newMemberJoinTimeout)
	return g.rebalance(now, "a member joins",
		"member", id, "instance", m.instance(), "client_reason", reasonOf(req.Reason))
}

func (g *Group) updateMember(
	now time.Time, m *member, req *kmsg.JoinGroupRequest, protocols []Protocol, reason string, reply JoinReply,
) *Store {
	g.update(m, protocols, rebalanceTimeoutOf(req), millis(req.SessionTimeoutMillis), reply)
	if g.state != PreparingRebalance {
		g.recordEvent(now, observed.Rejoined, m, req.Reason)
	}
	return g.rebalance(now, reason, "member", m.id, "instance", m.instance(), "client_reason", reasonOf(req.Reason))
}

// rejoinStatic handles a restarted static member, which joins without a member ID. It avoids a rebalance if the group
// is stable and the selected protocol is unchanged.
func (g *Group) rejoinStatic(
	now time.Time, req *kmsg.JoinGroupRequest, protocols []Protocol, newID string, reply JoinReply,
) *Store {
	instanceID, oldLeader := *req.InstanceID, g.leader
	m := g.replaceStatic(instanceID, newID)
	g.recordEvent(now, observed.Restarted, m, nil)
	g.resetHeartbeat(now, m, m.sessionTimeout)
	g.update(m, protocols, rebalanceTimeoutOf(req), millis(req.SessionTimeoutMillis), reply)

	switch g.state {
	case Stable:
		if g.selectProtocol() == g.protocol {
			return g.storeRejoined(m, oldLeader, req.Version)
		}
		return g.rebalance(now, "a static member changes the protocol",
			"member", newID, "instance", instanceID, "client_reason", reasonOf(req.Reason))
	case CompletingRebalance:
		// Restart the rebalance, because the leader may already be computing an assignment for the static member's old
		// ID.
		return g.prepareRebalance(now, "a static member rejoins",
			"member", newID, "instance", instanceID, "client_reason", reasonOf(req.Reason))
	default:
		return g.maybeCompleteJoin(now)
	}
}

// storeRejoined stores a static member's new ID before responding to its join.
//
// Differs from Kafka: if the new ID of a static member cannot be written, the old ID is not restored. The member
// retries and receives another ID.
func (g *Group) storeRejoined(m *member, oldLeader string, version int16) *Store {
	return &Store{Value: g.record(nil), Done: func(now time.Time, err error) {
		if g.members[m.id] != m || g.state != Stable {
			// Do not respond here. Either the JoinGroup request already has a response, or a rebalance that started
			// during the write will send it.
			return
		}
		resp := g.joinResponse(m)
		switch {
		case err != nil:
			resp = joinError("", responseCode(err))
		case version >= 9:
			resp.SkipAssignment = g.leader == m.id
		default:
			// Report the old leader ID, because an old client would compute an assignment if it saw itself as the
			// leader (KIP-814).
			resp.LeaderID = oldLeader
			resp.Members = nil
		}
		g.completeJoin(m, resp)
		// Restart the session timer, which may have fired without effect while the member was waiting.
		g.resetHeartbeat(now, m, m.sessionTimeout)
	}}
}

// rebalanceTimeoutOf returns the request's rebalance timeout. Version 0 has none and uses the session timeout.
func rebalanceTimeoutOf(req *kmsg.JoinGroupRequest) time.Duration {
	if req.Version == 0 {
		return millis(req.SessionTimeoutMillis)
	}
	return millis(req.RebalanceTimeoutMillis)
}

func reasonOf(reason *string) string {
	if reason == nil || *reason == "" {
		return "not provided"
	}
	return *reason
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

func nonEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
