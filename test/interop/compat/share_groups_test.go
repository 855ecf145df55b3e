//go:build e2e

package compat

import (
	"fmt"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func shareAndStreamsScenarios() []scenario {
	return []scenario{
		{name: "Share groups: members and offsets", run: shareMembers},
		{name: "Streams groups: invalid heartbeats", run: streamsErrors},
		{name: "Streams groups: topics, tasks and offsets", run: func(c *client) {
			streamsLifecycle(c, 0)
			streamsLifecycle(c, 1)
		}},
		{name: "Streams groups: static members and statuses", run: streamsStatic},
		{name: "Streams groups: sizes of internal topics", run: streamsSizes},
	}
}

// immediateAssignmentSettings returns the default settings plus settings that make share and streams assignments
// independent of timing.
func immediateAssignmentSettings() map[string]string {
	all := map[string]string{
		"group.share.assignment.interval.ms": "0", "group.streams.assignment.interval.ms": "0",
		"group.streams.initial.rebalance.delay.ms": "0", "group.streams.num.standby.replicas": "1",
	}
	maps.Copy(all, settings)
	return all
}

// awaitMetadata waits until the broker has applied all earlier metadata changes, by creating a marker topic and waiting
// for it.
func (c *client) awaitMetadata(name string) { c.createTopic("after-"+name, 1) }

// awaitGroups waits until the coordinator of a group serves read requests.
func (c *client) awaitGroups(name string) {
	c.awaitCoordinator(name)
	c.retryUntil("the groups are loaded", describe(name), func(r kmsg.Response) bool {
		return !kerr.IsRetriable(kerr.ErrorForCode(r.(*kmsg.DescribeGroupsResponse).Groups[0].ErrorCode))
	})
}

func shareMembers(c *client) {
	const name = "share-members"
	c.createTopic(name, 1)
	c.awaitMetadata(name)
	c.awaitGroups(name)
	beat := func(step, member string, epoch int32, topics ...string) {
		c.call(step, &kmsg.ShareGroupHeartbeatRequest{
			Version:              1,
			GroupID:              name,
			MemberID:             member,
			MemberEpoch:          epoch,
			SubscribedTopicNames: topics,
		})
	}
	offsets := func(version int16, topics ...string) kmsg.Request {
		g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name}
		for _, topic := range topics {
			g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{
				Topic:      topic,
				Partitions: []int32{0},
			})
		}
		return &kmsg.DescribeShareGroupOffsetsRequest{
			Version: version,
			Groups:  []kmsg.DescribeShareGroupOffsetsRequestGroup{g},
		}
	}
	inspect := func(when string) {
		c.call(when+": describe", &kmsg.ShareGroupDescribeRequest{
			Version:                     1,
			GroupIDs:                    []string{name},
			IncludeAuthorizedOperations: true,
		})
		c.callEachVersion(when+": all offsets", 0, 1, func(v int16) kmsg.Request { return offsets(v) })
	}
	change := func(when, topic string, partition int32) {
		c.call(when+": alter",
			&kmsg.AlterShareGroupOffsetsRequest{GroupID: name, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
				{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition}}},
			}})
		c.callEachVersion(when+": offsets", 0, 1, func(v int16) kmsg.Request { return offsets(v, name, "absent") })
		c.call(when+": delete offsets", &kmsg.DeleteShareGroupOffsetsRequest{
			GroupID: name,
			Topics:  []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
		})
	}
	inspect("no group")
	beat("no group", "a", 1)
	beat("no topics", "a", 0)
	beat("no member id", "", 0, name)
	beat("a long member id", strings.Repeat("a", 37), 0, name)
	beat("epoch -2", "a", -2)
	c.retryUntil("there is a share coordinator", &kmsg.FindCoordinatorRequest{
		Version:         6,
		CoordinatorType: 2,
		CoordinatorKeys: []string{"g:AAAAAAAAAAAAAAAAAAAAAQ:0"},
	}, func(r kmsg.Response) bool {
		return r.(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode == 0
	})
	beat("the first joins", "a", 0, name)
	c.retryUntil("the share partition is initialized", offsets(1), func(r kmsg.Response) bool {
		return len(r.(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics) > 0
	})
	beat("the first member receives the partition", "a", 2)
	beat("the second member shares the partition", "b", 0, name, "absent")
	for i, epoch := range []int32{3, 3, 2, 5, 4} {
		beat(fmt.Sprintf("heartbeat %d, in epoch %d", i, epoch), "a", epoch)
	}
	beat("an unknown member", "c", 4)
	inspect("two members")
	change("two members", name, 0)
	c.call("a classic member", join(name, "", "range"))
	c.call("delete with members", &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{name}})
	beat("another subscription", "b", 4, "absent")
	for i, member := range []string{"a", "b", "b"} {
		beat(fmt.Sprint("leave ", i), member, -1)
	}
	change("no such topic", "absent", 0)
	change("empty", name, 0)
	change("no such partition", name, 1)
	inspect("empty")
	c.call("delete", &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{name}})
	inspect("deleted")
}

func normalizeShareAndStreamsGroups(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.ShareGroupDescribeResponse:
		for _, g := range r.Groups {
			sortBy(g.Members, func(m kmsg.ShareGroupDescribeResponseGroupMember) string { return m.MemberID })
			for _, m := range g.Members {
				sortBy(m.SubscribedTopicNames, strings.Clone)
			}
		}
	case *kmsg.StreamsGroupHeartbeatResponse:
		sortBy(r.ActiveTasks, func(t kmsg.TaskIDs) string { return t.SubtopologyID })
		for _, e := range r.PartitionsByUserEndpoint {
			sortBy(e.ActivePartitions,
				func(p kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition) string {
					return p.Topic
				})
		}
	case *kmsg.StreamsGroupDescribeResponse:
		for _, g := range r.Groups {
			sortBy(g.Members, func(m kmsg.StreamsGroupDescribeResponseGroupMember) string { return m.MemberID })
		}
	}
}
