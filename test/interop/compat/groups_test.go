//go:build e2e

package compat

import (
	"fmt"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func groupScenarios() []scenario {
	return []scenario{
		{name: "JoinGroup: errors", run: joinErrors},
		{name: "Groups: one member in every version", run: groupVersions},
		{name: "Groups: lifecycle of a group with two members", run: groupLifecycle},
		{name: "Groups: static members", run: groupStatic},
		{name: "Groups: invalid heartbeats, syncs and leaves", run: groupErrors},
		{name: "Groups: incompatible protocols", run: groupProtocols},
		{name: "OffsetCommit and OffsetFetch: without a group", run: offsetsSimple},
		{name: "OffsetCommit: errors", run: offsetCommitErrors},
		{name: "OffsetFetch: unknown groups, topics and partitions", run: offsetFetchErrors},
		{name: "OffsetDelete", run: offsetDelete},
		{name: "OffsetDelete: topics that members subscribe to", run: offsetDeleteSubscribed},
		{name: "DescribeGroups and ListGroups", run: describeGroups},
		{name: "DeleteGroups", run: deleteGroups},
	}
}

// awaitCoordinator waits until the coordinator of a group is available and has loaded its state.
func (c *client) awaitCoordinator(group string) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.SetVersion(3)
	req.CoordinatorKey = group
	c.retryUntil("there is a coordinator", req, func(r kmsg.Response) bool {
		return r.(*kmsg.FindCoordinatorResponse).ErrorCode == 0
	})
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.SetVersion(3)
	beat.Group, beat.MemberID = group, "unknown"
	// A coordinator that is still loading reports success for every heartbeat. Only a loaded one rejects this member.
	c.retryUntil("the coordinator has loaded", beat, func(r kmsg.Response) bool {
		return codeName(r.(*kmsg.HeartbeatResponse).ErrorCode) == "UNKNOWN_MEMBER_ID"
	})
}

func join(group, member string, protocols ...string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.SetVersion(9)
	req.Group = group
	req.MemberID = member
	req.ProtocolType = "consumer"
	// Use timeouts that are longer than all scenarios together. No group member may expire, because the stored group
	// state is compared at the end.
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 1_700_000, 1_700_000
	for _, name := range protocols {
		p := kmsg.NewJoinGroupRequestProtocol()
		p.Name, p.Metadata = name, subscription("joined")
		req.Protocols = append(req.Protocols, p)
	}
	return req
}

// subscription returns the encoded consumer protocol metadata for the given topics.
func subscription(topics ...string) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version, m.Topics = 1, topics
	return m.AppendTo(nil)
}

func syncGroup(group, member string, generation int32, assignments ...string) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	req.SetVersion(5)
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	req.ProtocolType = kmsg.StringPtr("consumer")
	req.Protocol = kmsg.StringPtr("range")
	for i := 0; i < len(assignments); i += 2 {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         assignments[i],
			MemberAssignment: []byte(assignments[i+1]),
		})
	}
	return req
}

func heartbeat(group, member string, generation int32) *kmsg.HeartbeatRequest {
	req := kmsg.NewPtrHeartbeatRequest()
	req.SetVersion(4)
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	return req
}

func leave(group string, members ...string) *kmsg.LeaveGroupRequest {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.SetVersion(5)
	req.Group = group
	for _, m := range members {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: m})
		req.MemberID = m
	}
	return req
}

func describe(groups ...string) *kmsg.DescribeGroupsRequest {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.SetVersion(6)
	req.Groups = groups
	return req
}

