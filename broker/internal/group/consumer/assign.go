package consumer

import (
	"cmp"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// problem is what an assignor gets. It gives the partitions of each member, in their order.
type problem struct {
	members []candidate
	topics  []subscribed
	// racks returns those of a partition's replicas.
	racks func(common.Partition) []string
}

type candidate struct {
	instanceID, rack string
	// had is its last target, which may have what there is no more.
	had common.Assignment
}

// subscribed is a topic that exists.
type subscribed struct {
	id         kafka.UUID
	partitions int
	// by has indexes of members, ascending; at least one.
	by []int
}

// assignor is the one that most members ask for; of equals, the first of group.consumer.assignors.
func (g *Group) assignor() string {
	return slices.MaxFunc(g.Env.Broker().GroupConsumerAssignors, func(a, b string) int { return cmp.Compare(g.assignors[a], g.assignors[b]) })
}

// assign computes the target for the group epoch.
func (g *Group) assign(now time.Time) {
	ids, name, solve := g.MemberIDs(), g.assignor(), uniform
	if name == "range" {
		solve = ranges
	}
	parts := solve(g.problem(ids))
	g.WriteTarget(now, func(id string) *common.Target {
		i, _ := slices.BinarySearch(ids, id)
		return &common.Target{Partitions: common.NewAssignment(parts[i])}
	}, func(a, b *common.Target) bool { return slices.Equal(a.Partitions, b.Partitions) })
	g.Env.Logger.Info("Computed a new target assignment", "group", g.ID, "epoch", g.Epoch, "assignor", name, "members", len(ids))
}

func (g *Group) problem(ids []string) *problem {
	image := g.Env.Image
	p := &problem{racks: func(p common.Partition) []string { return g.Env.Racks(image.TopicByID(p.TopicID).Partition(p.Index)) }}
	at := make(map[string]int)
	for _, name := range g.Topics() {
		if t := image.Topic(name); t != nil {
			at[name] = len(p.topics)
			p.topics = append(p.topics, subscribed{id: t.ID, partitions: t.NumPartitions()})
		}
	}
	var last *Member
	var topics []int // Of last: mostly all members have the same.
	for i, id := range ids {
		m := g.Members[id]
		p.members = append(p.members, candidate{text(m.InstanceID), text(m.RackID), g.target(id)})
		if last == nil || m.Regex != last.Regex || !slices.Equal(m.Topics, last.Topics) {
			last, topics = m, topics[:0]
			for _, name := range sorted(slices.Concat(m.Topics, g.resolved[m.Regex].topics())) {
				if t, ok := at[name]; ok {
					topics = append(topics, t)
				}
			}
		}
		for _, t := range topics {
			p.topics[t].by = append(p.topics[t].by, i)
		}
	}
	p.topics = slices.DeleteFunc(p.topics, func(t subscribed) bool { return len(t.by) == 0 })
	return p
}

// ranges is the assignor "range": each topic is cut into one range for each subscriber, so that topics
// with as many partitions and the same subscribers can be joined. Static members come first, by
// their instance ids, which outlast restarts.
func ranges(p *problem) [][]common.Partition {
	parts := make([][]common.Partition, len(p.members))
	for _, t := range p.topics {
		order := slices.SortedStableFunc(slices.Values(t.by), func(i, j int) int {
			a, b := p.members[i].instanceID, p.members[j].instanceID
			if a == "" || b == "" {
				return cmp.Compare(b, a)
			}
			return cmp.Compare(a, b)
		})
		next := int32(0)
		for rank, m := range order {
			for range (t.partitions + len(order) - 1 - rank) / len(order) {
				parts[m] = append(parts[m], common.Partition{TopicID: t.id, Index: next})
				next++
			}
		}
	}
	return parts
}
