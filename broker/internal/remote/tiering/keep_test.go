package tiering

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestOnlyTheSettingOfATopicTakesItOutOfTheTier(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		for i, c := range []struct {
			url, name, value string
			want             tierChoice
		}{
			{"", "remote.storage.enable", "true", tiered},
			{"", "remote.storage.enable", "false", untieredByTopic},
			{"", "remote.log.delete.on.disable", "false", untieredByDefault},
			{"", "remote.log.delete.on.disable", "true", untieredByTopic},
			{"s3://bucket", "remote.log.delete.on.disable", "true", untieredByDefault},
		} {
			topic := fmt.Sprint("topic", i)
			f.Apply(&metadata.TopicRecord{Name: topic, TopicID: kafka.NewUUID()}, &metadata.ConfigRecord{
				ResourceType: metadata.ResourceTopic, ResourceName: topic, Name: c.name, Value: &c.value,
			})
			f.configure(func(settings *config.Broker) { settings.Store.URL = c.url })
			f.want(fmt.Sprint(c), f.m.choiceOf(topic), c.want)
		}
	})
}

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

func TestTopicMayHaveSegmentsUntilTheMetadataSaysOtherwise(t *testing.T) {
	withTopic(t, func(f *fixture) {
		mayHaveAndHas := func() []bool {
			mayHave := f.m.MayHaveSegments(f.Replicas.Image().Topic(topicName))
			return []bool{mayHave, f.m.HasSegmentsOf(topicName, f.r.TopicID(), 2)}
		}
		f.want("before the metadata is read", mayHaveAndHas(), "[true false]")
		f.m.awaitMetadata()
		f.want("without segments", mayHaveAndHas(), "[false false]")
		f.upload("a1 |")
		f.want("with a segment", mayHaveAndHas(), "[true true]")
		f.transition(remotemeta.DeleteStarted, f.segments()[0])
		f.want("during its deletion", mayHaveAndHas(), "[false true]")
	})
}
