package mirror

import (
	"errors"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestFailbackKeepsOnlyTheRecordsThatTheSourceIsKnownToHave(t *testing.T) {
	type decision struct {
		common, resumeAt, unverifiedEnd int64
		isRecopied, isRefilled          bool
	}
	tiered := map[string]string{"remote.storage.enable": "true"}
	// The local log has the offsets 2 to 9. By default, the source starts at 1, and the epochs agree below 6.
	for name, test := range map[string]struct {
		settings map[string]string
		state    mirrortag.State
		halt     mirrortag.Halt
		change   func(*probe)
		want     decision
	}{
		"a common prefix": {want: decision{6, 6, 1, false, false}},
		"a deleted partition": {
			change: func(p *probe) { p.err = halt(mirrortag.Deleted, "deleted") }, want: decision{2, 6, 1, true, false},
		},
		"other records":  {change: func(p *probe) { p.content = contentDiffers }, want: decision{2, 6, 6, true, false}},
		"missed deletes": {halt: mirrortag.MissedDeletes, want: decision{6, 6, 1, true, false}},
		"a divergence below the start": {
			change: func(p *probe) { p.common = 1 }, want: decision{2, 1, 1, false, false},
		},
		"no overlap": {change: func(p *probe) { p.sourceStart = 6 }, want: decision{2, 2, 6, false, false}},
		"no overlap in a healthy mirror": {
			state: mirrortag.Mirroring, change: func(p *probe) { p.sourceStart = 6 },
			want: decision{6, 6, 6, false, false},
		},
		"no overlap in a halted mirror": {
			state: mirrortag.Mirroring, halt: mirrortag.Diverged, change: func(p *probe) { p.sourceStart = 6 },
			want: decision{2, 2, 6, false, false},
		},
		"a missing start":       {change: func(p *probe) { p.lacksStart = true }, want: decision{6, 1, 1, false, true}},
		"only local compaction": {settings: compacted, want: decision{6, 1, 1, false, true}},
		"compaction on both sides": {
			settings: compacted, change: func(p *probe) { p.retention.compacts = true },
			want: decision{6, 6, 1, false, true},
		},
		"compaction in a mirror": {
			settings: compacted, state: mirrortag.Mirroring, want: decision{6, 6, 1, false, true},
		},
		"a tier": {settings: tiered, want: decision{6, 6, 1, false, false}},
		"a tier with the source's epoch": {
			settings: tiered, change: func(p *probe) { p.route.epoch = 3 }, want: decision{6, 6, 1, true, false},
		},
		"a tier with records to replace": {
			settings: tiered, change: func(p *probe) { p.lacksStart = true }, want: decision{6, 1, 1, true, true},
		},
		"a tier with nothing to discard": {
			settings: tiered, want: decision{10, 10, 1, false, false},
			change: func(p *probe) {
				p.route.epoch = 3
				p.common = 10
			},
		},
	} {
		r := newTask(t, test.settings, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3).replica
		must.OK(t, r.Log().Roll())
		must.OK(t, r.Log().IncrementLogStartOffset(2))
		p := newProbe(r, route{epoch: kafka.RestoreEpochGap}, 10)
		p.sourceStart = 1
		p.common = 6
		if test.change != nil {
			test.change(p)
		}
		c := must.Get(p.comparison(metadata.MirroredTopic{State: test.state}, test.halt))(t)
		got := decision{c.Common, c.ResumeAt, c.UnverifiedEnd, c.Recopy != "", c.IsRefilled}
		if got != test.want || c.Start != 2 || c.End != 10 {
			t.Errorf("%s: got %+v, want %+v", name, c, test.want)
		}
	}
}

func TestFailedLookupDecidesNothing(t *testing.T) {
	p := newProbe(newTask(t, nil, 3).replica, route{}, 1)
	for _, p.err = range []error{errOmitted, halt(mirrortag.Recreated, "recreated")} {
		if _, err := p.comparison(metadata.MirroredTopic{}, ""); !errors.Is(err, p.err) {
			t.Errorf("got %v, want %v", err, p.err)
		}
	}
}

func TestEqualBatchConfirmsACopyOnlyAfterTheSourceHasFailedOver(t *testing.T) {
	const threshold = kafka.RestoreEpochGap / 2
	r := newTask(t, nil, 3).replica
	for _, test := range []struct {
		end                   kafka.Offset
		sourceEpoch, ownEpoch kafka.LeaderEpoch
		isOriginal            bool
	}{
		{1, 3, 0, true},
		{1, 2 + threshold, 0, true},
		{1, 3 + threshold, 0, false},
		{1, 3 + threshold, 4, true},
		{0, 3, 0, false},
		{0, 3, 4, true},
	} {
		p := newProbe(r, route{epoch: test.sourceEpoch}, test.end)
		p.content = contentSame
		c := must.Get(p.comparison(metadata.MirroredTopic{OwnEpoch: test.ownEpoch}, ""))(t)
		if c.IsOriginal != test.isOriginal || c.IsConfirmed == test.isOriginal || c.IsRefuted {
			t.Errorf("%+v: got %+v", test, c)
		}
	}
}

func TestTopicIsCopiedAgainUnlessItIsRelatedToTheSource(t *testing.T) {
	topic := &metadata.Topic{Name: "a", ID: kafka.UUID{1}}
	for name, test := range map[string]struct {
		sourceID  string
		evidence  Comparison
		isRelated bool
	}{
		"the same ID":         {sourceID: topic.ID.String(), isRelated: true},
		"the former source":   {sourceID: "former", isRelated: true},
		"one confirmed batch": {sourceID: "other", evidence: Comparison{IsConfirmed: true}, isRelated: true},
		"no evidence":         {sourceID: "other"},
		"one refuted batch":   {sourceID: "other", evidence: Comparison{IsRefuted: true}},
	} {
		var second Comparison
		second.PartitionDifference = mirrortag.PartitionDifference{Partition: 1, Start: 2, Common: 6, End: 6}
		state := metadata.MirroredTopic{SourceID: "former"}
		d := differenceOf(topic, state, test.sourceID, []Comparison{second, test.evidence})
		got := d.Partitions[1]
		isKept := got.Common == 6 && got.UnverifiedEnd == 0 && d.Recopy == ""
		isDiscarded := got.Common == 2 && got.UnverifiedEnd == 6 && d.Recopy != ""
		if isKept != test.isRelated || isDiscarded == test.isRelated {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}

func TestOnePartitionDecidesForItsTopic(t *testing.T) {
	topic := &metadata.Topic{Name: "a"}
	for state, isOriginal := range map[mirrortag.State]bool{
		"": true, mirrortag.Stopped: true, mirrortag.Frozen: false,
	} {
		partitions := []Comparison{{IsOriginal: true, Recopy: "reason", ExpiredBeforeMs: 7}, {}}
		partitions[1].Partition = 1
		d := differenceOf(topic, metadata.MirroredTopic{State: state}, topic.ID.String(), partitions)
		if d.IsOriginal != isOriginal || d.Recopy != "reason" || d.ExpiredBeforeMs != 7 {
			t.Errorf("state %q: got %+v", state, d)
		}
	}
}

func TestCopyIsProvenOnlyWithoutAnyDifference(t *testing.T) {
	for name, test := range map[string]struct {
		second mirrortag.PartitionDifference
		recopy string
		want   verdict.Result
	}{
		"a copy that is behind": {mirrortag.PartitionDifference{Common: 5, End: 5, SourceEnd: 9}, "", verdict.Proven},
		"an own record":         {mirrortag.PartitionDifference{Common: 4, End: 5}, "", verdict.Disproven},
		"a missing start":       {mirrortag.PartitionDifference{LacksStart: true}, "", verdict.Disproven},
		"a reason to recopy":    {mirrortag.PartitionDifference{}, "reason", verdict.Disproven},
	} {
		d := &mirrortag.Difference{Recopy: test.recopy, Partitions: []mirrortag.PartitionDifference{{}, test.second}}
		if got := judge(d, time.Now()); got.Result != test.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestKeptOffsetsSkipNoRecordOfTheNewCopy(t *testing.T) {
	d := &mirrortag.Difference{Partitions: []mirrortag.PartitionDifference{{Common: 6, Revived: 1, End: 9}}}
	offsets := []metadata.KeptOffset{{Offset: 4}, {Offset: 8}, {Partition: 1, Offset: 8}}
	must.OK(t, limitKeptOffsets([]metadata.KeptOffsets{{Offsets: offsets}}, d))
	if offsets[0].Offset != 4 || offsets[1].Offset != 5 || offsets[2].Offset != 8 {
		t.Errorf("got %+v", offsets)
	}
	for n, isAllowed := range map[int]bool{maxKeptOffsets: true, maxKeptOffsets + 1: false} {
		err := limitKeptOffsets([]metadata.KeptOffsets{{Offsets: make([]metadata.KeptOffset, n)}}, d)
		if (err == nil) != isAllowed {
			t.Errorf("%d offsets: got the error %v", n, err)
		}
	}
}
