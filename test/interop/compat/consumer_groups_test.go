//go:build e2e

package compat

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func consumerGroupScenarios() []scenario {
	return []scenario{
		{name: "Consumer groups: invalid heartbeats", run: consumerErrors},
		{name: "Consumer groups: lifecycle and offsets of a group with two members", run: consumerLifecycle},
		{name: "Consumer groups: static members and regular expressions", run: consumerStaticAndRegex},
		{name: "Consumer groups: migration from and to the classic protocol", run: consumerMigration},
	}
}

// consumers is a test fixture with a consumer group and a four-partition topic of the same name. The members request
// the "range" assignor, because its result does not depend on the iteration order of a hash map.
type consumers struct {
	*client
	name    string
	topicID [16]byte
	version int16
}

type consumerHeartbeat = kmsg.ConsumerGroupHeartbeatRequest

// newConsumers creates a topic and configures a group whose responses do not depend on timing.
func (c *client) newConsumers(name string, version int16) *consumers {
	g := &consumers{c, name, c.createTopic(name, 4), version}
	c.awaitCoordinator(name)
	c.callUnrecorded(alterKey(kmsg.ConfigResourceTypeGroupConfig, name, "consumer.assignment.interval.ms",
		kmsg.IncrementalAlterConfigOpSet, new("0")))
	c.callUnrecorded(alterKey(kmsg.ConfigResourceTypeGroupConfig, name, "consumer.heartbeat.interval.ms",
		kmsg.IncrementalAlterConfigOpSet, new("7000")))
	c.retryUntil("the coordinator has the group's configuration", g.join("probe"), func(r kmsg.Response) bool {
		return r.(*kmsg.ConsumerGroupHeartbeatResponse).HeartbeatIntervalMillis == 7000
	})
	c.callUnrecorded(g.heartbeat("probe", -1))
	c.callUnrecorded(g.delete())
	return g
}

func (g *consumers) heartbeat(member string, epoch int32, changes ...func(*consumerHeartbeat)) *consumerHeartbeat {
	req := &consumerHeartbeat{
		Version:                g.version,
		Group:                  g.name,
		MemberID:               member,
		MemberEpoch:            epoch,
		RebalanceTimeoutMillis: -1,
	}
	if epoch == 0 {
		req.RebalanceTimeoutMillis = 600_000
		req.ServerAssignor = new("range")
		req.SubscribedTopicNames = []string{g.name}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	for _, change := range changes {
		change(req)
	}
	return req
}

func (g *consumers) join(member string, changes ...func(*consumerHeartbeat)) *consumerHeartbeat {
	return g.heartbeat(member, 0, changes...)
}

func (g *consumers) owning(partitions ...int32) func(*consumerHeartbeat) {
	return func(r *consumerHeartbeat) {
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: g.topicID, Partitions: partitions}}
	}
}

func (g *consumers) describe(others ...string) kmsg.Request {
	return &kmsg.ConsumerGroupDescribeRequest{
		Version:                     g.version,
		Groups:                      append(others, g.name),
		IncludeAuthorizedOperations: true,
	}
}

func (g *consumers) delete() kmsg.Request {
	return &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{g.name}}
}

// do sends a request and then describes the consumer group. It records both responses for the comparison with Apache
// Kafka.
func (g *consumers) do(name string, req kmsg.Request) {
	g.call(fmt.Sprintf("%s, v%d", name, g.version), req)
	g.call(fmt.Sprintf("after %s, v%d", name, g.version), g.describe())
}

// commitAndFetchOffsets commits and fetches offsets as the given member, with every member epoch from -1 to 4.
func (g *consumers) commitAndFetchOffsets(when, member string) {
	for epoch := int32(-1); epoch <= 4; epoch++ {
		step := fmt.Sprintf("%s of %s, in epoch %d: ", when, g.name, epoch)
		for _, partition := range []int32{0, 3} {
			g.callEachVersion(fmt.Sprint(step, "commit ", partition), 8, 10, func(int16) kmsg.Request {
				req := offsetCommit(g.name, g.name, map[int32]int64{partition: 10 + int64(epoch)})
				req.MemberID = member
				req.Generation = epoch
				req.Topics[0].TopicID = g.topicID
				return req
			})
		}
		g.callEachVersion(step+"fetch", 8, 10, func(int16) kmsg.Request {
			req := offsetFetch(g.name, g.name, g.topicID, 0, 3)
			req.Groups[0].MemberID, req.Groups[0].MemberEpoch = &member, epoch
			return req
		})
	}
}

