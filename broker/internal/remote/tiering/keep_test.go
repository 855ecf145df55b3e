package tiering

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestTopicWithRemoteRecordsStaysTieredWhenTheDefaultChanges(t *testing.T) {
	withTopic(t, func(f *fixture) {
		calls := 0
		var result error
		f.m.opts.EnableTier = func(context.Context, string) error {
			calls++
			return result
		}
		f.alter(func(c *config.Topic) { c.Tier.Enabled = false })
		f.maintain()
		f.want("calls for an empty tier", calls, 0)
		f.produce("R:a1")
		f.maintain()
		f.want("calls for references", calls, 1)
		f.ok(f.log.TruncateTo(0))
		f.add(idOf(f.r), remote(0, 5, 0, 0))
		f.maintain()
		f.want("calls for a segment", calls, 2)

		keep := f.term().keepTiered
		f.wantError(f.whileRefused(kmsg.ListOffsets, keep), "read "+kafka.RemoteLogMetadataTopic)
		f.m.opts.CleanedEnds = map[kafka.TopicPartition]kafka.Offset{
			{Topic: topicName}: 5, {Topic: topicName, Partition: 1}: 9, {Topic: "other"}: 9,
		}
		result = errInjected
		f.wantIs(keep(f.t.Context()), errInjected)
		f.m.opts.CleanedEnds[f.r.TopicPartition()]++
		f.wantError(keep(f.t.Context()), "may hold deleted keys")
		f.disableTier()
		f.ok(keep(f.t.Context()))
		f.want("calls", calls, 3)
	})
}
