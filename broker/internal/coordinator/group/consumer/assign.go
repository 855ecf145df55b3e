package consumer

import (
	"cmp"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// assignorInput is the input of an assignor. The assignor returns the partitions of each member, in the order of
// members.
type assignorInput struct {
	members []candidate
	topics  []subscribedTopic
	// racks returns the racks of a partition's replicas.
	racks func(common.Partition) []string
}

type candidate struct {
	instanceID, rack string
	// previous is the member's previous target assignment, which may include partitions that no longer exist.
	previous common.Assignment
}

// subscribedTopic is an existing topic that at least one member subscribes to.
type subscribedTopic struct {
	id         kafka.UUID
	partitions int
	// subscribers lists the indexes of the subscribing members in ascending order. It is never empty.
	subscribers []int
}

// assignor returns the assignor that the most members prefer. The order of group.consumer.assignors breaks ties.
func (g *Group) assignor() string {
	return slices.MaxFunc(g.Env.Broker().GroupConsumerAssignors, func(a, b string) int {
		return cmp.Compare(g.assignors[a], g.assignors[b])
	})
}

// assign computes and stores the target assignment for the group epoch.
func (g *Group) assign(now time.Time) {
	ids := g.MemberIDs()
	name := g.assignor()
	solve := assignUniform
	if name == "range" {
		solve = assignRanges
	}
	parts := solve(g.assignorInput(ids))
	g.WriteTarget(now, func(id string) *common.Target {
		i, _ := slices.BinarySearch(ids, id)
		return &common.Target{Partitions: common.NewAssignment(parts[i])}
	}, func(a, b *common.Target) bool { return slices.Equal(a.Partitions, b.Partitions) })
	g.Env.Logger.Info("Computed a new target assignment",
		"group", g.ID, "epoch", g.Epoch, "assignor", name, "members", len(ids))
}

func (g *Group) assignorInput(ids []string) *assignorInput {
	image := g.Env.Image
	p := &assignorInput{
		racks: func(p common.Partition) []string { return g.Env.Racks(image.TopicByID(p.TopicID).Partition(p.Index)) },
	}
	at := make(map[string]int)
	for _, name := range g.Topics() {
		if t := image.Topic(name); t != nil {
			at[name] = len(p.topics)
			p.topics = append(p.topics, subscribedTopic{id: t.ID, partitions: t.NumPartitions()})
		}
	}
	var last *Member
	// Members usually have the same subscription, so look up the subscribed topics only if they differ from those of
	// the preceding member.
	var topics []int
	for i, id := range ids {
		m := g.Members[id]
		p.members = append(p.members, candidate{text(m.InstanceID), text(m.RackID), g.target(id)})
		if last == nil || m.Regex != last.Regex || !slices.Equal(m.Topics, last.Topics) {
			last = m
			topics = topics[:0]
			for _, name := range sortAndDedup(slices.Concat(m.Topics, g.resolved[m.Regex].topics())) {
				if t, ok := at[name]; ok {
					topics = append(topics, t)
				}
			}
		}
		for _, t := range topics {
			p.topics[t].subscribers = append(p.topics[t].subscribers, i)
		}
	}
	p.topics = slices.DeleteFunc(p.topics, func(t subscribedTopic) bool { return len(t.subscribers) == 0 })
	return p
}

// assignRanges implements the "range" assignor. It splits each topic into one contiguous range per subscriber, so that
// topics with equal partition counts and subscribers are co-partitioned. Static members come first, ordered by instance
// ID, which is stable across restarts.
func assignRanges(p *assignorInput) [][]common.Partition {
	parts := make([][]common.Partition, len(p.members))
	for _, t := range p.topics {
		order := slices.SortedStableFunc(slices.Values(t.subscribers), func(i, j int) int {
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
