package share

import (
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// Origin tells a mirror where a group's start offset in one partition comes from. The zero value stands for the group's
// own offset, which it has not used while the topic followed a mirror. Only other values are stored.
type Origin struct {
	// IsCopy is true if a mirror has copied the offset from another cluster. It ends when a member subscribes to the
	// topic, or when a client resets or deletes the offset.
	IsCopy bool
	// UsedAtMs is the Unix time of the last subscription, departure or reset while the topic was read-only, or 0.
	UsedAtMs int64
}

// originRun holds consecutive partitions of a topic that have the same origin.
type originRun struct {
	TopicID      kafka.UUID
	First, Count int32
	Origin
}

func codeOrigins(c *flex.Codec, origins *[]originRun) {
	flex.Array(c, origins, 34, func(r *originRun) {
		c.UUID(&r.TopicID)
		c.Int32(&r.First)
		c.Int32(&r.Count)
		c.Bool(&r.IsCopy)
		c.Int64(&r.UsedAtMs)
		c.Tags()
	})
}

// Origins returns the origins of the group's start offsets. The caller owns the map.
func (g *Group) Origins() map[common.Partition]Origin {
	origins := map[common.Partition]Origin{}
	for _, r := range g.state.Origins {
		for i := range r.Count {
			origins[common.Partition{TopicID: r.TopicID, Index: r.First + i}] = r.Origin
		}
	}
	return origins
}

// MarkCopies stores that a mirror has copied the start offsets of the partitions.
func (g *Group) MarkCopies(partitions []common.Partition) {
	origins := g.Origins()
	for _, p := range partitions {
		origins[p] = Origin{IsCopy: true, UsedAtMs: origins[p].UsedAtMs}
	}
	g.writeOrigins(origins)
}

// ResetOffsets is AlterOffsets on behalf of a client. The new offsets count as the group's own.
func (g *Group) ResetOffsets(now time.Time, offsets map[common.Partition]int64) (*Job, error) {
	job, err := g.AlterOffsets(now, offsets)
	if job != nil {
		g.markUsed(now, job.Partitions, func(string) bool { return true })
	}
	return job, err
}

// markSubscribed stores that a member has used the topics in this cluster.
func (g *Group) markSubscribed(now time.Time, topics []string) {
	isReadOnly := func(topic string) bool { return g.Env.Image.MirroredTopic(topic).State.IsReadOnly() }
	if len(g.state.Origins) > 0 || slices.ContainsFunc(topics, isReadOnly) {
		g.markUsed(now, g.state.withOffsets(), func(topic string) bool { return slices.Contains(topics, topic) })
	}
}

// markUsed stores that the group has used those of the partitions whose topic is selected. It writes nothing for topics
// without a mirror.
func (g *Group) markUsed(now time.Time, partitions common.Assignment, selects func(topic string) bool) {
	origins := g.Origins()
	for _, t := range g.withTopicNames(partitions) {
		if !selects(t.Name) {
			continue
		}
		var origin Origin
		if g.Env.Image.MirroredTopic(t.Name).State.IsReadOnly() {
			origin.UsedAtMs = now.UnixMilli()
		}
		for _, index := range t.Partitions {
			origins[common.Partition{TopicID: t.ID, Index: index}] = origin
		}
	}
	g.writeOrigins(origins)
}

func (g *Group) writeOrigins(origins map[common.Partition]Origin) {
	next := *g.state
	next.setOrigins(origins)
	if !slices.Equal(next.Origins, g.state.Origins) {
		g.Write(stateType, "", &next)
	}
}

// withOffsets returns the partitions that are initializing or initialized.
func (v *state) withOffsets() common.Assignment {
	return union(flatten(v.Initializing), flatten(v.Initialized))
}

// setOrigins stores the origins of the partitions that have offsets, in a stable order.
func (v *state) setOrigins(origins map[common.Partition]Origin) {
	v.Origins = nil
	if len(origins) == 0 {
		return
	}
	for _, p := range v.withOffsets() {
		origin := origins[p]
		if origin == (Origin{}) {
			continue
		}
		if n := len(v.Origins); n > 0 {
			if last := &v.Origins[n-1]; last.TopicID == p.TopicID && last.First+last.Count == p.Index &&
				last.Origin == origin {
				last.Count++
				continue
			}
		}
		v.Origins = append(v.Origins, originRun{p.TopicID, p.Index, 1, origin})
	}
}