func joinErrors(c *client) {
	c.awaitCoordinator("join-errors")
	for _, test := range []struct {
		name   string
		change func(*kmsg.JoinGroupRequest)
	}{
		{"no member id", func(*kmsg.JoinGroupRequest) {}},
		{"no group", func(r *kmsg.JoinGroupRequest) { r.Group = "" }},
		{"unknown member", func(r *kmsg.JoinGroupRequest) { r.MemberID = "unknown" }},
		{"session timeout 0", func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = 0 }},
		{"session timeout too long", func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = math.MaxInt32 }},
		{"no protocol type", func(r *kmsg.JoinGroupRequest) { r.ProtocolType = "" }},
		{"no protocols", func(r *kmsg.JoinGroupRequest) { r.Protocols = nil }},
		{"a session timeout below 0", func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = -1 }},
		{"an empty protocol type and no protocols", func(r *kmsg.JoinGroupRequest) {
			r.ProtocolType = ""
			r.Protocols = nil
		}},
		{"unknown member and no protocols", func(r *kmsg.JoinGroupRequest) {
			r.MemberID = "unknown"
			r.Protocols = nil
		}},
	} {
		c.callEachVersion(test.name, 0, 9, func(v int16) kmsg.Request {
			req := join("join-errors", "", "range")
			if test.name == "no member id" && v < 4 {
				// Before v4, a JoinGroup request without a member ID would join the group, so make it fail with an
				// invalid session timeout.
				req.SessionTimeoutMillis = 0
			}
			test.change(req)
			return req
		})
	}
	c.callEachVersion("an empty instance id", 5, 9, func(v int16) kmsg.Request {
		req := join(fmt.Sprintf("join-instance-%d", v), "", "range")
		req.InstanceID = kmsg.StringPtr("")
		return req
	})
	c.callEachVersion("an unknown member with an instance id", 5, 9, func(int16) kmsg.Request {
		req := join("join-errors", "unknown", "range")
		req.InstanceID = kmsg.StringPtr("i")
		return req
	})
	for i, change := range []func(*kmsg.JoinGroupRequest){
		func(r *kmsg.JoinGroupRequest) { r.RebalanceTimeoutMillis = -1 },
		func(r *kmsg.JoinGroupRequest) { r.RebalanceTimeoutMillis = 0 },
		func(r *kmsg.JoinGroupRequest) { r.RebalanceTimeoutMillis = math.MaxInt32 },
		func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Name = "" },
		func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Metadata = nil },
		func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Metadata = []byte("no subscription") },
		func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Metadata = make([]byte, 100_000) },
		func(r *kmsg.JoinGroupRequest) { r.ProtocolType = "connect" },
		func(r *kmsg.JoinGroupRequest) { r.Reason = kmsg.StringPtr(strings.Repeat("r", 300)) },
		func(r *kmsg.JoinGroupRequest) { r.InstanceID = kmsg.StringPtr(strings.Repeat("i", 250)) },
	} {
		req := join(fmt.Sprintf("join-odd-%d", i), "", "range")
		c.awaitCoordinator(req.Group)
		change(req)
		first, ok := c.call(fmt.Sprintf("odd %d", i), req).(*kmsg.JoinGroupResponse)
		if ok && codeName(first.ErrorCode) == "MEMBER_ID_REQUIRED" {
			req.MemberID = first.MemberID
			first, ok = c.call(fmt.Sprintf("odd %d again", i), req).(*kmsg.JoinGroupResponse)
		}
		if req.RebalanceTimeoutMillis <= 0 {
			// Do not describe the group if the rebalance timeout is not positive. The coordinator then removes the
			// member at an unpredictable time unless it has sent SyncGroup.
			continue
		}
		c.call(fmt.Sprintf("odd %d, the group", i), describe(req.Group))
		if ok && first.ErrorCode == 0 {
			c.call(fmt.Sprintf("odd %d leaves", i), leave(req.Group, first.MemberID))
		}
	}
	c.call("the group", describe("join-errors"))
}

// completeJoin joins a group without recording the responses for comparison. It returns the response to the second
// JoinGroup request, which has the member ID.
func (c *client) completeJoin(group string, protocols ...string) *kmsg.JoinGroupResponse {
	first := c.callUnrecorded(join(group, "", protocols...)).(*kmsg.JoinGroupResponse)
	if codeName(first.ErrorCode) != "MEMBER_ID_REQUIRED" {
		c.fail("join without a member id: %s", codeName(first.ErrorCode))
	}
	return c.callUnrecorded(join(group, first.MemberID, protocols...)).(*kmsg.JoinGroupResponse)
}

func groupVersions(c *client) {
	for v := int16(0); v <= 9; v++ {
		group := fmt.Sprintf("every-version-%d", v)
		c.awaitCoordinator(group)
		step := func(name string) string { return fmt.Sprintf("%s, v%d", name, v) }
		at := func(req kmsg.Request, last int16) kmsg.Request {
			req.SetVersion(min(v, last))
			return req
		}
		resp, ok := c.call(step("join"), at(join(group, "", "range", "roundrobin"), 9)).(*kmsg.JoinGroupResponse)
		if ok && codeName(resp.ErrorCode) == "MEMBER_ID_REQUIRED" {
			resp, ok = c.call(step("join again"),
				at(join(group, resp.MemberID, "range", "roundrobin"), 9)).(*kmsg.JoinGroupResponse)
		}
		if !ok {
			c.fail("no response to JoinGroup")
		}
		member := resp.MemberID
		c.call(step("heartbeat before the sync"), at(heartbeat(group, member, resp.Generation), 4))
		c.call(step("sync"), at(syncGroup(group, member, resp.Generation, member, "assigned"), 5))
		c.call(step("heartbeat"), at(heartbeat(group, member, resp.Generation), 4))
		c.call(step("describe"), at(describe(group), 6))
		c.call(step("commit"), func() kmsg.Request {
			req := offsetCommit(group, "every-version", map[int32]int64{0: 5})
			req.MemberID, req.Generation = member, resp.Generation
			req.SetVersion(max(2, min(v, 9)))
			return req
		}())
		c.call(step("leave"), at(leave(group, member), 5))
		c.call(step("describe the empty group"), at(describe(group), 6))
		c.call(step("heartbeat after leaving"), at(heartbeat(group, member, resp.Generation), 4))
	}
}

