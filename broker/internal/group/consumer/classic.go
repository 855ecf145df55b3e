package consumer

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/classic"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// ClassicJoin decides a JoinGroup, which waits for nobody: its generation is the member epoch, and
// there is no leader. newID is for a member that has none.
func (g *Group) ClassicJoin(now time.Time, client classic.Client, req *kmsg.JoinGroupRequest, newID string) (*kmsg.JoinGroupResponse, error) {
	id, protocols := cmp.Or(req.MemberID, newID), classic.ProtocolsOf(req)
	if err := g.checkRoom(id, req.InstanceID); err != nil {
		return nil, err
	}
	isShared := func(p classic.Protocol) bool { return g.protocols[p.Name] == g.classicMembers }
	if g.Env.Broker().GroupConsumerMigrationPolicy == "disabled" || req.ProtocolType != classic.ConsumerProtocolType || !slices.ContainsFunc(protocols, isShared) {
		return nil, kerr.InconsistentGroupProtocol
	}
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID = id
	switch holder, taken := g.holder(req.InstanceID); {
	case req.MemberID == "" && req.InstanceID == nil && req.Version >= 4:
		resp.ErrorCode = kerr.MemberIDRequired.Code
		return resp, nil
	case req.MemberID == "" && taken:
		g.replace(now, holder, id)
	case req.MemberID != "" && req.InstanceID != nil:
		if err := g.identify(id, req.InstanceID); err != nil {
			return nil, err
		}
	}
	s, ok := g.readSubscription(protocols[0].Metadata)
	if !ok {
		return nil, kerr.InconsistentGroupProtocol
	}
	if err := g.AdmitTopics(s.topics); err != nil {
		return nil, err
	}
	m := g.said(id, client, req.InstanceID, s.rack)
	m.Topics, m.Regex, m.RebalanceTimeoutMs, m.Classic = s.topics, "", req.RebalanceTimeoutMillis, &Classic{req.SessionTimeoutMillis, protocols}
	if req.Version == 0 || m.RebalanceTimeoutMs == -1 {
		m.RebalanceTimeoutMs = req.SessionTimeoutMillis
	}
	if g.current(id).MemberEpoch == common.JoinEpoch {
		s.owned = nil // Whatever it believes: it cannot revoke in an epoch that it never had.
	}
	g.step(now, id, m, report{true, s.owned})
	g.await(now, id)
	resp.Generation, resp.ProtocolType, resp.Protocol = g.current(id).MemberEpoch, &req.ProtocolType, &protocols[0].Name
	if g.mayDowngrade(nil) { // It has replaced the last member of the other protocol.
		resp.Protocol = new(g.downgrade(now, nil))
	}
	return resp, nil
}

// ClassicSync decides a SyncGroup.
//
// Differs from Kafka: a classic member of a consumer group may sync in any of its protocols, since the classic group
// that has answered its join may have chosen another than its first. There that is INCONSISTENT_GROUP_PROTOCOL, which ends a consumer.
func (g *Group) ClassicSync(now time.Time, req *kmsg.SyncGroupRequest) (*kmsg.SyncGroupResponse, error) {
	id := req.MemberID
	if err := g.identifyClassic(id, req.InstanceID, req.Generation); err != nil {
		return nil, err
	}
	protocols, c := g.Members[id].Classic.Protocols, g.current(id)
	named := slices.IndexFunc(protocols, func(p classic.Protocol) bool { return req.Protocol == nil || *req.Protocol == p.Name })
	switch {
	case req.ProtocolType != nil && *req.ProtocolType != classic.ConsumerProtocolType, named < 0:
		return nil, kerr.InconsistentGroupProtocol
	case c.MemberEpoch < g.AssignmentEpoch && c.State != Unrevoked:
		return nil, g.callToJoin(now, id)
	}
	g.Env.Timers.Cancel(g.Timer(common.RebalanceTimer, id)) // If it is needed, the next heartbeat sets it.
	g.heard(now, id)
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType, resp.Protocol, resp.MemberAssignment = req.ProtocolType, req.Protocol, g.writeAssignment(c.Assigned.Partitions(), protocols[named])
	return resp, nil
}