func consumerErrors(c *client) {
	g := c.newConsumers("consumer-errors", 1)
	invalid := []func(*consumerHeartbeat){
		func(r *consumerHeartbeat) { r.Group = " " },
		func(r *consumerHeartbeat) { r.MemberID, r.MemberEpoch = "", 1 },
		func(r *consumerHeartbeat) { r.InstanceID = new("") },
		func(r *consumerHeartbeat) { r.RackID = new("") },
		func(r *consumerHeartbeat) { r.RebalanceTimeoutMillis = -1 },
		func(r *consumerHeartbeat) { r.Topics = nil },
		g.owning(0),
		func(r *consumerHeartbeat) { r.SubscribedTopicNames = nil },
		func(r *consumerHeartbeat) { r.SubscribedTopicNames, r.SubscribedTopicRegex = nil, new("(") },
		func(r *consumerHeartbeat) { r.ServerAssignor = new("sticky") },
		func(r *consumerHeartbeat) { r.MemberEpoch = -3 },
		func(r *consumerHeartbeat) { r.MemberEpoch = -2 },
		func(r *consumerHeartbeat) { r.MemberEpoch, r.InstanceID = -2, new("unknown") },
		func(r *consumerHeartbeat) { r.MemberEpoch, r.MemberID = -1, "unknown" },
		func(r *consumerHeartbeat) { r.MemberEpoch, r.MemberID = 2, "unknown" },
		func(r *consumerHeartbeat) { r.MemberEpoch = 1 },
		func(r *consumerHeartbeat) { r.MemberEpoch = 3 },
	}
	for _, when := range []string{"without a group", "with a group"} {
		for i, change := range invalid {
			c.callEachVersion(fmt.Sprint(when, " ", i), 0, 1, func(int16) kmsg.Request { return g.join("a", change) })
		}
		c.callEachVersion("describe "+when, 0, 1, func(int16) kmsg.Request { return g.describe("", "none") })
		g.do("join "+when, g.join("a"))
	}
	c.call("a classic heartbeat", heartbeat(g.name, "a", 2))
	c.call("a classic sync", syncGroup(g.name, "a", 2))
	c.callEachVersion("a classic describe", 5, 6, func(int16) kmsg.Request { return describe(g.name) })
	g.do("removed by an operator", leave(g.name, "a", "unknown"))
	g.do("delete", g.delete())
}

func consumerLifecycle(c *client) {
	for v := range int16(2) {
		g := c.newConsumers(fmt.Sprint("consumer-life-", v), v)
		g.do("a joins", g.join("a", func(r *consumerHeartbeat) { r.RackID = new("r") }))
		g.do("b joins", g.join("b"))
		g.do("a must revoke", g.heartbeat("a", 2))
		g.do("a has not revoked yet", g.heartbeat("a", 2, g.owning(0, 1, 2)))
		g.commitAndFetchOffsets("a while revoking", "a")
		g.do("a has revoked", g.heartbeat("a", 2, g.owning(0, 1)))
		g.do("a missed the response", g.heartbeat("a", 2, g.owning(0, 1)))
		g.do("a reports a revoked partition with an old epoch", g.heartbeat("a", 2, g.owning(0, 1, 2)))
		g.do("b receives the revoked partitions", g.heartbeat("b", 3))
		for _, member := range []string{"a", "b", ""} {
			g.commitAndFetchOffsets("member "+member, member)
		}
		g.do("list", &kmsg.ListGroupsRequest{
			Version:      5,
			TypesFilter:  []string{"Consumer"},
			StatesFilter: []string{"stable"},
		})
		deleteOffsets := &kmsg.OffsetDeleteRequest{
			Group: g.name,
			Topics: []kmsg.OffsetDeleteRequestTopic{{
				Topic:      g.name,
				Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}},
			}},
		}
		g.do("delete offsets of a subscribed topic", deleteOffsets)
		g.do("delete a non-empty group", g.delete())
		g.do("a leaves", g.heartbeat("a", -1))
		g.do("b receives all partitions", g.heartbeat("b", 3))
		g.do("b unsubscribes", g.heartbeat("b", 4, func(r *consumerHeartbeat) { r.SubscribedTopicNames = []string{} }))
		g.do("delete offsets of an unsubscribed topic", deleteOffsets)
		g.do("b leaves", g.heartbeat("b", -1))
		g.commitAndFetchOffsets("no member", "")
		g.do("delete", g.delete())
	}
}