// sendAsync sends a request without waiting for the response. The caller must read the response with receive.
func (c *client) sendAsync(req kmsg.Request) {
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID))
	if err := c.write(formatter.AppendRequest(nil, req, c.last+1)); err != nil {
		c.fail("%v", err)
	}
}

// receive reads and records the response to a request that was sent with sendAsync.
func (c *client) receive(name string, req kmsg.Request) kmsg.Response {
	resp, err := c.read(req)
	c.script.recordResponse(name, c.node, req, resp, err)
	return resp
}

func groupLifecycle(c *client) {
	c.awaitCoordinator("life")
	a, b := c.newConnection("a"), c.newConnection("b")
	defer a.close()
	defer b.close()
	first := a.completeJoin("life", "range", "roundrobin")
	c.call("describe before the sync", describe("life"))
	a.call("sync of the only member", syncGroup("life", first.MemberID, first.Generation, first.MemberID, "all"))
	a.call("sync again", syncGroup("life", first.MemberID, first.Generation))
	id := b.callUnrecorded(join("life", "", "range")).(*kmsg.JoinGroupResponse).MemberID
	second := join("life", id, "range")
	b.sendAsync(second)
	c.retryUntil("the group rebalances", describe("life"), func(r kmsg.Response) bool {
		return r.(*kmsg.DescribeGroupsResponse).Groups[0].State == "PreparingRebalance"
	})
	a.call("heartbeat while it rebalances", heartbeat("life", first.MemberID, first.Generation))
	a.call("sync while it rebalances", syncGroup("life", first.MemberID, first.Generation))
	a.call("commit while it rebalances", memberCommit("life", first.MemberID, first.Generation))
	again := a.call("the first joins again",
		join("life", first.MemberID, "range", "roundrobin")).(*kmsg.JoinGroupResponse)
	b.receive("the second has joined", second)
	generation := again.Generation
	a.call("commit before the sync", memberCommit("life", first.MemberID, generation))
	follower := syncGroup("life", id, generation)
	b.sendAsync(follower)
	a.call("the leader syncs", syncGroup("life", first.MemberID, generation, first.MemberID, "half", id, "other half"))
	b.receive("the follower has synced", follower)
	c.call("describe the stable group", describe("life"))
	a.call("commit", memberCommit("life", first.MemberID, generation))
	b.call("the follower joins again unchanged", join("life", id, "range"))
	a.call("heartbeat of the old generation", heartbeat("life", first.MemberID, generation-1))
	a.call("commit of the old generation", memberCommit("life", first.MemberID, generation-1))
	a.call("sync of the old generation", syncGroup("life", first.MemberID, generation-1))
	b.call("the follower leaves", leave("life", id))
	a.call("heartbeat after that", heartbeat("life", first.MemberID, generation))
	alone := a.call("the leader is alone", join("life", first.MemberID, "range")).(*kmsg.JoinGroupResponse)
	a.call("the leader leaves", leave("life", alone.MemberID))
	c.call("describe the empty group", describe("life"))
}

func memberCommit(group, member string, generation int32) *kmsg.OffsetCommitRequest {
	req := offsetCommit(group, "life", map[int32]int64{0: 1})
	req.MemberID, req.Generation = member, generation
	return req
}

