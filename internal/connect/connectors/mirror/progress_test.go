package mirror

import (
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
)

func TestMirrorStopsIfItCannotContinueExactly(t *testing.T) {
	source := lineage{topicID: "s", end: 20, ends: map[int32]epochEnd{4: {4, 20}}}
	target := lineage{topicID: "c", end: 12, ends: map[int32]epochEnd{2: {2, 12}}}
	for name, test := range map[string]struct {
		change  func(source, target *lineage)
		stopped string
		next    int64
	}{
		"nothing":          {func(_, _ *lineage) {}, "", 10},
		"source recreated": {func(s, _ *lineage) { s.topicID = "new" }, sourceRecreated, 10},
		"copy replaced":    {func(_, c *lineage) { c.topicID = "new" }, copyReplaced, 10},
		"copy deleted":     {func(_, c *lineage) { *c = lineage{topicID: "new"} }, "", 0},
		"copy truncated":   {func(_, c *lineage) { c.ends = map[int32]epochEnd{2: {2, 11}} }, copyTruncated, 10},
		"epoch lost":       {func(s, _ *lineage) { s.ends = map[int32]epochEnd{4: {3, 15}} }, sourceUnknown, 10},
		"files restored":   {func(s, _ *lineage) { s.ends = map[int32]epochEnd{4: {-1, -1}} }, sourceUnknown, 10},
	} {
		p := progress{next: 10, topicID: "s", epochs: []epochEnd{{4, 10}}, copied: mark{"c", epochEnd{2, 12}}}
		changedSource, changedTarget := source, target
		test.change(&changedSource, &changedTarget)
		p.resume(changedSource, changedTarget)
		if p.stopped != test.stopped || p.next != test.next {
			t.Errorf("%s: got %+v", name, p)
		}
		p.resume(source, target)
		if test.stopped != "" && p.stopped != test.stopped {
			t.Errorf("%s: the mirror continues without an operator", name)
		}
	}
}

// A source that was copied from files can have the same leader epoch as before, and then uses the lost offsets again.
func TestRecordsThatReplaceLostOnesInTheSameEpochAreCopied(t *testing.T) {
	p := progress{next: 10, epoch: 4, epochs: []epochEnd{{4, 10}}}
	r := p.resume(lineage{leaderEpoch: 4, end: 6, ends: map[int32]epochEnd{4: {4, 6}}}, lineage{end: 10})
	if !r.isTruncated || p.next != 6 || !p.advance(6, 4) {
		t.Errorf("got %+v and the progress %+v", r, p)
	}
}

func TestRecreatedSourceOfRedirectedRecordsIsNotCopiedAgain(t *testing.T) {
	name := connect.TopicPartition{Topic: "orders"}
	s := &source{
		flow:       flow{policy: &policy{source: "east", separator: "."}},
		partitions: map[connect.TopicPartition]*partition{name: {progress: progress{next: 1, topicID: "old"}}},
		unstored:   map[connect.TopicPartition]bool{},
	}
	s.landLocked([]origin{{partition: name}}, []connect.Position{{TopicPartition: name}})
	_, p, err := parseOffset(connect.Offset{
		Partition: map[string]any{"cluster": "east", "topic": "orders", "partition": int64(0)},
		Offset:    s.partitions[name].offset(),
	})
	must.OK(t, err)
	p.resume(lineage{topicID: "new", end: 5}, lineage{topicID: "copy"})
	if p.stopped != sourceRecreated || !s.unstored[name] {
		t.Errorf("got the progress %+v", p)
	}
}
