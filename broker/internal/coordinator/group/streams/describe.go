package streams

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
)

// Describe returns the group's entry for a StreamsGroupDescribe response.
func (g *Group) Describe() kmsg.StreamsGroupDescribeResponseGroup {
	d := kmsg.NewStreamsGroupDescribeResponseGroup()
	d.Group = g.ID
	d.State = g.State()
	d.Epoch = g.Epoch
	d.AssignmentEpoch = g.AssignmentEpoch
	d.AssignorName = new("sticky")
	d.Topology = &kmsg.StreamsGroupDescribeResponseGroupTopology{
		Epoch:         g.topology.Epoch,
		Subtopologies: []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{},
	}
	for _, s := range byID(g.topology.Subtopologies) {
		d.Topology.Subtopologies = append(d.Topology.Subtopologies,
			kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
				SubtopologyID:           s.SubtopologyID,
				SourceTopics:            distinct(s.SourceTopics),
				RepartitionSinkTopics:   distinct(s.RepartitionSinkTopics),
				StateChangelogTopics:    g.layout().describe(s.StateChangelogTopics),
				RepartitionSourceTopics: g.layout().describe(s.RepartitionSourceTopics),
			})
	}
	for _, id := range g.MemberIDs() {
		d.Members = append(d.Members, g.describeMember(id))
	}
	return d
}

func (l *layout) describe(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
	topics = sorts.SortedFunc(slices.Values(topics), func(a, b kmsg.TopicInfo) int {
		return strings.Compare(a.Topic, b.Topic)
	})
	for i := 0; l.notReady == nil && i < len(topics); i++ {
		topics[i].NumPartitions = l.required[topics[i].Topic]
	}
	return topics
}

func (g *Group) describeMember(id string) kmsg.StreamsGroupDescribeResponseGroupMember {
	m := g.Members[id]
	c := g.current(id)
	r := cmp.Or(g.reports[id], &offsetReport{})
	d := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID:         id,
		MemberEpoch:      c.MemberEpoch,
		InstanceID:       m.InstanceID,
		RackID:           m.RackID,
		ClientID:         m.ClientID,
		ClientHost:       m.ClientHost,
		TopologyEpoch:    m.TopologyEpoch,
		ProcessID:        m.ProcessID,
		TaskOffsets:      describeOffsets(r.offsets),
		TaskEndOffsets:   describeOffsets(r.ends),
		Assignment:       c.Assigned.describe(),
		TargetAssignment: g.Targets[id].describe(),
	}
	if e := m.UserEndpoint; e != nil {
		d.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: e.Host, Port: e.Port}
	}
	for _, key := range sorts.SortedKeys(m.ClientTags) {
		d.ClientTags = append(d.ClientTags,
			kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: key, Value: m.ClientTags[key]})
	}
	return d
}

func (ts tasks) describe() kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{
		ActiveTasks:  ts.ids(active),
		StandbyTasks: ts.ids(standby),
		WarmupTasks:  ts.ids(warmup),
	}
}

func describeOffsets(offsets map[task]int64) (list []kmsg.TaskOffset) {
	for _, t := range sorts.SortedKeysFunc(offsets, task.compare) {
		list = append(list, kmsg.TaskOffset{SubtopologyID: t.subtopology, Partition: t.partition, Offset: offsets[t]})
	}
	return list
}