func groupStatic(c *client) {
	c.awaitCoordinator("static")
	instance := func(req *kmsg.JoinGroupRequest, id string) *kmsg.JoinGroupRequest {
		req.InstanceID = &id
		return req
	}
	first := c.call("join", instance(join("static", "", "range"), "one")).(*kmsg.JoinGroupResponse)
	synced := syncGroup("static", first.MemberID, first.Generation, first.MemberID, "all")
	synced.InstanceID = kmsg.StringPtr("one")
	c.call("sync", synced)
	second := c.call("the same instance without member id",
		instance(join("static", "", "range"), "one")).(*kmsg.JoinGroupResponse)
	c.call("the old member joins", instance(join("static", first.MemberID, "range"), "one"))
	beat := heartbeat("static", second.MemberID, second.Generation)
	beat.InstanceID = kmsg.StringPtr("one")
	c.call("heartbeat of the new member", beat)
	beat = heartbeat("static", first.MemberID, first.Generation)
	beat.InstanceID = kmsg.StringPtr("one")
	c.call("heartbeat of the old member", beat)
	beat.InstanceID = kmsg.StringPtr("two")
	c.call("heartbeat of an unknown instance", beat)
	commit := memberCommit("static", first.MemberID, first.Generation)
	commit.InstanceID = kmsg.StringPtr("one")
	c.call("commit of the old member", commit)
	synced = syncGroup("static", first.MemberID, first.Generation)
	synced.InstanceID = kmsg.StringPtr("one")
	c.call("sync of the old member", synced)
	c.call("describe", describe("static"))
	gone := leave("static")
	for _, m := range []struct{ member, instance string }{
		{"", "two"},
		{first.MemberID, "one"},
		{"unknown", ""},
		{"", "one"},
	} {
		entry := kmsg.LeaveGroupRequestMember{MemberID: m.member}
		if m.instance != "" {
			entry.InstanceID = &m.instance
		}
		gone.Members = append(gone.Members, entry)
	}
	c.call("leave", gone)
	c.call("describe the empty group", describe("static"))
}

func groupErrors(c *client) {
	c.awaitCoordinator("wrong")
	for _, group := range []string{"", "not there"} {
		name := fmt.Sprintf("group %q", group)
		c.callEachVersion(name+", heartbeat", 0, 4, func(int16) kmsg.Request { return heartbeat(group, "m", 1) })
		c.callEachVersion(name+", sync", 0, 5, func(int16) kmsg.Request { return syncGroup(group, "m", 1) })
		c.callEachVersion(name+", leave", 0, 5, func(int16) kmsg.Request { return leave(group, "m") })
		c.callEachVersion(name+", leave without members", 3, 5, func(int16) kmsg.Request { return leave(group) })
	}
	joined := c.completeJoin("wrong", "range")
	c.callUnrecorded(syncGroup("wrong", joined.MemberID, joined.Generation, joined.MemberID, "all"))
	c.callEachVersion("unknown member, heartbeat", 0, 4, func(int16) kmsg.Request {
		return heartbeat("wrong", "m", joined.Generation)
	})
	c.callEachVersion("unknown member, sync", 0, 5, func(int16) kmsg.Request {
		return syncGroup("wrong", "m", joined.Generation)
	})
	c.callEachVersion("unknown member, leave", 0, 5, func(int16) kmsg.Request { return leave("wrong", "m") })
	c.callEachVersion("no member, heartbeat", 0, 4, func(int16) kmsg.Request {
		return heartbeat("wrong", "", joined.Generation)
	})
	for _, generation := range []int32{-1, 0, joined.Generation + 1} {
		c.callEachVersion(fmt.Sprintf("generation %d, heartbeat", generation), 0, 4, func(int16) kmsg.Request {
			return heartbeat("wrong", joined.MemberID, generation)
		})
		c.callEachVersion(fmt.Sprintf("generation %d, sync", generation), 0, 5, func(int16) kmsg.Request {
			return syncGroup("wrong", joined.MemberID, generation)
		})
	}
	for _, names := range [][2]*string{
		{nil, nil},
		{kmsg.StringPtr("connect"), kmsg.StringPtr("range")},
		{kmsg.StringPtr("consumer"), kmsg.StringPtr("other")},
		{nil, kmsg.StringPtr("range")},
		{kmsg.StringPtr(""), kmsg.StringPtr("")},
	} {
		req := syncGroup("wrong", joined.MemberID, joined.Generation)
		req.ProtocolType, req.Protocol = names[0], names[1]
		text := func(s *string) string {
			if s == nil {
				return "null"
			}
			return fmt.Sprintf("%q", *s)
		}
		c.call(fmt.Sprintf("sync with protocol type %s and protocol %s", text(names[0]), text(names[1])), req)
	}
	c.callEachVersion("leave of the member and others", 3, 5, func(v int16) kmsg.Request {
		gone := leave("wrong", "m", "", "m")
		gone.Members[1].InstanceID = kmsg.StringPtr("")
		return gone
	})
	c.call("leave twice", leave("wrong", joined.MemberID, joined.MemberID))
	again := c.completeJoin("wrong", "range")
	c.call("sync with assignments for an unknown member and twice for a member",
		syncGroup("wrong", again.MemberID, again.Generation, "unknown", "a", again.MemberID, "b", again.MemberID, "c"))
	c.call("sync again", syncGroup("wrong", again.MemberID, again.Generation))
	c.call("describe", describe("wrong"))
	c.call("leave", leave("wrong", again.MemberID))
	bare := c.completeJoin("wrong", "range")
	c.call("sync without assignments", syncGroup("wrong", bare.MemberID, bare.Generation))
	c.call("heartbeat after that", heartbeat("wrong", bare.MemberID, bare.Generation))
	c.call("describe the members without assignments", describe("wrong"))
	c.call("final leave", leave("wrong", bare.MemberID))
}

