package share

import (
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// Origin tells a mirror where a group's start offsets in one topic come from. The zero value stands for the group's own
// offsets, which it has not used while the topic followed a mirror. Only other values are stored.
type Origin struct {
	// IsCopy is true if a mirror has copied the offsets from another cluster. It ends when a member subscribes to the
	// topic, or when a client resets or deletes the offsets.
	IsCopy bool
	// UsedAtMs is the Unix time of the last subscription, departure or reset while the topic was read-only, or 0.
	UsedAtMs int64
}

type topicOrigin struct {
	ID kafka.UUID
	Origin
}

func codeOrigins(c *flex.Codec, origins *[]topicOrigin) {
	flex.Array(c, origins, 26, func(t *topicOrigin) {
		c.UUID(&t.ID)
		c.Bool(&t.IsCopy)
		c.Int64(&t.UsedAtMs)
		c.Tags()
	})
}

// Origins returns the origins of the group's start offsets by topic ID. The caller owns the map.
func (g *Group) Origins() map[kafka.UUID]Origin {
	origins := make(map[kafka.UUID]Origin, len(g.state.Origins))
	for _, t := range g.state.Origins {
		origins[t.ID] = t.Origin
	}
	return origins
}

// MarkCopies stores that a mirror has copied the start offsets in the topics.
func (g *Group) MarkCopies(topics map[kafka.UUID]bool) {
	origins := g.Origins()
	for id := range topics {
		origins[id] = Origin{IsCopy: true}
	}
	g.writeOrigins(origins)
}

// ResetOffsets is AlterOffsets on behalf of a client. The new offsets count as the group's own.
func (g *Group) ResetOffsets(now time.Time, offsets map[common.Partition]int64) (*Job, error) {
	job, err := g.AlterOffsets(now, offsets)
	if job != nil {
		var names []string
		for _, t := range g.withTopicNames(job.Partitions) {
			names = append(names, t.Name)
		}
		g.markUsed(now, names)
	}
	return job, err
}

// markUsed stores that the group has used the topics in this cluster. It writes nothing for topics without a mirror.
func (g *Group) markUsed(now time.Time, names []string) {
	origins := g.Origins()
	for _, name := range names {
		switch topic := g.Env.Image.Topic(name); {
		case topic == nil:
		case g.Env.Image.MirroredTopic(name).State.IsReadOnly():
			origins[topic.ID] = Origin{UsedAtMs: now.UnixMilli()}
		default:
			delete(origins, topic.ID)
		}
	}
	g.writeOrigins(origins)
}

func (g *Group) writeOrigins(origins map[kafka.UUID]Origin) {
	next := *g.state
	next.setOrigins(origins)
	if !slices.Equal(next.Origins, g.state.Origins) {
		g.Write(stateType, "", &next)
	}
}

// setOrigins stores the origins of the topics that are initializing or initialized, in a stable order.
func (v *state) setOrigins(origins map[kafka.UUID]Origin) {
	v.Origins = nil
	if len(origins) == 0 {
		return
	}
	for id := range union(flatten(v.Initializing), flatten(v.Initialized)).Topics() {
		if origin, ok := origins[id]; ok {
			v.Origins = append(v.Origins, topicOrigin{id, origin})
		}
	}
}
