package share

import (
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// Copies returns the IDs of the topics whose start offsets a mirror has copied from another cluster. A topic stops being
// a copy when a member subscribes to it, or when a client resets or deletes its offsets. The caller owns the result.
func (g *Group) Copies() map[kafka.UUID]bool {
	copies := make(map[kafka.UUID]bool, len(g.state.Copies))
	for _, id := range g.state.Copies {
		copies[id] = true
	}
	return copies
}

// SetCopies stores whether the topics of the partitions are copies. It ignores topics for which the group has no state.
func (g *Group) SetCopies(partitions map[common.Partition]int64, isCopy bool) {
	copies := g.Copies()
	for p := range partitions {
		copies[p.TopicID] = isCopy
	}
	g.writeCopies(copies)
}

// adoptSubscribedCopies stores that the subscribed topics are no longer copies.
func (g *Group) adoptSubscribedCopies() {
	copies := g.Copies()
	maps.DeleteFunc(copies, func(id kafka.UUID, _ bool) bool {
		topic := g.Env.Image.TopicByID(id)
		return topic != nil && g.Subscribed(topic.Name)
	})
	g.writeCopies(copies)
}

func (g *Group) writeCopies(copies map[kafka.UUID]bool) {
	next := *g.state
	next.Copies = next.selectTopics(copies)
	if !slices.Equal(next.Copies, g.state.Copies) {
		g.Write(stateType, "", &next)
	}
}

// selectTopics returns the IDs of the chosen topics that are initializing or initialized, in a stable order.
func (v *state) selectTopics(chosen map[kafka.UUID]bool) (ids []kafka.UUID) {
	if len(chosen) == 0 {
		return nil
	}
	for id := range union(flatten(v.Initializing), flatten(v.Initialized)).Topics() {
		if chosen[id] {
			ids = append(ids, id)
		}
	}
	return ids
}
