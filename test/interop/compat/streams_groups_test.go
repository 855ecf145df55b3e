//go:build e2e

package compat

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	streamsHeartbeat = kmsg.StreamsGroupHeartbeatRequest
	subtopology      = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
)

// application is a streams group whose source topic has the same name as the group.
type application struct {
	*client
	name          string
	version       int16
	subtopologies func() []subtopology
}

func (c *client) newApplication(name string, version int16) *application {
	c.createTopic(name, 2)
	c.awaitMetadata(name)
	c.awaitGroups(name)
	return &application{
		c, name, version, func() []subtopology {
			return []subtopology{{SubtopologyID: "0", SourceTopics: []string{name}}}
		},
	}
}

func (a *application) heartbeat(
	step, member string, epoch int32, changes ...func(*streamsHeartbeat),
) *kmsg.StreamsGroupHeartbeatResponse {
	req := &streamsHeartbeat{
		Version:                  a.version,
		Group:                    a.name,
		MemberID:                 member,
		MemberEpoch:              epoch,
		RebalanceTimeoutMillis:   -1,
		EndpointInformationEpoch: -1,
	}
	if epoch == 0 {
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Epoch: 1, Subtopologies: a.subtopologies()}
		req.ProcessID = &member
		req.RebalanceTimeoutMillis = 1_700_000
		req.ActiveTasks = []kmsg.TaskIDs{}
		req.StandbyTasks = []kmsg.TaskIDs{}
		req.WarmupTasks = []kmsg.TaskIDs{}
	}
	for _, change := range changes {
		change(req)
	}
	return a.call(a.name+": "+step, req).(*kmsg.StreamsGroupHeartbeatResponse)
}

func (a *application) describe(when string) {
	a.call(a.name+": describe, "+when, &kmsg.StreamsGroupDescribeRequest{
		Version:                     a.version,
		Groups:                      []string{a.name},
		IncludeAuthorizedOperations: true,
		IncludeTopologyDescription:  true,
	})
}

func owningAssignedTasks(assigned *kmsg.StreamsGroupHeartbeatResponse) func(*streamsHeartbeat) {
	return func(r *streamsHeartbeat) {
		r.ActiveTasks = assigned.ActiveTasks
		r.StandbyTasks = assigned.StandbyTasks
		r.WarmupTasks = assigned.WarmupTasks
	}
}

func streamsErrors(c *client) {
	a := c.newApplication("streams-errors", 1)
	first := func(r *streamsHeartbeat) *subtopology { return &r.Topology.Subtopologies[0] }
	for _, test := range []struct {
		name   string
		change func(*streamsHeartbeat)
	}{
		{"no member id", func(r *streamsHeartbeat) { r.MemberID = " " }},
		{"no group id", func(r *streamsHeartbeat) { r.Group = "" }},
		{"an empty rack", func(r *streamsHeartbeat) { r.RackID = new("") }},
		{"no timeout", func(r *streamsHeartbeat) { r.RebalanceTimeoutMillis = -1 }},
		{"no topology", func(r *streamsHeartbeat) { r.Topology = nil }},
		{"a topology after joining", func(r *streamsHeartbeat) { r.MemberEpoch = 1 }},
		{"owned tasks when joining", func(r *streamsHeartbeat) { r.ActiveTasks = []kmsg.TaskIDs{{}} }},
		{"no list of warm-ups", func(r *streamsHeartbeat) { r.WarmupTasks = nil }},
		{"a pattern", func(r *streamsHeartbeat) { first(r).SourceTopicRegex = []string{".*"} }},
		{
			"an internal topic as the source", func(r *streamsHeartbeat) {
				first(r).SourceTopics[0] = "__consumer_offsets"
			},
		},
		{"an invalid topic name", func(r *streamsHeartbeat) { first(r).SourceTopics[0] = "a b" }},
		{"no source", func(r *streamsHeartbeat) { first(r).SourceTopics = nil }},
		{"a changelog with a partition count", func(r *streamsHeartbeat) {
			first(r).StateChangelogTopics = []kmsg.TopicInfo{{Topic: "t", NumPartitions: 1}}
		}},
		{
			"a repartition topic without a writer", func(r *streamsHeartbeat) {
				first(r).RepartitionSourceTopics = []kmsg.TopicInfo{{Topic: "t"}}
			},
		},
	} {
		a.heartbeat(test.name, "a", 0, test.change)
	}
	for _, epoch := range []int32{-3, -2, -1, 1} {
		a.heartbeat(fmt.Sprint("no group, epoch ", epoch), "a", epoch)
	}
	a.describe("no group")
	assigned := a.heartbeat("join", "a", 0)
	a.heartbeat("join again", "a", 0)
	a.heartbeat("an unknown member", "b", 2)
	a.heartbeat("a later epoch", "a", 3)
	a.heartbeat("an earlier epoch", "a", 1, owningAssignedTasks(assigned))
	a.heartbeat("no such task", "a", 2, owningAssignedTasks(assigned), func(r *streamsHeartbeat) {
		r.StandbyTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{2}}}
	})
	a.heartbeat("the tasks have not started yet",
		"a", 2, owningAssignedTasks(assigned), func(r *streamsHeartbeat) { r.ActiveTasks = []kmsg.TaskIDs{} })
	a.heartbeat("another topology", "b", 0, func(r *streamsHeartbeat) { first(r).SubtopologyID = "1" })
	a.heartbeat("a skipped topology epoch", "b", 0, func(r *streamsHeartbeat) { r.Topology.Epoch += 2 })
	c.call("a classic member", join(a.name, "", "range"))
	a.heartbeat("leave", "a", -1)
	c.call("a classic member takes over", join(a.name, "", "range"))
	c.retryUntil("the conversion to a classic group is committed", describe(a.name), func(r kmsg.Response) bool {
		return r.(*kmsg.DescribeGroupsResponse).Groups[0].State == "Empty"
	})
	a.describe("a classic group")
	a.heartbeat("a streams member takes over again", "a", 0)
	a.heartbeat("final leave", "a", -1)
	a.heartbeat("an empty group is upgraded", "a", 0, func(r *streamsHeartbeat) { first(r).SubtopologyID = "1" })
	a.heartbeat("a group with members is upgraded", "b", 0, func(r *streamsHeartbeat) { r.Topology.Epoch++ })
}

