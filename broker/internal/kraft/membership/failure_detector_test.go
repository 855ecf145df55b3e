package membership

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// A busy controller can take long to fence a broker whose process has exited.
func TestKilledBrokerIsNotFrozenEvenIfFencedLate(t *testing.T) {
	for _, killed := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			network := simnet.New()
			listener, err := network.Host("two").Listen(context.Background(), "tcp", ":9092")
			must.OK(t, err)
			leader := new(peertest.Server).Serve(t, listener)
			d := NewFailureDetector(&config.Broker{NodeID: 1}, nil, network.Host("one").DialContext)
			defer d.Watcher.Close()

			image := metadata.EmptyImage()
			apply := func(records ...metadata.Record) *metadata.Delta {
				delta := metadata.NewDelta(image)
				for _, r := range records {
					must.OK(t, delta.Replay(r))
				}
				image = delta.Apply(image.Offset()+1, 1)
				return delta
			}
			topicID, replicas := kafka.NewUUID(), []kafka.NodeID{2}
			apply(
				&metadata.RegisterBrokerRecord{BrokerID: 2, Endpoints: []metadata.Endpoint{{Host: "two", Port: 9092}}},
				&metadata.TopicRecord{Name: "events", TopicID: topicID},
				&metadata.PartitionRecord{TopicID: topicID, Replicas: replicas, ISR: replicas, Leader: 2},
			)
			d.Follow(image)
			synctest.Wait()
			if killed {
				leader.Stop()
			}
			time.Sleep(time.Minute)
			delta := apply(&metadata.FenceBrokerRecord{BrokerID: 2})
			if frozen := d.FencesFrozenLeader(delta, image, func(string) bool { return false }); frozen == killed {
				t.Errorf("killed is %t, and frozen is %t", killed, frozen)
			}
		})
	}
}

func TestFrozenFollowerCountsOnlyForDisklessTopics(t *testing.T) {
	d := NewFailureDetector(&config.Broker{NodeID: 1}, nil, nil)
	defer d.Watcher.Close()
	delta, topicID, replicas := metadata.NewDelta(metadata.EmptyImage()), kafka.NewUUID(), []kafka.NodeID{1, 2}
	must.OK(t, delta.Replay(&metadata.RegisterBrokerRecord{BrokerID: 2, Rack: new("b")}))
	must.OK(t, delta.Replay(&metadata.TopicRecord{Name: "events", TopicID: topicID}))
	must.OK(t, delta.Replay(&metadata.PartitionRecord{TopicID: topicID, Replicas: replicas, ISR: replicas, Leader: 1}))
	delta = metadata.NewDelta(delta.Apply(1, 1))
	must.OK(t, delta.Replay(&metadata.FenceBrokerRecord{BrokerID: 2}))
	image := delta.Apply(2, 1)
	for _, diskless := range []bool{false, true} {
		if frozen := d.FencesFrozenLeader(delta, image, func(string) bool { return diskless }); frozen != diskless {
			t.Errorf("diskless is %t, and frozen is %t", diskless, frozen)
		}
	}
}