func consumerStaticAndRegex(c *client) {
	g := c.newConsumers("consumer-static", 1)
	static := func(r *consumerHeartbeat) { r.InstanceID = new("i") }
	g.do("a joins", g.join("a", static))
	g.do("b joins while the instance ID is in use", g.join("b", static))
	g.do("a leaves temporarily", g.heartbeat("a", -2, static))
	g.do("b replaces a", g.join("b", static))
	g.do("a is fenced", g.heartbeat("a", 2, static))
	g.do("b leaves permanently", g.heartbeat("b", -1, static))
	c.call("c joins", g.join("c", func(r *consumerHeartbeat) {
		r.SubscribedTopicNames = nil
		r.SubscribedTopicRegex = new("consumer-st.*|consumer")
	}))
	c.retryUntil("the regular expression is resolved", g.describe(), func(r kmsg.Response) bool {
		return r.(*kmsg.ConsumerGroupDescribeResponse).Groups[0].Epoch == 5
	})
	g.do("c receives the matching topics", g.heartbeat("c", 4))
	g.do("c unsubscribes",
		g.heartbeat("c", 5, g.owning(), func(r *consumerHeartbeat) { r.SubscribedTopicRegex = new("") }))
	g.do("c leaves", g.heartbeat("c", -1))

	c.awaitCoordinator("consumer-plain")
	g.name = "consumer-plain"
	g.do("a group without settings", g.join("a", func(r *consumerHeartbeat) {
		r.ServerAssignor, r.SubscribedTopicNames = nil, []string{"consumer-static"}
	}))
	g.do("the member leaves", g.heartbeat("a", -1))
}

func consumerMigration(c *client) {
	g := c.newConsumers("consumer-migration", 1)
	classic := func(member string, owned ...int32) *kmsg.JoinGroupRequest {
		req := join(g.name, member, "range")
		s := kmsg.ConsumerMemberMetadata{
			Version:         3,
			Topics:          []string{g.name},
			OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: g.name, Partitions: owned}},
		}
		req.Protocols[0].Metadata = s.AppendTo(nil)
		return req
	}
	all := kmsg.ConsumerMemberAssignment{
		Topics:   []kmsg.ConsumerMemberAssignmentTopic{{Topic: g.name, Partitions: []int32{0, 1, 2, 3}}},
		UserData: []byte("own"),
	}
	old := c.callUnrecorded(classic("")).(*kmsg.JoinGroupResponse).MemberID
	g.do("classic join", classic(old))
	g.do("sync with user data", syncGroup(g.name, old, 1, old, string(all.AppendTo(nil))))
	g.do("no upgrade", g.join("new"))
	all.UserData = nil
	g.do("classic join again", classic(old))
	g.do("sync without user data", syncGroup(g.name, old, 2, old, string(all.AppendTo(nil))))
	g.do("upgrade", g.join("new"))
	g.do("heartbeat requests a rejoin", heartbeat(g.name, old, 2))
	g.do("too late to sync", syncGroup(g.name, old, 2))
	g.do("join owning all partitions", classic(old, 0, 1, 2, 3))
	g.do("sync to revoke", syncGroup(g.name, old, 2))
	g.do("join owning half of the partitions", classic(old, 0, 1))
	g.do("an old generation", heartbeat(g.name, old, 2))
	g.do("sync to keep", syncGroup(g.name, old, 3))
	g.do("heartbeat in the stable group", heartbeat(g.name, old, 3))
	g.do("the new member receives the other half", g.heartbeat("new", 3))
	g.commitAndFetchOffsets("the classic member", old)
	c.callEachVersion("another protocol", 4, 9, func(int16) kmsg.Request { return join(g.name, "", "other") })
	g.do("downgrade", g.heartbeat("new", -1))
	g.do("the classic group", describe(g.name))
	g.do("heartbeat requests a rebalance", heartbeat(g.name, old, 3))
	g.do("the classic member becomes leader again", classic(old, 0, 1))
	g.do("the classic member leaves", leave(g.name, old))
	g.do("a consumer group replaces the empty classic group", g.join("new"))
	g.commitAndFetchOffsets("the new member", "new")
	g.do("the new member leaves", g.heartbeat("new", -1))
	g.do("delete", g.delete())
}

func normalizeConsumerGroups(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if r.Assignment != nil {
			for _, t := range r.Assignment.Topics {
				slices.Sort(t.Partitions)
			}
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		sortBy(r.Groups, func(g kmsg.ConsumerGroupDescribeResponseGroup) string { return g.Group })
		for _, g := range r.Groups {
			sortBy(g.Members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) string { return m.MemberID })
			for _, m := range g.Members {
				for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
					slices.Sort(t.Partitions)
				}
			}
		}
	}
}
