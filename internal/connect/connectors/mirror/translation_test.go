package mirror

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
)

// The model is a source and a target with random gaps, between which the mirror sometimes goes back.
func TestTranslationNeverSkipsARecord(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var h history
	var copies []offsetSync
	for next := (offsetSync{}); len(copies) < 5*maxHistory; {
		copies, h = append(copies, next), h.add(next)
		next.upstream, next.downstream = next.upstream+1, next.downstream+1+random.Int64N(2)
		if random.IntN(200) == 0 {
			next.upstream = max(next.upstream-20, 0)
		}
	}
	last := map[int64]int64{}
	for _, c := range copies {
		last[c.upstream] = c.downstream
	}
	end := copies[len(copies)-1].upstream
	for upstream := range end {
		got, _, ok := h.translate(upstream)
		if !ok || got > last[upstream] || end-upstream < maxHistory/2 && got != last[upstream] {
			t.Fatalf("the offset %d is translated to %d, %v, but its record is at %d", upstream, got, ok,
				last[upstream])
		}
	}
	if len(h) > maxHistory {
		t.Errorf("the history has %d syncs", len(h))
	}
}

func TestCompactionKeepsSyncsForGroupsThatAreBehind(t *testing.T) {
	const count, maxLag = 200_000, 10
	name := connect.TopicPartition{Topic: "orders"}
	w := &syncWriter{
		maxLag: maxLag,
		latest: map[connect.TopicPartition]offsetSync{}, written: map[connect.TopicPartition]offsetSync{},
	}
	var log []*kgo.Record
	for offset := range int64(count) {
		w.add([]origin{{partition: name, after: mark{epochEnd: epochEnd{End: offset + 1}}}},
			[]connect.Position{{Offset: offset}})
		if offset%77 == 0 {
			log = append(log, w.take()...)
		}
	}
	latest := map[string]*kgo.Record{}
	for _, r := range log {
		latest[string(r.Key)] = r
	}
	var h history
	for _, r := range log {
		if latest[string(r.Key)] == r {
			_, s, _ := decodeOffsetSync(r)
			h = h.add(s)
		}
	}
	for behind, repeated := range map[int64]int64{150: maxLag, 500 * maxLag: maxLag, count / 2: count / 4, count: 0} {
		if got, _, ok := h.translate(count - behind); !ok || count-behind-got > repeated {
			t.Errorf("the offset %d is translated to %d, %v", count-behind, got, ok)
		}
	}
	if len(latest) > 16*256 {
		t.Errorf("compaction keeps %d syncs", len(latest))
	}
}

func TestCheckpointFollowsTheHistoriesOfBothLogs(t *testing.T) {
	syncAt := func(upstream, downstream int64, epoch int32) offsetSync {
		return offsetSync{upstream, downstream, basis{
			Source: mark{"s", epochEnd{epoch, upstream + 1}}, Copy: mark{"c", epochEnd{noEpoch, downstream + 1}},
		}}
	}
	source := lineage{topicID: "s", ends: map[int32]epochEnd{0: {0, 200}, 1: {1, 400}}}
	target := lineage{topicID: "c", leaderEpoch: 3, start: 5, end: 500, ends: map[int32]epochEnd{3: {3, 500}}}
	all := history{}.add(syncAt(100, 110, 0)).add(syncAt(199, 210, 0)).add(syncAt(300, 310, 1))
	if all[0].relative != all[1].relative || all[1].basis() != syncAt(199, 210, 0).basis {
		t.Errorf("the syncs of one epoch do not share their basis: %+v", all)
	}
	previous, _ := all.checkpoint(groupOffset{at: 350}, checkpoint{}, source, target)
	for name, test := range map[string]struct {
		change         func(source, target *lineage)
		at, want, from int64
		isImprecise    bool
	}{
		"unchanged":            {at: 350, want: 311},
		"group is reset":       {at: 150, want: 111, from: 311},
		"older than all syncs": {at: 50, want: 5, from: 311, isImprecise: true},
		"source has another history": {
			change: func(s, _ *lineage) { s.ends = map[int32]epochEnd{0: {0, 400}, 1: {0, 400}} },
			at:     350, want: 211, from: 311,
		},
		"copy is truncated": {
			change: func(_, c *lineage) { c.end, c.ends = 250, map[int32]epochEnd{3: {3, 250}} },
			at:     350, want: 211, from: 311,
		},
		"source is recreated": {
			change: func(s, _ *lineage) { s.topicID = "new" }, at: 150, want: 311, isImprecise: true,
		},
	} {
		source, target := source, target
		if test.change != nil {
			test.change(&source, &target)
		}
		h := slices.Clone(all).prune(source, target)
		got, isPrecise := h.checkpoint(groupOffset{at: test.at}, previous, source, target)
		if got.downstream != test.want || got.RewindFrom != test.from || isPrecise == test.isImprecise {
			t.Errorf("%s: got %+v, %v", name, got, isPrecise)
		}
	}
}

func TestTextsMustFitIntoTheRecords(t *testing.T) {
	if err := checkLengths("", strings.Repeat("x", math.MaxInt16)); err != nil {
		t.Error(err)
	}
	_, err := newHeartbeater(connecttest.Config(t, Plugins()[2], map[string]string{
		"target.cluster.alias": strings.Repeat("x", math.MaxInt16+1),
	}))
	if err == nil {
		t.Error("a heartbeat with a truncated length would be written")
	}
}
