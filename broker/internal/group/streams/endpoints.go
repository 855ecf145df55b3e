package streams

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	served        = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	servedActive  = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition
	servedStandby = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition
)

// listing caches the partitions that one member serves, together with the inputs they were computed from. During a
// rebalance every heartbeat needs the listings of all members, and few of them change. Responses share the cached
// slices.
type listing struct {
	served
	current *current
	layout  *layout
}

// endpoints returns the partitions that each member's endpoint serves, for interactive queries. As in Kafka, the
// requesting member comes last.
func (g *Group) endpoints(requester string) []served {
	list := []served{}
	for _, id := range append(slices.DeleteFunc(g.MemberIDs(), func(id string) bool { return id == requester }), requester) {
		e := g.Members[id].UserEndpoint
		if e == nil {
			continue
		}
		l := g.listings[id]
		if c := g.current(id); l.current != c || l.layout != g.layout() {
			l = listing{served{ActivePartitions: g.partitionsOf(c.Assigned.ids(active))}, c, g.layout()}
			for _, p := range g.partitionsOf(c.Assigned.ids(standby, warmup)) {
				l.StandbyPartitions = append(l.StandbyPartitions, servedStandby(p))
			}
			g.listings[id] = l
		}
		l.UserEndpoint = kmsg.Endpoint{Host: e.Host, Port: e.Port}
		list = append(list, l.served)
	}
	return list
}

func (g *Group) partitionsOf(tasks []kmsg.TaskIDs) (all []servedActive) {
	for _, ids := range tasks {
		for _, topic := range g.topology.inputs[ids.SubtopologyID] {
			if n, _ := slices.BinarySearch(ids.Partitions, g.layout().partitions[topic]); n > 0 {
				all = append(all, servedActive{Topic: topic, Partitions: ids.Partitions[:n]})
			}
		}
	}
	return all
}
