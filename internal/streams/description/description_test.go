package description_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/streams/description"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/plan"
)

func TestPlanIsRebuiltFromItsDescription(t *testing.T) {
	p := grouptest.WordCount("wc")
	p.Globals = []plan.Store{{Name: "stop-words", Changelog: "ignored"}}
	d := description.FromPlan(p)
	// Kafka Streams lists the nodes in any order, and has sources with several topics and stores without a changelog.
	first := d.Subtopologies[0].Nodes
	first[0].SourceTopics = append(first[0].SourceTopics, "more-lines")
	first[1].Stores = []string{"stop-words", "cache"}
	slices.Reverse(first)

	got, err := description.ToPlan(d, grouptest.WordCount("wc"))
	if err != nil {
		t.Fatal(err)
	}
	want := `wc: 2 subtopologies, 2 internal topics
global table stop-words: topic ignored
0  lines → [1]
   more-lines → [2]
   [1] + [2] → Merge Source-0 → Processor FlatMap-1 (reads stop-words) → Processor GroupBy-2-by-word
       → wc-by-word-repartition
1  wc-by-word-repartition → Processor Count-5-counts → word-counts
   store counts: key-value (string, int64), changelog wc-counts-changelog`
	if got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestMalformedDescriptionsAreRejected(t *testing.T) {
	type nodes = []kmsg.TopologyDescriptionNode
	for want, change := range map[string]func(nodes){
		"cycle":                func(n nodes) { n[3].Successors = []string{n[1].Name} },
		"not unique":           func(n nodes) { n[2].Name = n[1].Name },
		"not one of its nodes": func(n nodes) { n[0].Successors = []string{"unknown"} },
		"invalid plan":         func(n nodes) { n[3].SinkTopic = new("a b") },
	} {
		p := grouptest.WordCount("wc")
		d := description.FromPlan(p)
		change(d.Subtopologies[0].Nodes)
		if _, err := description.ToPlan(d, p); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