func groupProtocols(c *client) {
	c.awaitCoordinator("protocols")
	member := c.completeJoin("protocols", "range", "roundrobin")
	c.callUnrecorded(syncGroup("protocols", member.MemberID, member.Generation, member.MemberID, "all"))
	other := c.newConnection("other")
	defer other.close()
	other.callEachVersion("another protocol", 0, 9, func(int16) kmsg.Request { return join("protocols", "", "sticky") })
	other.callEachVersion("another protocol type", 0, 9, func(int16) kmsg.Request {
		req := join("protocols", "", "range")
		req.ProtocolType = "connect"
		return req
	})
	c.call("describe", describe("protocols"))
	c.call("leave", leave("protocols", member.MemberID))
}

func offsetCommit(group, topic string, offsets map[int32]int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(9)
	req.Group = group
	req.Generation = -1
	req.RetentionTimeMillis = -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	for p := int32(-1); p < 10; p++ {
		if offset, ok := offsets[p]; ok {
			part := kmsg.NewOffsetCommitRequestTopicPartition()
			part.Partition = p
			part.Offset = offset
			part.Metadata = kmsg.StringPtr("meta")
			t.Partitions = append(t.Partitions, part)
		}
	}
	req.Topics = append(req.Topics, t)
	return req
}

// offsetFetch returns an OffsetFetch request for one group. It fills in both the single-group fields (up to v7) and the
// multi-group fields (v8 and later).
func offsetFetch(group, topic string, id [16]byte, partitions ...int32) *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.SetVersion(9)
	req.Group = group
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.MemberEpoch = group, -1
	if topic != "" {
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: partitions}}
		t := kmsg.NewOffsetFetchRequestGroupTopic()
		t.Topic = topic
		t.TopicID = id
		t.Partitions = partitions
		g.Topics = append(g.Topics, t)
	}
	req.Groups = append(req.Groups, g)
	return req
}

func offsetsSimple(c *client) {
	id := c.createTopic("simple", 3)
	c.awaitCoordinator("simple-group")
	for v := int16(1); v <= 11; v++ {
		req := offsetCommit("simple-group", "simple", map[int32]int64{0: int64(v), 1: 0})
		req.Topics[0].TopicID = id
		req.Topics[0].Partitions[0].LeaderEpoch = int32(v)
		req.SetVersion(v)
		c.call(fmt.Sprintf("commit, v%d", v), req)
		c.callEachVersion(fmt.Sprintf("fetch after the commit in v%d", v), 1, 10, func(int16) kmsg.Request {
			return offsetFetch("simple-group", "simple", id, 0, 1, 2)
		})
	}
	c.callEachVersion("fetch all", 2, 10, func(int16) kmsg.Request { return offsetFetch("simple-group", "", id) })
	c.callEachVersion("fetch nothing", 1, 10, func(int16) kmsg.Request {
		req := offsetFetch("simple-group", "", id)
		req.Topics = []kmsg.OffsetFetchRequestTopic{}
		req.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{}
		return req
	})
	c.callEachVersion("fetch stable", 7, 10, func(int16) kmsg.Request {
		req := offsetFetch("simple-group", "simple", id, 0)
		req.RequireStable = true
		return req
	})
	empty := offsetCommit("simple-group", "simple", map[int32]int64{2: 5})
	empty.Topics[0].Partitions[0].Metadata = nil
	c.call("commit without metadata", empty)
	c.call("fetch without metadata", offsetFetch("simple-group", "simple", id, 2))
	c.call("commit nothing", offsetCommit("simple-group", "simple", nil))
	c.call("commit no topics", &kmsg.OffsetCommitRequest{Version: 9, Group: "simple-group", Generation: -1})
	c.call("describe", describe("simple-group"))
	c.call("delete", &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"simple-group"}})
}

