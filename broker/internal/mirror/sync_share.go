package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/client"
)

// advanceShareGroups moves the start offsets of share groups to the ends of the partitions that they have completed.
//
// Apache Kafka reports the start offset from before a group's last acknowledgement, so the group would receive those
// records again. The lag (KIP-1226) does include that acknowledgement. The lag is read again after the ends, because a
// lag of zero says nothing about records that were written later.
func (s *source) advanceShareGroups(
	ctx context.Context, groups map[string]*client.Group, progress map[string]client.Progress,
) {
	var sharing []*client.Group
	topics := map[string]bool{}
	for name, g := range groups {
		if g.Type == client.ShareGroup {
			sharing = append(sharing, g)
			for topic := range progress[name].Offsets {
				topics[topic] = true
			}
		}
	}
	if len(topics) == 0 {
		return
	}
	// A partition whose end is unknown keeps its start offset, which loses no record.
	ends, _ := kadm.NewClient(s.client).ListEndOffsets(ctx, slices.Collect(maps.Keys(topics))...)
	for name, p := range client.FetchProgress(ctx, s.client, sharing...) {
		p.Offsets.Each(func(o kadm.OffsetResponse) {
			end, _ := ends.Lookup(o.Topic, o.Partition)
			if lag, ok := p.Lag(o.Topic, o.Partition, end.Offset); ok && lag == 0 && end.Err == nil {
				o.At = max(o.At, end.Offset)
				p.Offsets[o.Topic][o.Partition] = o
			}
		})
		progress[name] = p
	}
}