func streamsLifecycle(c *client, version int16) {
	a := c.newApplication(fmt.Sprint("streams-life-", version), version)
	repartition, changelog := a.name+"-repartition", a.name+"-changelog"
	a.subtopologies = func() []subtopology {
		return []subtopology{
			{SubtopologyID: "0", SourceTopics: []string{a.name}, RepartitionSinkTopics: []string{repartition}},
			{
				SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: repartition}},
				StateChangelogTopics: []kmsg.TopicInfo{{
					Topic:             changelog,
					ReplicationFactor: -1,
					Configs:           []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}},
				}},
			},
		}
	}
	a.heartbeat("the first joins", "a", 0, func(r *streamsHeartbeat) {
		r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "a", Port: 1}
		r.RackID = new("rack")
		r.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "east"}}
	})
	c.awaitTopic(repartition, 2)
	c.awaitTopic(changelog, 2)
	c.awaitMetadata(changelog)
	c.call(changelog, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: changelog, ConfigNames: []string{"cleanup.policy"}},
	}})
	a.heartbeat("the topics are there", "a", 2)
	a.heartbeat("the second joins", "b", 0)
	assigned := a.heartbeat("the first must revoke tasks", "a", 3)
	a.describe("reconciling")
	a.heartbeat("the first has revoked them", "a", 3, owningAssignedTasks(assigned), func(r *streamsHeartbeat) {
		r.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "1", Partition: 1, Offset: 5}}
	})
	a.heartbeat("the first repeats its heartbeat", "a", 3, owningAssignedTasks(assigned))
	a.heartbeat("the second receives the tasks", "b", 4)
	a.describe("stable")
	for _, epoch := range []int32{-1, 2, 3, 4, 5} {
		for partition := range int32(2) {
			c.callEachVersion(fmt.Sprintf("%s: commit of partition %d in epoch %d", a.name, partition, epoch), 8, 9,
				func(int16) kmsg.Request {
					return &kmsg.OffsetCommitRequest{
						Group:      a.name,
						MemberID:   "a",
						Generation: epoch,
						Topics: []kmsg.OffsetCommitRequestTopic{
							{
								Topic: a.name,
								Partitions: []kmsg.OffsetCommitRequestTopicPartition{{
									Partition: partition,
									Offset:    int64(epoch),
								}},
							},
						},
					}
				})
		}
		c.call(fmt.Sprint(a.name, ": offsets in epoch ", epoch),
			&kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{
				{
					Group:       a.name,
					MemberID:    new("a"),
					MemberEpoch: epoch,
					Topics:      []kmsg.OffsetFetchRequestGroupTopic{{Topic: a.name, Partitions: []int32{0, 1}}},
				},
			}})
	}
	for _, member := range []string{"a", "b"} {
		a.heartbeat(member+" leaves", member, -1)
		a.describe("without " + member)
		c.call(a.name+": delete offsets without "+member,
			&kmsg.OffsetDeleteRequest{Group: a.name, Topics: []kmsg.OffsetDeleteRequestTopic{
				{Topic: a.name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}},
			}})
		c.call(a.name+": delete without "+member, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{a.name}})
	}
}

