package consumer

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// ClassicJoin handles JoinGroup from a classic-protocol member without waiting for other members. The response has the
// member epoch as its generation, and has no leader. newID is used if the request has no member ID.
func (g *Group) ClassicJoin(
	now time.Time, client classic.Client, req *kmsg.JoinGroupRequest, newID string,
) (*kmsg.JoinGroupResponse, error) {
	id, protocols := cmp.Or(req.MemberID, newID), classic.ProtocolsOf(req)
	if err := g.checkCapacity(id, req.InstanceID); err != nil {
		return nil, err
	}
	isShared := func(p classic.Protocol) bool { return g.protocols[p.Name] == g.classicMembers }
	if g.Env.Broker().GroupConsumerMigrationPolicy == "disabled" || req.ProtocolType != classic.ConsumerProtocolType ||
		!slices.ContainsFunc(protocols, isShared) {
		return nil, kerr.InconsistentGroupProtocol
	}
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID = id
	switch holder, taken := g.memberWithInstanceID(req.InstanceID); {
	case req.MemberID == "" && req.InstanceID == nil && req.Version >= 4:
		resp.ErrorCode = kerr.MemberIDRequired.Code
		return resp, nil
	case req.MemberID == "" && taken:
		g.replaceStaticMember(now, holder, id)
	case req.MemberID != "" && req.InstanceID != nil:
		if err := g.validateMember(id, req.InstanceID); err != nil {
			return nil, err
		}
	}
	s, ok := g.readSubscription(protocols[0].Metadata)
	if !ok {
		return nil, kerr.InconsistentGroupProtocol
	}
	if err := g.CheckTopicLimit(s.topics); err != nil {
		return nil, err
	}
	m := g.mergedMember(id, client, req.InstanceID, s.rack)
	m.Topics = s.topics
	m.Regex = ""
	m.RebalanceTimeoutMs = req.RebalanceTimeoutMillis
	m.Classic = &Classic{req.SessionTimeoutMillis, protocols}
	if req.Version == 0 || m.RebalanceTimeoutMs == -1 {
		m.RebalanceTimeoutMs = req.SessionTimeoutMillis
	}
	if g.current(id).MemberEpoch == common.JoinEpoch {
		// Ignore the partitions that a new member reports as owned, because it has no earlier assignment from which
		// they could be revoked.
		s.owned = nil
	}
	g.applyHeartbeat(now, id, m, ownedReport{true, s.owned})
	g.startRebalanceTimer(now, id)
	resp.Generation = g.current(id).MemberEpoch
	resp.ProtocolType = &req.ProtocolType
	resp.Protocol = &protocols[0].Name
	if g.mayDowngrade(nil) {
		// Downgrade to a classic group if possible, because this classic member may have replaced the last KIP-848
		// member.
		resp.Protocol = new(g.downgrade(now, nil))
	}
	return resp, nil
}

// ClassicSync handles SyncGroup from a classic-protocol member.
//
// Differs from Kafka: a classic member of a consumer group may send SyncGroup with any protocol that it supports.
// Before its upgrade, the classic group may have selected a protocol other than the member's first. Kafka returns
// INCONSISTENT_GROUP_PROTOCOL, which is fatal for a consumer.
func (g *Group) ClassicSync(now time.Time, req *kmsg.SyncGroupRequest) (*kmsg.SyncGroupResponse, error) {
	id := req.MemberID
	if err := g.validateClassicMember(id, req.InstanceID, req.Generation); err != nil {
		return nil, err
	}
	protocols, c := g.Members[id].Classic.Protocols, g.current(id)
	named := slices.IndexFunc(protocols, func(p classic.Protocol) bool {
		return req.Protocol == nil || *req.Protocol == p.Name
	})
	switch {
	case req.ProtocolType != nil && *req.ProtocolType != classic.ConsumerProtocolType, named < 0:
		return nil, kerr.InconsistentGroupProtocol
	case c.MemberEpoch < g.AssignmentEpoch && c.State != Unrevoked:
		return nil, g.requestRejoin(now, id)
	}
	// Cancel the member's rebalance timer, because the member has sent SyncGroup. A later heartbeat restarts the timer
	// if the member must rejoin.
	g.Env.Timers.Cancel(g.TimerKey(common.RebalanceTimer, id))
	g.resetSession(now, id)
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType = req.ProtocolType
	resp.Protocol = req.Protocol
	resp.MemberAssignment = g.writeAssignment(c.Assigned.Partitions(), protocols[named])
	return resp, nil
}

