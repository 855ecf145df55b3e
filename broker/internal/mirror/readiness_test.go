package mirror

import (
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestTopicIsReadyForAPromotionOnlyWithAllRecordsOfAQuietSource(t *testing.T) {
	service := new(Service)
	service.applied.Store(metadata.EmptyImage())
	complete := mirrortag.Partition{End: 5}
	end := &probe{sourceEnd: 5}
	for name, test := range map[string]struct {
		state         mirrortag.State
		local         mirrortag.Partition
		before, after *probe
		want          effect
	}{
		"a complete copy":        {mirrortag.Mirroring, complete, end, end, harmless},
		"a missing record":       {mirrortag.Mirroring, mirrortag.Partition{End: 4}, end, end, delays},
		"a newer record":         {mirrortag.Mirroring, mirrortag.Partition{End: 6}, end, end, delays},
		"a growing source":       {mirrortag.Mirroring, complete, &probe{sourceEnd: 4}, end, delays},
		"a new partition":        {mirrortag.Mirroring, complete, nil, end, delays},
		"a failed first lookup":  {mirrortag.Mirroring, complete, &probe{sourceEnd: 5, err: errOmitted}, end, delays},
		"a failed second lookup": {mirrortag.Mirroring, complete, end, &probe{sourceEnd: 5, err: errOmitted}, delays},
		"an unknown lag": {
			mirrortag.Mirroring, mirrortag.Partition{End: 5, Lag: mirrortag.UnknownLag}, end, end, delays,
		},
		"a halt": {
			mirrortag.Mirroring, mirrortag.Partition{End: 5, Halt: mirrortag.Diverged}, end, end, blocks,
		},
		"an unfinished failback": {mirrortag.Frozen, complete, end, end, blocks},
		"an earlier promotion":   {mirrortag.Stopped, complete, nil, nil, harmless},
	} {
		tp := kafka.TopicPartition{Topic: "a"}
		c := &readinessCheck{round: &round{
			syncer: &syncer{link: &link{mirror: &mirror{service: service}}},
			status: statusWith(t, test.state, nil, PartitionStatus{Partition: test.local}),
			ends:   map[kafka.TopicPartition]*probe{tp: test.before},
		}}
		after := map[kafka.TopicPartition]*probe{tp: test.after}
		if got, message, _ := c.checkTopic(c.round.status.image.Topic("a"), test.state, after); got != test.want {
			t.Errorf("%s: got %v (%s), want %v", name, got, message, test.want)
		}
	}
}