// ClassicHeartbeat decides a Heartbeat: the member is to join when that would take it a step further.
//
// Differs from Kafka: the heartbeat of a classic member of a consumer group computes a target that is
// due. There partitions stay without owner as long as no member of the new protocol is heard of.
func (g *Group) ClassicHeartbeat(now time.Time, req *kmsg.HeartbeatRequest) error {
	id := req.MemberID
	if err := g.identifyClassic(id, req.InstanceID, req.Generation); err != nil {
		return err
	}
	g.heard(now, id)
	c := g.current(id)
	awaited := func(p common.Partition) bool { return g.ownedByAnother(c, p) }
	if c.MemberEpoch < g.AssignmentEpoch || c.State == Unrevoked || c.State == Unreleased && !slices.ContainsFunc(g.target(id), awaited) {
		return g.callToJoin(now, id)
	}
	g.advance(now)
	return nil
}

// ClassicLeave decides a LeaveGroup, by which an operator also removes members of the new protocol.
func (g *Group) ClassicLeave(now time.Time, leaving []kmsg.LeaveGroupRequestMember) []kmsg.LeaveGroupResponseMember {
	answers := make([]kmsg.LeaveGroupResponseMember, len(leaving))
	var ids []string
	for i, l := range leaving {
		answers[i] = kmsg.LeaveGroupResponseMember{MemberID: l.MemberID, InstanceID: l.InstanceID}
		id := l.MemberID
		if l.InstanceID != nil {
			id = g.instances[*l.InstanceID]
		}
		switch {
		case g.Members[id] == nil:
			answers[i].ErrorCode = kerr.UnknownMemberID.Code
		case l.MemberID != "" && l.MemberID != id:
			answers[i].ErrorCode = kerr.FencedInstanceID.Code
		default:
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		g.remove(now, observed.Left, sorted(ids)...)
	}
	return answers
}

func (g *Group) identifyClassic(id string, instanceID *string, generation int32) error {
	switch err := g.identify(id, instanceID); {
	case err != nil:
		return err
	case g.Members[id].Classic == nil:
		return kerr.UnknownMemberID
	case generation != g.current(id).MemberEpoch:
		return kerr.IllegalGeneration
	}
	return nil
}

func (g *Group) callToJoin(now time.Time, id string) error {
	if !g.Env.Timers.Armed(g.Timer(common.RebalanceTimer, id)) {
		g.await(now, id)
	}
	return kerr.RebalanceInProgress
}

// subscription is what counts of a ConsumerProtocolSubscription.
type subscription struct {
	topics []string
	rack   *string
	owned  common.Assignment
}

const (
	// newestConsumerProtocol is the version that later ones begin as.
	newestConsumerProtocol = 3
	// maxEmbedded bounds the bytes of a subscription or an assignment that are read: see maxNamed.
	maxEmbedded = 4 * maxNamed
)

func (g *Group) readSubscription(metadata []byte) (s subscription, ok bool) {
	var v kmsg.ConsumerMemberMetadata
	if len(metadata) > maxEmbedded || v.ReadFrom(metadata) != nil || v.Version < 0 {
		return s, false
	}
	for _, t := range v.OwnedPartitions {
		s.owned = g.appendNamed(s.owned, t.Topic, t.Partitions)
	}
	if text(v.Rack) == "" {
		v.Rack = nil
	}
	return subscription{sorted(v.Topics), v.Rack, common.NewAssignment(s.owned)}, true
}

func (g *Group) appendNamed(to []common.Partition, topic string, indexes []int32) []common.Partition {
	if t := g.Env.Image.Topic(topic); t != nil {
		return appendPartitions(to, t.ID, indexes)
	}
	return to
}

// writeAssignment returns a ConsumerProtocolAssignment in the version of the member's subscription.
func (g *Group) writeAssignment(a common.Assignment, p classic.Protocol) []byte {
	var v kmsg.ConsumerMemberAssignment
	if len(p.Metadata) >= 2 {
		v.Version = int16(min(binary.BigEndian.Uint16(p.Metadata), newestConsumerProtocol))
	}
	for _, t := range g.named(a).TopicPartitions {
		v.Topics = append(v.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return v.AppendTo(nil)
}
