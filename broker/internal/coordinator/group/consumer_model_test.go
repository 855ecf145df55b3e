package group

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
)

// modelConsumer is a simulated consumer that follows either the classic protocol or KIP-848.
type modelConsumer struct {
	sim *consumerSim

	classic, eager     bool
	version            int16
	instance, assignor *string
	timeoutMs          int32
	sessionMs          int32
	protocols          []string
	topics             []string
	regex              string

	id    string
	epoch int32
	// owned is the set of partitions that the consumer currently reads. assigned is the latest assignment that it has
	// received. The two differ until the consumer applies that assignment.
	owned, assigned common.Assignment
	// waiting is set while a request is in flight. needsResync forces a full heartbeat or a rejoin. ownedChanged makes
	// the next heartbeat report the owned partitions.
	waiting, needsResync, ownedChanged bool
	joined                             *kmsg.JoinGroupResponse
	// due is the time of the next heartbeat.
	due time.Time
}

func (c *modelConsumer) send(req kmsg.Request, onResponse func(kmsg.Response)) {
	c.waiting = true
	if c.classic && c.sim.dropsMessage() { // Simulate a broken connection, after which the client resends the request.
		c.sim.request("c", req, nil)
	}
	c.sim.request("c", req, func(resp kmsg.Response) {
		c.waiting = false
		if c.sim.dropsMessage() {
			c.needsResync = true
		} else {
			onResponse(resp)
		}
	})
}

// applyAssignment revokes and acquires partitions to match the latest assignment.
func (c *modelConsumer) applyAssignment() {
	if !slices.Equal(c.owned, c.assigned) {
		revoked := slices.ContainsFunc(c.owned, func(p common.Partition) bool { return !c.assigned.Has(p) })
		c.owned = c.assigned
		c.ownedChanged = true
		c.needsResync = c.needsResync || c.classic && revoked
	}
}

// receiveAssignment makes the consumer own its new partitions immediately but keep the revoked ones until later. This
// is the worst case for the rule that no partition has two owners.
func (c *modelConsumer) receiveAssignment(a common.Assignment) {
	c.assigned = a
	c.owned = common.NewAssignment(slices.Concat(c.owned, a))
	c.ownedChanged = true
}

func (c *modelConsumer) abandon() { c.owned, c.assigned = nil, nil }

func (c *modelConsumer) failed(code int16) bool {
	switch err := kerr.TypedErrorForCode(code); err {
	case nil:
		return false
	case kerr.UnknownMemberID, kerr.FencedInstanceID, kerr.FencedMemberEpoch, kerr.GroupIDNotFound,
		kerr.IllegalGeneration:
		c.epoch = 0
		if c.classic && err != kerr.IllegalGeneration {
			c.id = ""
		}
		c.abandon()
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.RebalanceInProgress, kerr.MemberIDRequired,
		kerr.UnreleasedInstanceID:
	default:
		c.sim.fail("%s gets %v", c.id, err)
	}
	c.needsResync = true
	return true
}

func (c *modelConsumer) step() {
	switch {
	case c.waiting:
	case !c.classic:
		c.heartbeat()
	case c.joined != nil:
		c.sync()
	case c.needsResync:
		c.join()
	default:
		c.send(&kmsg.HeartbeatRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch},
			func(resp kmsg.Response) {
				c.failed(resp.(*kmsg.HeartbeatResponse).ErrorCode)
			})
	}
}

func (c *modelConsumer) heartbeat() {
	req := &kmsg.ConsumerGroupHeartbeatRequest{
		Version:                c.version % 2,
		Group:                  "g",
		MemberID:               c.id,
		MemberEpoch:            c.epoch,
		InstanceID:             c.instance,
		RebalanceTimeoutMillis: -1,
	}
	if c.needsResync {
		req.RebalanceTimeoutMillis, req.ServerAssignor = c.timeoutMs, c.assignor
		req.SubscribedTopicNames = append([]string{}, c.topics...)
		req.SubscribedTopicRegex = new(c.regex)
	}
	if c.needsResync || c.ownedChanged {
		req.Topics = reportOf(c.owned)
	}
	c.needsResync, c.ownedChanged = false, false
	c.send(req, func(r kmsg.Response) {
		resp := r.(*kmsg.ConsumerGroupHeartbeatResponse)
		if c.failed(resp.ErrorCode) {
			return
		}
		if resp.MemberEpoch < max(c.epoch, 1) {
			c.sim.fail("%s goes from epoch %d to %d", c.id, c.epoch, resp.MemberEpoch)
		}
		c.epoch = resp.MemberEpoch
		c.due = c.sim.now.Add(millis(resp.HeartbeatIntervalMillis))
		if resp.Assignment != nil {
			c.receiveAssignment(assignedIn(resp))
		}
	})
}