func offsetCommitErrors(c *client) {
	id := c.createTopic("commit-errors", 1)
	c.awaitCoordinator("commit-errors-group")
	for _, test := range []struct {
		name   string
		change func(*kmsg.OffsetCommitRequest)
	}{
		{"unknown topic", func(r *kmsg.OffsetCommitRequest) {
			r.Topics[0].Topic, r.Topics[0].TopicID = "commit-unknown", [16]byte{1}
		}},
		{"the zero id", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].TopicID = [16]byte{} }},
		{"unknown partition", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Partition = 7 }},
		{"partition -1", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Partition = -1 }},
		{"offset -1", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Offset = -1 }},
		{"offset -5", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Offset = -5 }},
		{"the largest offset", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].Offset = math.MaxInt64 }},
		{"too much metadata", func(r *kmsg.OffsetCommitRequest) {
			r.Topics[0].Partitions[0].Metadata = kmsg.StringPtr(strings.Repeat("m", 4097))
		}},
		{"much metadata", func(r *kmsg.OffsetCommitRequest) {
			r.Topics[0].Partitions[0].Metadata = kmsg.StringPtr(strings.Repeat("m", 4096))
		}},
		{"no group", func(r *kmsg.OffsetCommitRequest) { r.Group = "" }},
		{"generation 1 of no group", func(r *kmsg.OffsetCommitRequest) {
			r.Group = "commit-new"
			r.Generation = 1
			r.MemberID = "m"
		}},
		{"generation 1 of an empty group", func(r *kmsg.OffsetCommitRequest) { r.Generation, r.MemberID = 1, "m" }},
		{"a member without generation", func(r *kmsg.OffsetCommitRequest) { r.MemberID = "m" }},
		{"generation 0", func(r *kmsg.OffsetCommitRequest) { r.Generation = 0 }},
		{"a leader epoch of -2", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions[0].LeaderEpoch = -2 }},
		{"a retention of 1 ms", func(r *kmsg.OffsetCommitRequest) { r.RetentionTimeMillis = 1 }},
		{"a partition twice", func(r *kmsg.OffsetCommitRequest) {
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, r.Topics[0].Partitions[0])
		}},
		{"a topic twice", func(r *kmsg.OffsetCommitRequest) { r.Topics = append(r.Topics, r.Topics[0]) }},
		{"a topic without partitions", func(r *kmsg.OffsetCommitRequest) { r.Topics[0].Partitions = nil }},
		{"an unknown topic without partitions", func(r *kmsg.OffsetCommitRequest) {
			r.Topics[0].Topic = "commit-unknown"
			r.Topics[0].TopicID = [16]byte{1}
			r.Topics[0].Partitions = nil
		}},
	} {
		c.callEachVersion(test.name, 2, 10, func(int16) kmsg.Request {
			req := offsetCommit("commit-errors-group", "commit-errors", map[int32]int64{0: 1})
			req.Topics[0].TopicID = id
			test.change(req)
			return req
		})
	}
	member := c.completeJoin("commit-errors-group", "range")
	c.call("without a member while there is one",
		offsetCommit("commit-errors-group", "commit-errors", map[int32]int64{0: 1}))
	c.call("an unknown member", func() kmsg.Request {
		req := offsetCommit("commit-errors-group", "commit-errors", map[int32]int64{0: 1})
		req.MemberID, req.Generation = "m", member.Generation
		return req
	}())
	c.call("leave", leave("commit-errors-group", member.MemberID))
}

func offsetFetchErrors(c *client) {
	id := c.createTopic("offset-fetch", 2)
	c.awaitCoordinator("offset-fetch-group")
	c.callEachVersion("an unknown group", 1, 10, func(int16) kmsg.Request {
		return offsetFetch("offset-fetch-none", "offset-fetch", id, 0)
	})
	c.callEachVersion("an unknown group, all", 2, 10, func(int16) kmsg.Request {
		return offsetFetch("offset-fetch-none", "", id)
	})
	c.callEachVersion("no group", 1, 10, func(int16) kmsg.Request { return offsetFetch("", "offset-fetch", id, 0) })
	c.callUnrecorded(offsetCommit("offset-fetch-group", "offset-fetch", map[int32]int64{0: 1}))
	c.callEachVersion("an unknown topic", 1, 10, func(int16) kmsg.Request {
		return offsetFetch("offset-fetch-group", "offset-unknown", [16]byte{1}, 0)
	})
	c.callEachVersion("an unknown partition", 1, 10, func(int16) kmsg.Request {
		return offsetFetch("offset-fetch-group", "offset-fetch", id, 0, 9, -1)
	})
	c.callEachVersion("several groups", 8, 10, func(int16) kmsg.Request {
		req := offsetFetch("offset-fetch-group", "offset-fetch", id, 0)
		req.Groups = append(req.Groups, offsetFetch("offset-fetch-none", "offset-fetch", id, 0).Groups...)
		req.Groups = append(req.Groups, offsetFetch("offset-fetch-group", "", id).Groups...)
		return req
	})
	c.callEachVersion("a partition twice", 1, 10, func(int16) kmsg.Request {
		return offsetFetch("offset-fetch-group", "offset-fetch", id, 0, 0)
	})
	c.callEachVersion("a topic twice", 1, 10, func(int16) kmsg.Request {
		req := offsetFetch("offset-fetch-group", "offset-fetch", id, 0)
		req.Topics = append(req.Topics, req.Topics[0])
		req.Groups[0].Topics = append(req.Groups[0].Topics, req.Groups[0].Topics[0])
		return req
	})
	c.callEachVersion("a topic without partitions", 1, 10, func(int16) kmsg.Request {
		return offsetFetch("offset-fetch-group", "offset-fetch", id)
	})
	c.callEachVersion("no groups", 8, 10, func(int16) kmsg.Request { return &kmsg.OffsetFetchRequest{} })
	for _, epoch := range []int32{-1, 0, 5} {
		c.callEachVersion(fmt.Sprintf("a member and epoch %d", epoch), 9, 10, func(int16) kmsg.Request {
			req := offsetFetch("offset-fetch-group", "offset-fetch", id, 0)
			req.Groups[0].MemberID, req.Groups[0].MemberEpoch = kmsg.StringPtr("m"), epoch
			return req
		})
	}
}

