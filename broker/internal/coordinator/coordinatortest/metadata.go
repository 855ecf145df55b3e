package coordinatortest

import (
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
)

// MetadataWithLeader returns the arguments for Runtime.Follow for a cluster with one topic, whose partitions all have
// the given leader and epoch.
func MetadataWithLeader(
	topic string, partitions int32, leader kafka.NodeID, epoch kafka.LeaderEpoch,
) (*metadata.Delta, *metadata.Image) {
	id := kafka.UUID{0xff}
	records := []metadata.Record{&metadata.TopicRecord{Name: topic, TopicID: id}}
	for p := range partitions {
		records = append(records, &metadata.PartitionRecord{
			PartitionID: p,
			TopicID:     id,
			Replicas:    []kafka.NodeID{leader},
			ISR:         []kafka.NodeID{leader},
			Leader:      leader,
			LeaderEpoch: epoch,
		})
	}
	return ApplyRecords(metadata.EmptyImage(), records...)
}

// ApplyRecords applies records to image and returns the delta and the new image.
func ApplyRecords(image *metadata.Image, records ...metadata.Record) (*metadata.Delta, *metadata.Image) {
	d := metadata.NewDelta(image)
	for _, r := range records {
		err := d.Replay(r)
		invariant.Assert(err == nil, "%T: %v", r, err)
	}
	return d, d.Apply(image.Offset()+kafka.Offset(len(records)), 1)
}
