package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// A failover reports the time of the last round that has left out no offset.
func TestRoundThatMeetsAFailoverIsNotCurrent(t *testing.T) {
	id := kafka.UUID{1}
	for state, want := range map[mirrortag.State]bool{
		mirrortag.Stopping: false, mirrortag.Frozen: false, mirrortag.Stopped: true,
	} {
		image := metadata.EmptyImage()
		topic := &metadata.MirroredTopic{Mirror: "east", TopicID: id.String(), State: state}
		delta := metadata.NewDelta(image)
		must.OK(t, delta.Replay(&metadata.TopicRecord{Name: "a", TopicID: id}))
		for _, r := range image.MirroredTopicRecords("a", topic, nil) {
			must.OK(t, delta.Replay(r))
		}
		r := &round{
			syncer: &syncer{link: &link{mirror: &mirror{name: "east"}}},
			status: &clusterStatus{image: delta.Apply(0, 0)},
		}
		g := &sourceGroup{Group: new(client.Group), offsets: []kadm.Offset{{Topic: "a"}, {Topic: "not mirrored"}}}
		if _, isWhole := r.translateOffsets(g); isWhole != want {
			t.Errorf("%s: isWhole is %t", state, isWhole)
		}
	}
}
