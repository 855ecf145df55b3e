package metadata

import (
	"strings"
	"testing"
	"unicode/utf8"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

func TestMirrorOfAnySizeFitsIntoConfigs(t *testing.T) {
	image := EmptyImage()
	for _, size := range []int{40_000, 1, 15_000} {
		want, delta := strings.Repeat("€", size), NewDelta(image)
		for _, r := range image.MirrorRecords("east", &Mirror{SourceClusterID: want}) {
			if value := r.(*ConfigRecord).Value; value != nil && (len(*value) > 32767 || !utf8.ValidString(*value)) {
				t.Fatalf("Kafka cannot read a part of %d bytes", len(*value))
			}
			must.OK(t, delta.Replay(r))
		}
		image = delta.Apply(0, 0)
		if got := must.Get(image.Mirror("east"))(t).SourceClusterID; got != want {
			t.Errorf("read %d bytes, want %d", len(got), len(want))
		}
	}
}

func TestUnreadableStateKeepsATopicReadOnly(t *testing.T) {
	for _, text := range []string{`{"state":`, `{}`, `{"state":"stopped","sinceMs":"soon"}`} {
		delta, resource := NewDelta(EmptyImage()), topicDocuments.resource("orders")
		must.OK(t, delta.Replay(&TopicRecord{Name: "orders", TopicID: kafka.UUID{1}}))
		must.OK(t, delta.Replay(&ConfigRecord{
			ResourceType: resource.Type, ResourceName: resource.Name, Name: "0", Value: &text,
		}))
		if state := delta.Apply(0, 0).MirroredTopic("orders"); state.CheckWritable("orders") == nil {
			t.Errorf("the topic is writable with the state %s", text)
		}
	}
}