func offsetDelete(c *client) {
	c.createTopic("offset-delete", 3)
	c.awaitCoordinator("offset-delete-group")
	request := func(group, topic string, partitions ...int32) *kmsg.OffsetDeleteRequest {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic = topic
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: p})
		}
		req.Topics = append(req.Topics, t)
		return req
	}
	c.call("an unknown group", request("offset-delete-none", "offset-delete", 0))
	c.call("no group", request("", "offset-delete", 0))
	c.callUnrecorded(offsetCommit("offset-delete-group", "offset-delete", map[int32]int64{0: 1, 1: 2, 2: 3}))
	c.call("one", request("offset-delete-group", "offset-delete", 0))
	c.call("the same partition again", request("offset-delete-group", "offset-delete", 0))
	c.call("unknown partition", request("offset-delete-group", "offset-delete", 9))
	c.call("unknown topic", request("offset-delete-group", "offset-delete-unknown", 0))
	c.call("no topics", &kmsg.OffsetDeleteRequest{Group: "offset-delete-group"})
	c.call("a topic without partitions", request("offset-delete-group", "offset-delete"))
	c.call("a partition twice", request("offset-delete-group", "offset-delete", 2, 2))
	c.call("partition -1", request("offset-delete-group", "offset-delete", -1))
	mixed := request("offset-delete-group", "offset-delete", 0, 9, 1)
	mixed.Topics = append(mixed.Topics, request("", "offset-delete-unknown", 0, 1).Topics[0])
	c.call("known and unknown partitions", mixed)
	c.callUnrecorded(offsetCommit("offset-delete-group", "offset-delete", map[int32]int64{2: 3}))
	member := c.callUnrecorded(join("offset-delete-group",
		c.callUnrecorded(join("offset-delete-group", "", "range")).(*kmsg.JoinGroupResponse).MemberID,
		"range")).(*kmsg.JoinGroupResponse)
	c.callUnrecorded(syncGroup("offset-delete-group", member.MemberID, member.Generation, member.MemberID, ""))
	c.call("of a stable group that does not subscribe", request("offset-delete-group", "offset-delete", 1))
	c.call("fetch", offsetFetch("offset-delete-group", "", [16]byte{}))
	c.callUnrecorded(offsetCommit("offset-delete-simple", "offset-delete", map[int32]int64{0: 1}))
	c.call("the last offset", request("offset-delete-simple", "offset-delete", 0))
	c.call("after deleting the last offset", describe("offset-delete-simple"))
}