// ClassicHeartbeat handles Heartbeat from a classic-protocol member. It returns REBALANCE_IN_PROGRESS if rejoining
// would move the member closer to its target assignment.
//
// Differs from Kafka: the heartbeat of a classic member of a consumer group also computes a target assignment that is
// due. In Kafka partitions stay unassigned until a KIP-848 member sends a heartbeat.
func (g *Group) ClassicHeartbeat(now time.Time, req *kmsg.HeartbeatRequest) error {
	id := req.MemberID
	if err := g.validateClassicMember(id, req.InstanceID, req.Generation); err != nil {
		return err
	}
	g.resetSession(now, id)
	c := g.current(id)
	awaited := func(p common.Partition) bool { return g.isOwnedByAnother(c, p) }
	switch {
	case c.MemberEpoch < g.AssignmentEpoch, c.State == Unrevoked,
		c.State == Unreleased && !slices.ContainsFunc(g.target(id), awaited):
		return g.requestRejoin(now, id)
	}
	g.updateTargetAssignment(now)
	return nil
}

// ClassicLeave handles LeaveGroup, which operators also use to remove KIP-848 members.
func (g *Group) ClassicLeave(now time.Time, leaving []kmsg.LeaveGroupRequestMember) []kmsg.LeaveGroupResponseMember {
	responses := make([]kmsg.LeaveGroupResponseMember, len(leaving))
	var ids []string
	for i, l := range leaving {
		responses[i] = kmsg.LeaveGroupResponseMember{MemberID: l.MemberID, InstanceID: l.InstanceID}
		id := l.MemberID
		if l.InstanceID != nil {
			id = g.instances[*l.InstanceID]
		}
		switch {
		case g.Members[id] == nil:
			responses[i].ErrorCode = kerr.UnknownMemberID.Code
		case l.MemberID != "" && l.MemberID != id:
			responses[i].ErrorCode = kerr.FencedInstanceID.Code
		default:
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		g.remove(now, observed.Left, sortAndDedup(ids)...)
	}
	return responses
}

func (g *Group) validateClassicMember(id string, instanceID *string, generation int32) error {
	switch err := g.validateMember(id, instanceID); {
	case err != nil:
		return err
	case g.Members[id].Classic == nil:
		return kerr.UnknownMemberID
	case generation != g.current(id).MemberEpoch:
		return kerr.IllegalGeneration
	}
	return nil
}

func (g *Group) requestRejoin(now time.Time, id string) error {
	if !g.Env.Timers.IsArmed(g.TimerKey(common.RebalanceTimer, id)) {
		g.startRebalanceTimer(now, id)
	}
	return kerr.RebalanceInProgress
}

// subscription holds the fields of a ConsumerProtocolSubscription that the coordinator uses.
type subscription struct {
	topics []string
	rack   *string
	owned  common.Assignment
}

const (
	// newestConsumerProtocol is the newest known version of the consumer protocol. Later versions start with the same
	// fields.
	newestConsumerProtocol = 3
	// maxEmbeddedSize is the maximum size in bytes of a serialized classic-protocol subscription or assignment that the
	// group parses.
	maxEmbeddedSize = 4 * maxRequestEntries
)

func (g *Group) readSubscription(metadata []byte) (s subscription, ok bool) {
	var v kmsg.ConsumerMemberMetadata
	if len(metadata) > maxEmbeddedSize || v.ReadFrom(metadata) != nil || v.Version < 0 {
		return s, false
	}
	for _, t := range v.OwnedPartitions {
		s.owned = g.appendPartitionsByName(s.owned, t.Topic, t.Partitions)
	}
	if text(v.Rack) == "" {
		v.Rack = nil
	}
	return subscription{sortAndDedup(v.Topics), v.Rack, common.NewAssignment(s.owned)}, true
}

func (g *Group) appendPartitionsByName(to []common.Partition, topic string, indexes []int32) []common.Partition {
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
	for _, t := range g.withTopicNames(a).TopicPartitions {
		v.Topics = append(v.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return v.AppendTo(nil)
}