func streamsStatic(c *client) {
	a := c.newApplication("streams-static", 1)
	static := func(r *streamsHeartbeat) { r.InstanceID, r.ProcessID = new("i"), new("p") }
	a.heartbeat("join", "a", 0, static)
	a.heartbeat("the instance id is in use", "b", 0, static)
	a.heartbeat("away", "a", -2, static)
	a.describe("away")
	a.heartbeat("back", "b", 0, static)
	a.heartbeat("the replaced member", "a", 2, static)
	a.heartbeat("an unknown instance", "b", 2, func(r *streamsHeartbeat) { r.InstanceID = new("j") })
	a.heartbeat("an older topology", "c", 0, func(r *streamsHeartbeat) { r.Topology.Epoch-- })
	a.heartbeat("a member leaves and requests an application shutdown",
		"c", -1, func(r *streamsHeartbeat) { r.ShutdownApplication = true })
	a.heartbeat("the other member receives the shutdown status", "b", 2, static)
	a.heartbeat("leave permanently", "b", -1, static)

	a = c.newApplication("streams-joined", 1)
	a.subtopologies = func() []subtopology {
		return []subtopology{{
			SubtopologyID: "0", SourceTopics: []string{a.name, "streams-late"},
			CopartitionGroups: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{
				SourceTopics: []int16{0, 1},
			}},
		}}
	}
	a.heartbeat("a source is missing", "a", 0)
	c.createTopic("streams-late", 3)
	c.awaitMetadata("streams-late")
	a.heartbeat("the sources have different partition counts", "a", 2)
	a.describe("not ready")
	a.heartbeat("leave", "a", -1)
}

// streamsSizes compares the partition counts that Apache Kafka and Moldau compute for four repartition topics:
//
//   - a topic that two subtopologies write to,
//   - a topic with a fixed partition count,
//   - a topic that is co-partitioned with a source topic,
//   - a topic downstream of the co-partitioned one.
//
// The subtopology IDs are chosen so that the result depends on the iteration order of Kafka's hash map.
func streamsSizes(c *client) {
	a := c.newApplication("streams-sizes", 1)
	const (
		narrow    = "sizes-1"
		wide      = "sizes-3"
		merged    = "sizes-merged"
		fixed     = "sizes-fixed"
		joined    = "sizes-joined"
		behind    = "sizes-behind"
		changelog = "sizes-changelog"
	)
	c.createTopic(narrow, 1)
	c.createTopic(wide, 3)
	c.awaitMetadata(wide)
	a.subtopologies = func() []subtopology {
		return []subtopology{
			{SubtopologyID: "10", SourceTopics: []string{a.name}, RepartitionSinkTopics: []string{fixed, merged}},
			{SubtopologyID: "2", SourceTopics: []string{wide}, RepartitionSinkTopics: []string{joined, merged}},
			{
				SubtopologyID:           "3",
				SourceTopics:            []string{narrow},
				RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: joined}},
				RepartitionSinkTopics:   []string{behind},
				CopartitionGroups: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{
					SourceTopics:            []int16{0},
					RepartitionSourceTopics: []int16{0},
				}},
			},
			{
				SubtopologyID: "4",
				RepartitionSourceTopics: []kmsg.TopicInfo{
					{Topic: behind},
					{Topic: fixed, NumPartitions: 4},
					{Topic: merged},
				},
				StateChangelogTopics: []kmsg.TopicInfo{{Topic: changelog}},
			},
		}
	}
	a.heartbeat("join", "a", 0)
	c.awaitTopic(changelog, 4)
	c.awaitMetadata(changelog)
	a.heartbeat("the topics are there", "a", 2)
	a.describe("stable")
	a.heartbeat("leave", "a", -1)
}
