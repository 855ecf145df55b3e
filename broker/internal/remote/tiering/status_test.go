package tiering

import (
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

func TestStatusCountsEachRecordOnce(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 | b1 c1 |")
		f.produce("d1 e1 f1 | g1")
		f.ok(f.log.Offload(f.t.Context(), 1))
		f.alter(func(c *config.Topic) {
			c.RetentionBytes = 14 * batchSize
			c.Tier.LocalRetentionBytes = 0
		})
		f.want("unknown partitions of a new leader", f.term().status().UnknownPartitions, 1)
		f.m.SyncLeaders(f.t.Context())
		want := storetag.PartitionStatus{
			Topic: topicName, LocalStartOffset: 1, RemoteEndOffset: 3, HighWatermark: 7, RetentionPercent: 50,
			Usage: storetag.Usage{
				SizeBytes: 7 * batchSize, LocalBytes: 6 * batchSize, RemoteBytes: 3 * batchSize, RemoteSegments: 2,
				CopyLagBytes: 3 * batchSize, CopyLagSegments: 1,
			},
		}
		got, _ := f.m.PartitionStatus(f.r.TopicPartition())
		f.want("status", got, want)
		f.want("offloaded bytes", f.m.OffloadedBytes(f.r), batchSize)
		f.want("visible partitions", f.m.Status(func(string) bool { return true }).Partitions, []any{want})
		f.want("hidden partitions", f.m.Status(func(string) bool { return false }).Partitions, "[]")
		for _, topic := range []string{"unknown", kafka.RemoteLogMetadataTopic} {
			_, ok := f.m.PartitionStatus(kafka.TopicPartition{Topic: topic})
			f.want("a status for "+topic, ok, false)
		}
		f.want("managed partitions", len(f.m.sortedPartitions()), 1)
	})
}

func TestStatusReportsRecordsThatNeedAnOperator(t *testing.T) {
	withTopic(t, func(f *fixture) {
		reports := func(text string) bool { return strings.Contains(f.term().status().Error, text) }
		f.upload("a1 | b1 |")
		f.ok(f.log.Offload(f.t.Context(), 2))
		f.transition(remotemeta.DeleteStarted, f.segments()[1])
		f.want("a gap while the metadata may be old", reports("offsets 1 to 1"), false)
		f.m.SyncLeaders(f.t.Context())
		f.want("a gap", reports("offsets 1 to 1"), true)
		f.alter(func(c *config.Topic) { c.Tier.CopyDisabled = true })
		f.want("no references", reports("diskless records"), false)
		f.produce("R:c1 |")
		f.want("references without uploads", reports("diskless records"), true)
		f.want("lag without uploads", f.term().status().CopyLagSegments, 0)
		f.want("diskless bytes", f.term().status().DisklessBytes, batchSize)
		f.alter(func(c *config.Topic) { c.Tier.CopyDisabled = false })
		f.want("references with uploads", reports("diskless records"), false)
	})
}
