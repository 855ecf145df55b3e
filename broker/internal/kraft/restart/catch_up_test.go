package restart

import (
	"fmt"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

func TestCatchUpScansAgainOnlyWhenTheKnownPartitionsAreInSync(t *testing.T) {
	topicID, both := kafka.UUID{1}, []kafka.NodeID{1, 2}
	delta := metadata.NewDelta(metadata.EmptyImage())
	partition := func(id int32, isr []kafka.NodeID) metadata.Record {
		return &metadata.PartitionRecord{TopicID: topicID, PartitionID: id, Replicas: both, ISR: isr, Leader: 1}
	}
	c := &CatchUp{
		NodeID: 2, Timeout: time.Hour,
		Image:       func() *metadata.Image { return delta.Apply(0, 0) },
		DamagedLogs: func() map[kafka.TopicPartition]bool { return nil },
	}
	expect := func(want string, records ...metadata.Record) {
		t.Helper()
		for _, r := range records {
			if err := delta.Replay(r); err != nil {
				t.Fatal(err)
			}
		}
		if got := fmt.Sprint(c.Check()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("2 partitions are not in sync yet, such as t-0", &metadata.RegisterBrokerRecord{BrokerID: 2},
		&metadata.TopicRecord{Name: "t", TopicID: topicID}, partition(0, both[:1]), partition(1, both[:1]))
	expect("1 partition is not in sync yet: t-1", partition(0, both), partition(2, both[:1]))
	expect("1 partition is not in sync yet: t-2", partition(1, both))
	expect("<nil>", partition(2, both))
}
