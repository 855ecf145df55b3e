package metrics

import (
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

func TestScrapeReadsOnlyThePartitionsOfChangedTopics(t *testing.T) {
	replay := func(base *metadata.Image, records ...metadata.Record) *metadata.Image {
		delta := metadata.NewDelta(base)
		for _, r := range records {
			if err := delta.Replay(r); err != nil {
				t.Fatal(err)
			}
		}
		return delta.Apply(0, 0)
	}
	partition := func(topic byte, leader kafka.NodeID) metadata.Record {
		return &metadata.PartitionRecord{TopicID: kafka.UUID{topic}, Replicas: []kafka.NodeID{1}, Leader: leader}
	}
	image := replay(metadata.EmptyImage(),
		&metadata.TopicRecord{Name: "a", TopicID: kafka.UUID{1}}, partition(1, 1),
		&metadata.TopicRecord{Name: "b", TopicID: kafka.UUID{2}}, partition(2, 1))
	var counts clusterCounts
	counts.update(image)
	counts.topics[0].offline = 100 // Reading the topic again would correct this count.
	counts.update(replay(image, partition(2, kafka.NoNode)))
	if counts.offline != 101 || counts.imbalanced != 1 {
		t.Errorf("got %d offline and %d imbalanced partitions, want 101 and 1", counts.offline, counts.imbalanced)
	}
}
