package balancer

import (
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

func TestIndexSurvivesChangesOfBrokersThatDoNotAffectItsCounters(t *testing.T) {
	register := func(id kafka.NodeID, rack string, dir byte) metadata.Record {
		return &metadata.RegisterBrokerRecord{BrokerID: id, Rack: &rack, LogDirs: []kafka.UUID{{dir}}}
	}
	replay := func(base *metadata.Image, records ...metadata.Record) *metadata.Image {
		delta := metadata.NewDelta(base)
		for _, r := range records {
			if err := delta.Replay(r); err != nil {
				t.Fatal(err)
			}
		}
		return delta.Apply(0, 0)
	}
	topicID := kafka.UUID{1}
	base := replay(metadata.EmptyImage(), register(1, "a", 1), register(2, "b", 2), register(3, "a", 3),
		&metadata.TopicRecord{Name: "t", TopicID: topicID},
		&metadata.PartitionRecord{TopicID: topicID, Replicas: []kafka.NodeID{1, 2}})
	for name, test := range map[string]struct {
		record   metadata.Record
		survives bool
	}{
		"fenced":            {&metadata.FenceBrokerRecord{BrokerID: 1}, true},
		"restarted":         {register(1, "a", 1), true},
		"new broker":        {register(4, "a", 4), true},
		"new rack":          {register(4, "c", 4), false},
		"other rack":        {register(1, "b", 1), false},
		"other directories": {register(1, "a", 9), false},
		"unregistered":      {&metadata.UnregisterBrokerRecord{BrokerID: 1}, false},
	} {
		if got := newIndex(base).followBrokers(replay(base, test.record)); got != test.survives {
			t.Errorf("%s: the index survives: %t", name, got)
		}
	}
}