func offsetDeleteSubscribed(c *client) {
	c.createTopic("delete-subscribed", 2)
	c.createTopic("delete-other", 2)
	call := func(name, group string, partitions ...int32) {
		for _, topic := range []string{"delete-subscribed", "delete-other", "delete-unknown"} {
			for _, p := range partitions {
				req := kmsg.NewPtrOffsetDeleteRequest()
				req.Group = group
				t := kmsg.NewOffsetDeleteRequestTopic()
				t.Topic = topic
				t.Partitions = []kmsg.OffsetDeleteRequestTopicPartition{{Partition: p}}
				req.Topics = append(req.Topics, t)
				c.call(fmt.Sprintf("%s, %s-%d", name, topic, p), req)
			}
		}
	}
	commit := func(group string) {
		c.callUnrecorded(offsetCommit(group, "delete-subscribed", map[int32]int64{0: 1, 1: 2}))
		c.callUnrecorded(offsetCommit(group, "delete-other", map[int32]int64{0: 3, 1: 4}))
	}
	// enter joins a group with the given protocol type and metadata.
	enter := func(group, protocolType string, metadata []byte) *kmsg.JoinGroupResponse {
		first := c.callUnrecorded(join(group, "", "range")).(*kmsg.JoinGroupResponse)
		req := join(group, first.MemberID, "range", "sticky")
		req.ProtocolType = protocolType
		for i := range req.Protocols {
			req.Protocols[i].Metadata = metadata
		}
		return c.callUnrecorded(req).(*kmsg.JoinGroupResponse)
	}
	old := subscription("delete-subscribed")
	old[1] = 0
	for _, kind := range []struct {
		name         string
		protocolType string
		metadata     []byte
	}{
		{"subscribed", "consumer", subscription("delete-subscribed")},
		{"subscribed to both", "consumer", subscription("delete-subscribed", "delete-other")},
		{"subscribed to none", "consumer", subscription()},
		{"subscribed to a topic that is not there", "consumer", subscription("delete-unknown")},
		{"a newer version", "consumer", append([]byte{0, 99}, subscription("delete-subscribed")[2:]...)},
		{"version 0", "consumer", old},
		{"metadata that is none", "consumer", []byte("none")},
		{"empty metadata", "consumer", nil},
		{"another type", "connect", subscription("delete-subscribed")},
	} {
		group := "delete-" + strings.ReplaceAll(kind.name, " ", "-")
		c.awaitCoordinator(group)
		commit(group)
		member := enter(group, kind.protocolType, kind.metadata)
		c.call(kind.name+", a heartbeat", &kmsg.HeartbeatRequest{
			Version:    4,
			Group:      group,
			MemberID:   member.MemberID,
			Generation: member.Generation,
		})
		call(kind.name+", while it rebalances", group, 0)
		sync := syncGroup(group, member.MemberID, member.Generation, member.MemberID, "")
		sync.ProtocolType = kmsg.StringPtr(kind.protocolType)
		c.callUnrecorded(sync)
		call(kind.name+", stable", group, 0, 1, 9, -1)
		c.call(kind.name+", remaining offsets", offsetFetch(group, "", [16]byte{}))
		c.callUnrecorded(leave(group, member.MemberID))
		call(kind.name+", when the member has left", group, 0, 1, 9)
		c.call(kind.name+", remaining offsets after the member has left", offsetFetch(group, "", [16]byte{}))
	}
}

func describeGroups(c *client) {
	c.awaitCoordinator("listed")
	c.callUnrecorded(offsetCommit("listed-simple", "listed", map[int32]int64{0: 1}))
	member := c.completeJoin("listed", "range")
	c.callUnrecorded(syncGroup("listed", member.MemberID, member.Generation, member.MemberID, "x"))
	c.callEachVersion("describe", 0, 6, func(int16) kmsg.Request {
		return describe("listed", "listed-simple", "listed-not", "")
	})
	c.callEachVersion("describe a group twice", 0, 6, func(int16) kmsg.Request { return describe("listed", "listed") })
	c.callEachVersion("describe with operations", 3, 6, func(int16) kmsg.Request {
		req := describe("listed", "listed-not")
		req.IncludeAuthorizedOperations = true
		return req
	})
	c.callEachVersion("describe nothing", 0, 6, func(int16) kmsg.Request { return describe() })
	c.callEachVersion("list", 0, 5, func(int16) kmsg.Request { return &kmsg.ListGroupsRequest{} })
	for _, states := range [][]string{{"Stable"}, {"stable"}, {"Empty"}, {"Empty", "Stable"}, {"Nonsense"}, {""}} {
		c.callEachVersion(fmt.Sprintf("list %v", states), 4, 5, func(int16) kmsg.Request {
			return &kmsg.ListGroupsRequest{StatesFilter: states}
		})
	}
	for _, types := range [][]string{
		{"classic"},
		{"Classic"},
		{"consumer"},
		{"share"},
		{"nonsense"},
		{"classic", "consumer"},
	} {
		c.callEachVersion(fmt.Sprintf("list types %v", types), 5, 5, func(int16) kmsg.Request {
			return &kmsg.ListGroupsRequest{TypesFilter: types}
		})
	}
	c.call("leave", leave("listed", member.MemberID))
}

func deleteGroups(c *client) {
	c.awaitCoordinator("deleted")
	member := c.completeJoin("deleted", "range")
	request := func(groups ...string) *kmsg.DeleteGroupsRequest {
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Groups = groups
		return req
	}
	c.callEachVersion("a group with members", 0, 3, func(int16) kmsg.Request { return request("deleted") })
	c.callEachVersion("unknown groups", 0, 3, func(int16) kmsg.Request { return request("deleted-not", "") })
	c.callEachVersion("no groups", 0, 3, func(int16) kmsg.Request { return request() })
	c.call("leave", leave("deleted", member.MemberID))
	c.call("an empty group", request("deleted"))
	c.call("once more", request("deleted"))
	c.call("a group twice", request("deleted-twice", "deleted-twice"))
	c.call("describe", describe("deleted"))
}
