package group

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/common"
)

// modelConsumer is a client of either protocol, as the KIPs describe it.
type modelConsumer struct {
	w *consumerWorld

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
	// owned is what it consumes; told is what it is to, and owned follows that when it gets to it.
	owned, told common.Assignment
	// waiting says that a request is out. unsure makes it say everything, or join; moved makes it report.
	waiting, unsure, moved bool
	joined                 *kmsg.JoinGroupResponse
	// due is when its next heartbeat is.
	due time.Time
}

func (c *modelConsumer) send(req kmsg.Request, answer func(kmsg.Response)) {
	c.waiting = true
	if c.classic && c.w.loses() { // The connection breaks, and a lower layer of the client sends the same again.
		c.w.ask("c", req, nil)
	}
	c.w.ask("c", req, func(resp kmsg.Response) {
		if c.waiting = false; c.w.loses() {
			c.unsure = true
		} else {
			answer(resp)
		}
	})
}

// follow gives up and takes what it was told to.
func (c *modelConsumer) follow() {
	if !slices.Equal(c.owned, c.told) {
		gaveUp := slices.ContainsFunc(c.owned, func(p common.Partition) bool { return !c.told.Has(p) })
		c.owned, c.moved, c.unsure = c.told, true, c.unsure || c.classic && gaveUp
	}
}

// tell makes it take what is new at once, which is the worst for others.
func (c *modelConsumer) tell(a common.Assignment) {
	c.told, c.owned, c.moved = a, common.NewAssignment(slices.Concat(c.owned, a)), true
}

func (c *modelConsumer) abandon() { c.owned, c.told = nil, nil }

func (c *modelConsumer) failed(code int16) bool {
	switch err := kerr.TypedErrorForCode(code); err {
	case nil:
		return false
	case kerr.UnknownMemberID, kerr.FencedInstanceID, kerr.FencedMemberEpoch, kerr.GroupIDNotFound, kerr.IllegalGeneration:
		if c.epoch = 0; c.classic && err != kerr.IllegalGeneration {
			c.id = ""
		}
		c.abandon()
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.RebalanceInProgress, kerr.MemberIDRequired, kerr.UnreleasedInstanceID:
	default:
		c.w.fail("%s gets %v", c.id, err)
	}
	c.unsure = true
	return true
}

func (c *modelConsumer) step() {
	switch {
	case c.waiting:
	case !c.classic:
		c.heartbeat()
	case c.joined != nil:
		c.sync()
	case c.unsure:
		c.join()
	default:
		c.send(&kmsg.HeartbeatRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch}, func(resp kmsg.Response) {
			c.failed(resp.(*kmsg.HeartbeatResponse).ErrorCode)
		})
	}
}

func (c *modelConsumer) heartbeat() {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Version: c.version % 2, Group: "g", MemberID: c.id, MemberEpoch: c.epoch, InstanceID: c.instance, RebalanceTimeoutMillis: -1}
	if c.unsure {
		req.RebalanceTimeoutMillis, req.ServerAssignor = c.timeoutMs, c.assignor
		req.SubscribedTopicNames, req.SubscribedTopicRegex = append([]string{}, c.topics...), new(c.regex)
	}
	if c.unsure || c.moved {
		req.Topics = reportOf(c.owned)
	}
	c.unsure, c.moved = false, false
	c.send(req, func(r kmsg.Response) {
		resp := r.(*kmsg.ConsumerGroupHeartbeatResponse)
		if c.failed(resp.ErrorCode) {
			return
		}
		if resp.MemberEpoch < max(c.epoch, 1) {
			c.w.fail("%s goes from epoch %d to %d", c.id, c.epoch, resp.MemberEpoch)
		}
		if c.epoch, c.due = resp.MemberEpoch, c.w.now.Add(millis(resp.HeartbeatIntervalMillis)); resp.Assignment != nil {
			c.tell(assignedIn(resp))
		}
	})
}

func (c *modelConsumer) join() {
	if c.follow(); c.eager {
		c.abandon()
	}
	req := classicJoin(c.version, c.id, c.topics, c.owned, c.protocols...)
	req.InstanceID, req.RebalanceTimeoutMillis, req.SessionTimeoutMillis, c.unsure = c.instance, c.timeoutMs, c.sessionMs, false
	c.send(req, func(r kmsg.Response) {
		resp := r.(*kmsg.JoinGroupResponse)
		if resp.ErrorCode == kerr.MemberIDRequired.Code {
			c.id = resp.MemberID
		}
		if !c.failed(resp.ErrorCode) {
			c.id, c.epoch, c.joined = resp.MemberID, resp.Generation, resp
		}
	})
}

func (c *modelConsumer) sync() {
	req := &kmsg.SyncGroupRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch, GroupAssignment: c.lead(c.joined.Members)}
	req.ProtocolType, req.Protocol = c.joined.ProtocolType, c.joined.Protocol
	c.joined = nil
	c.send(req, func(r kmsg.Response) {
		if resp := r.(*kmsg.SyncGroupResponse); !c.failed(resp.ErrorCode) {
			c.tell(syncedIn(resp))
		}
	})
}

// lead assigns in turns; what another still owns is held back for a round (KIP-429).
func (c *modelConsumer) lead(members []kmsg.JoinGroupResponseMember) (assignments []kmsg.SyncGroupRequestGroupAssignment) {
	subscribers, parts := map[string][]string{}, map[string]common.Assignment{}
	for _, m := range members {
		var s kmsg.ConsumerMemberMetadata
		_ = s.ReadFrom(m.ProtocolMetadata)
		for _, topic := range s.Topics {
			subscribers[topic] = append(subscribers[topic], m.MemberID)
		}
	}
	for t := range c.w.image.Topics() {
		for index := range t.Partitions() {
			if ids := subscribers[t.Name]; len(ids) > 0 {
				p, id := common.Partition{TopicID: t.ID, Index: index}, ids[int(index)%len(ids)]
				if slices.ContainsFunc(c.w.consumers, func(other *modelConsumer) bool { return other.id != id && other.owned.Has(p) }) {
					c.w.leaderBehind = true
				} else {
					parts[id] = append(parts[id], p)
				}
			}
		}
	}
	for _, m := range members {
		assignments = append(assignments, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: classicAssignment(parts[m.MemberID])})
	}
	return assignments
}

func (c *modelConsumer) leave() {
	switch {
	case c.classic:
		c.w.ask("c", &kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{{MemberID: c.id}}}, nil)
	case c.instance != nil:
		c.w.ask("c", &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: c.id, InstanceID: c.instance, MemberEpoch: common.AwayEpoch}, nil)
	default:
		c.w.ask("c", &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: c.id, MemberEpoch: common.LeaveEpoch}, nil)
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

func classicJoin(version int16, id string, topics []string, owned common.Assignment, protocols ...string) *kmsg.JoinGroupRequest {
	s := kmsg.ConsumerMemberMetadata{Version: 1 + version%3, Topics: topics}
	for id, indexes := range owned.Topics() {
		s.OwnedPartitions = append(s.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: nameOfID(id), Partitions: indexes})
	}
	req := &kmsg.JoinGroupRequest{Version: version, Group: "g", MemberID: id, ProtocolType: "consumer", SessionTimeoutMillis: 30_000, RebalanceTimeoutMillis: 60_000}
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