func (c *modelConsumer) join() {
	c.applyAssignment()
	if c.eager {
		c.abandon()
	}
	req := classicJoin(c.version, c.id, c.topics, c.owned, c.protocols...)
	req.InstanceID = c.instance
	req.RebalanceTimeoutMillis = c.timeoutMs
	req.SessionTimeoutMillis = c.sessionMs
	c.needsResync = false
	c.send(req, func(r kmsg.Response) {
		resp := r.(*kmsg.JoinGroupResponse)
		if resp.ErrorCode == kerr.MemberIDRequired.Code {
			c.id = resp.MemberID
		}
		if !c.failed(resp.ErrorCode) {
			c.id = resp.MemberID
			c.epoch = resp.Generation
			c.joined = resp
		}
	})
}

func (c *modelConsumer) sync() {
	req := &kmsg.SyncGroupRequest{
		Group:           "g",
		MemberID:        c.id,
		InstanceID:      c.instance,
		Generation:      c.epoch,
		GroupAssignment: c.lead(c.joined.Members),
	}
	req.ProtocolType, req.Protocol = c.joined.ProtocolType, c.joined.Protocol
	c.joined = nil
	c.send(req, func(r kmsg.Response) {
		if resp := r.(*kmsg.SyncGroupResponse); !c.failed(resp.ErrorCode) {
			c.receiveAssignment(syncedIn(resp))
		}
	})
}

// lead computes a round-robin assignment, as the leader of a classic group does. A partition that another member still
// owns stays unassigned until the next rebalance (KIP-429).
func (c *modelConsumer) lead(
	members []kmsg.JoinGroupResponseMember,
) (assignments []kmsg.SyncGroupRequestGroupAssignment) {
	subscribers, parts := map[string][]string{}, map[string]common.Assignment{}
	for _, m := range members {
		var s kmsg.ConsumerMemberMetadata
		_ = s.ReadFrom(m.ProtocolMetadata)
		for _, topic := range s.Topics {
			subscribers[topic] = append(subscribers[topic], m.MemberID)
		}
	}
	for t := range c.sim.image.Topics() {
		for index := range t.Partitions() {
			if ids := subscribers[t.Name]; len(ids) > 0 {
				p := common.Partition{TopicID: t.ID, Index: index}
				id := ids[int(index)%len(ids)]
				if slices.ContainsFunc(c.sim.consumers, func(other *modelConsumer) bool {
					return other.id != id && other.owned.Has(p)
				}) {
					c.sim.leaderBehind = true
				} else {
					parts[id] = append(parts[id], p)
				}
			}
		}
	}
	for _, m := range members {
		assignments = append(assignments, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         m.MemberID,
			MemberAssignment: classicAssignment(parts[m.MemberID]),
		})
	}
	return assignments
}

func (c *modelConsumer) leave() {
	switch {
	case c.classic:
		c.sim.request("c",
			&kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{{MemberID: c.id}}}, nil)
	case c.instance != nil:
		c.sim.request("c", &kmsg.ConsumerGroupHeartbeatRequest{
			Group:       "g",
			MemberID:    c.id,
			InstanceID:  c.instance,
			MemberEpoch: common.StaticLeaveEpoch,
		}, nil)
	default:
		c.sim.request("c",
			&kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: c.id, MemberEpoch: common.LeaveEpoch}, nil)
	}
}

func reportOf(owned common.Assignment) []kmsg.ConsumerGroupHeartbeatRequestTopic {
	topics := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for id, indexes := range owned.Topics() {
		topics = append(topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: id, Partitions: indexes})
	}
	return topics
}

func assignedIn(resp *kmsg.ConsumerGroupHeartbeatResponse) (a common.Assignment) {
	for _, t := range resp.Assignment.Topics {
		for _, index := range t.Partitions {
			a = append(a, common.Partition{TopicID: t.TopicID, Index: index})
		}
	}
	return a
}

func classicJoin(
	version int16, id string, topics []string, owned common.Assignment, protocols ...string,
) *kmsg.JoinGroupRequest {
	s := kmsg.ConsumerMemberMetadata{Version: 1 + version%3, Topics: topics}
	for id, indexes := range owned.Topics() {
		s.OwnedPartitions = append(s.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{
			Topic:      nameOfID(id),
			Partitions: indexes,
		})
	}
	req := &kmsg.JoinGroupRequest{
		Version:                version,
		Group:                  "g",
		MemberID:               id,
		ProtocolType:           "consumer",
		SessionTimeoutMillis:   30_000,
		RebalanceTimeoutMillis: 60_000,
	}
	if len(protocols) == 0 {
		protocols = []string{"turns"}
	}
	for _, name := range protocols {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: s.AppendTo(nil)})
	}
	return req
}

func classicAssignment(a common.Assignment) []byte {
	var v kmsg.ConsumerMemberAssignment
	for id, indexes := range a.Topics() {
		v.Topics = append(v.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: nameOfID(id), Partitions: indexes})
	}
	return v.AppendTo(nil)
}

func syncedIn(resp *kmsg.SyncGroupResponse) (a common.Assignment) {
	var v kmsg.ConsumerMemberAssignment
	_ = v.ReadFrom(resp.MemberAssignment)
	for _, t := range v.Topics {
		for _, index := range t.Partitions {
			a = append(a, common.Partition{TopicID: idOfName(t.Topic), Index: index})
		}
	}
	return a
}
