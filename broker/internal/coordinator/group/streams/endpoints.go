package streams

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	endpointPartitions = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	activePartitions   = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition
	standbyPartitions  = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition
)

// cachedEndpoint caches the partitions that one member serves, together with the inputs they were computed from. During
// a rebalance every heartbeat needs these lists for all members, and few of them change. Responses share the cached
// slices.
type cachedEndpoint struct {
	endpointPartitions
	current *current
	layout  *layout
}

// endpoints returns the partitions that each member's endpoint serves, for interactive queries. As in Kafka, the
// requesting member comes last.
func (g *Group) endpoints(requester string) []endpointPartitions {
	list := []endpointPartitions{}
	for _, id := range append(slices.DeleteFunc(g.MemberIDs(), func(id string) bool { return id == requester }),
		requester) {
		e := g.Members[id].UserEndpoint
		if e == nil {
			continue
		}
		l := g.endpointCache[id]
		if c := g.current(id); l.current != c || l.layout != g.layout() {
			l = cachedEndpoint{
				endpointPartitions{ActivePartitions: g.partitionsOf(c.Assigned.ids(active))},
				c,
				g.layout(),
			}
			for _, p := range g.partitionsOf(c.Assigned.ids(standby, warmup)) {
				l.StandbyPartitions = append(l.StandbyPartitions, standbyPartitions(p))
			}
			g.endpointCache[id] = l
		}
		l.UserEndpoint = kmsg.Endpoint{Host: e.Host, Port: e.Port}
		list = append(list, l.endpointPartitions)
	}
	return list
}

func (g *Group) partitionsOf(tasks []kmsg.TaskIDs) (all []activePartitions) {
	for _, ids := range tasks {
		for _, topic := range g.topology.inputs[ids.SubtopologyID] {
			if n, _ := slices.BinarySearch(ids.Partitions, g.layout().partitions[topic]); n > 0 {
				all = append(all, activePartitions{Topic: topic, Partitions: ids.Partitions[:n]})
			}
		}
	}
	return all
}
