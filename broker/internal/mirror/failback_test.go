package mirror

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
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
		"a tier without overlap": {
			settings: tiered, change: func(p *probe) { p.sourceStart = 6 }, want: decision{2, 2, 6, false, false},
		},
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

func (c *cluster) compare(topics ...string) ([]mirrortag.Difference, error) {
	return c.Compare(c.t.Context(),
		mirrortag.CompareArgs{Selection: mirrortag.Selection{Mirror: "east", Topics: topics}, Consumers: true})
}

func TestComparisonFindsTheCommonRecordsAndTheTransactionsThatSpanTheirEnd(t *testing.T) {
	type result struct {
		common, undecided, revived int64
		abortedFrom                []int64
	}
	tests := map[string]struct {
		local, source string
		want          result
	}{
		"empty":                 {"", "", result{}},
		"prefix":                {"a b", "a b c", result{common: 2}},
		"shorter source":        {"a b c", "a b", result{common: 2}},
		"alternating epochs":    {"a b @4 c @6 d", "a b @5 x @7 y z", result{common: 2}},
		"other record":          {"a b", "a x", result{}},
		"other first epoch":     {"a", "@4 a", result{}},
		"open later":            {"a b @4 c", "a b 7:x", result{common: 2}},
		"high epochs":           {"@failover 7:a commit7", "@failover 7:a @4 commit7", result{common: 1, undecided: 1}},
		"aborted in the source": {"a 7:b commit7", "a 7:b @failover abort7 x", result{2, 1, 0, []int64{1}}},
		"aborted in both":       {"a 7:b @4 abort7", "a 7:b @failover abort7", result{2, 1, 0, []int64{1}}},
		"aborted here":          {"a 7:b c @failover abort7", "a 7:b c @4 commit7", result{common: 3, revived: 2}},
		"aborted later":         {"a @4 b", "a @failover 7:x abort7", result{common: 1}},
		"forgotten abort":       {"a 7:b commit7", "a _ @failover _ x", result{common: 2, undecided: 1}},
		"forgotten last abort":  {"7:a 8:b commit7 commit8", "7:a _ @failover abort7 _ x", result{2, 2, 0, []int64{0}}},
		"hole after a record":   {"a 7:b commit7", "a 7:b @failover abort7 x _ y", result{2, 1, 0, []int64{1}}},
		"forgotten record":      {"7:a 7:b commit7", "_ 7:b @failover abort7 x", result{2, 2, 0, []int64{1}}},
		"ordinary election":     {"a 7:b commit7", "a 7:b @4 commit7", result{common: 2, undecided: 1}},
		"source ends":           {"a 7:b c commit7", "a _ c", result{common: 3}},
		"open in the source":    {"a 7:b c @4 commit7", "a 7:b c", result{common: 3, undecided: 2}},
		"open from the start":   {"7:a b @4 commit7", "7:a b", result{common: 2, undecided: 2}},
	}
	withCluster(t, func(t *testing.T, c *cluster) {
		for name, test := range tests {
			c.addPair(strings.ReplaceAll(name, " ", "-"), test.local, test.source)
		}
		fetches := 0
		onResponse(c.source, func(r *kmsg.FetchResponse) { // The source is slow to read its object store.
			fetches++
			for i := 0; i < len(r.Topics) && fetches%2 == 1; i++ {
				r.Topics[i].Partitions[0].RecordBatches = nil
			}
		})
		all := must.Get(c.compare())(t)
		expect(t, "topics", len(all), len(tests))
		for _, d := range all {
			p := d.Partitions[0]
			got := result{common: p.Common, undecided: p.Undecided, revived: p.Revived}
			for _, txn := range p.Aborted {
				got.abortedFrom = append(got.abortedFrom, txn.FirstOffset)
			}
			expect(t, d.Topic, got, tests[strings.ReplaceAll(d.Topic, "-", " ")].want)
			expect(t, d.Topic+" is a copy", d.Verdict.IsProven(), p.Common == p.End)
		}
	})
}

func TestFailbackCopiesATopicAgainIfItsNextRecordsWouldHaltTheMirror(t *testing.T) {
	const holeAtOnce = "a b @failover _ c"
	withCluster(t, func(t *testing.T, c *cluster) {
		age := time.Now().UnixMilli() - msPerOffset // This is the age of the last common record.
		tests := map[string]struct {
			state           mirrortag.State
			local, source   string
			policy          string
			deleteRetention int64
			isRecopied      bool
		}{
			"hole":           {mirrortag.Frozen, "a b x", holeAtOnce, "compact", age - 1000, true},
			"later-hole":     {mirrortag.Frozen, "a b x", "a b @failover c _ d", "compact", 0, true},
			"local-hole":     {mirrortag.Frozen, "a _ @4 x", holeAtOnce, "compact", age + 1000, true},
			"no-hole":        {mirrortag.Frozen, "a b x", "a b @failover c d", "compact", 0, false},
			"no-next-record": {mirrortag.Frozen, "a b x", "a b", "compact", 0, false},
			"recent":         {mirrortag.Frozen, "a b x", holeAtOnce, "compact", age + 1000, false},
			"not-compacted":  {mirrortag.Frozen, "a b x", holeAtOnce, "delete", 0, false},
			"being-copied":   {mirrortag.Mirroring, "a b", holeAtOnce, "compact", 0, false},
		}
		for name, test := range tests {
			c.addTopic(name, test.state, test.local)
			configs := c.source.put(name, test.source).configs
			configs["cleanup.policy"] = test.policy
			configs["delete.retention.ms"] = fmt.Sprint(test.deleteRetention)
		}
		all := must.Get(c.compare())(t)
		expect(t, "topics", len(all), len(tests))
		for _, d := range all {
			expect(t, d.Topic+" "+d.Recopy, d.Recopy != "", tests[d.Topic].isRecopied)
		}
		spec := c.east.definition.Spec
		spec.AllowMissedDeletes = true
		selection := mirrortag.Selection{Mirror: "east", Topics: []string{"hole"}}
		args := mirrortag.CompareArgs{Selection: selection, Spec: &spec}
		expect(t, "with missed deletes allowed", must.Get(c.Compare(t.Context(), args))(t)[0].Recopy, "")
	})
}

func TestMissingStartIsALossOnlyIfTheSourceStillKeepsIt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const log = "a b | c"
		size := int64(len(slices.Concat(parseLog(log).batches...)))
		now := time.Now().UnixMilli()
		tests := map[string]struct {
			source     string
			ms, bytes  int64
			lacksStart bool
		}{
			"unlimited":    {"a b c", -1, -1, true},
			"same-start":   {log, -1, -1, false},
			"one-expired":  {"a b c", now - msPerOffset/2, -1, true},
			"both-expired": {"a b c", now - 3*msPerOffset/2, -1, false},
			"all-expired":  {"a b c", 0, -1, false},
			"full":         {"a b c", -1, size, false},
			"not-full":     {"a b c", -1, size + 1, true},
		}
		for name, test := range tests {
			_, source := c.addPair(name, log, test.source)
			source.configs["retention.ms"] = fmt.Sprint(test.ms)
			source.configs["retention.bytes"] = fmt.Sprint(test.bytes)
		}
		for _, d := range must.Get(c.compare())(t) {
			expect(t, d.Topic, d.Partitions[0].LacksStart, tests[d.Topic].lacksStart)
		}
	})
}

func TestSharedRecordShowsWhetherATopicWithAnotherIDIsACopy(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tests := map[string]struct{ source, recopy string }{
			"last-batch":    {"a b c @failover x", ""},
			"earlier-batch": {"_ b _ @failover x", ""},
			"unrelated":     {"_ y _ @failover x", "another one"},
			"compacted":     {"_ _ _ @failover x", "nothing shows"},
			"deleted":       {"a b c | @failover x", "nothing shows"},
		}
		for name, test := range tests {
			_, source := c.addPair(name, "a b c", test.source)
			source.id[15] = 1
		}
		for _, d := range must.Get(c.compare())(t) {
			want := tests[d.Topic].recopy
			if !strings.Contains(d.Recopy, want) || (d.Recopy == "") != (want == "") {
				t.Errorf("%s: got the reason %q, want %q", d.Topic, d.Recopy, want)
			}
		}
	})
}

func TestComparisonFailsWithoutCompleteEvidence(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "a b", "a b")
		check := func(name string, succeeds bool) {
			t.Helper()
			all, err := c.compare()
			expect(t, fmt.Sprintf("%s (%v)", name, err), err == nil && all[0].Verdict.IsProven(), succeeds)
			expect(t, name+" has a result", all != nil, succeeds)
		}
		for _, key := range []kmsg.Key{
			kmsg.Metadata, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.Fetch, kmsg.DescribeConfigs,
		} {
			c.source.mute(key)
			check(key.Name(), false)
		}
		for code, succeeds := range map[*kerr.Error]bool{
			kerr.UnsupportedVersion: true, kerr.ClusterAuthorizationFailed: true, kerr.FencedLeaderEpoch: false,
		} {
			onResponse(c.source, func(r *kmsg.OffsetForLeaderEpochResponse) {
				r.Topics[0].Partitions[0].ErrorCode = code.Code
			})
			check(code.Message, succeeds)
		}
		for size, succeeds := range map[int]bool{record.HeaderSize: true, record.HeaderSize - 1: false} {
			onResponse(c.source, func(r *kmsg.FetchResponse) {
				p := &r.Topics[0].Partitions[0]
				p.RecordBatches = p.RecordBatches[:size]
			})
			check(fmt.Sprint(size, " bytes"), succeeds)
		}
		c.source.mute()
		c.addBroker(silentBroker, false)
		check("a silent broker", false)
		c.addBroker(silentBroker, true)
		c.apply(election("a", kafka.NoNode))
		check("no local leader", false)
	})
}

func TestComparisonWaitsForLocalTransactions(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, test := range []struct {
			topic, log  string
			isUntouched bool
			want        error
		}{{"a", "7:a", true, kerr.RequestTimedOut}, {"b", "7:a", false, nil}, {"c", "7:a commit7", true, nil}} {
			c.addPair(test.topic, test.log, test.log)
			c.setState(test.topic, nil, func(t *metadata.MirroredTopic) {
				t.State = mirrortag.Frozen
				t.IsUntouched = test.isUntouched
			})
			expectError(t, test.topic, errorOf(c.compare(test.topic)), test.want)
		}
		report := must.Get(c.Report(t.Context(), wholeMirror))(t)
		expect(t, "transactions that a failover aborts", []int{len(report[0].Aborted), len(report[1].Aborted)}, "[0 1]")
	})
}

func TestComparisonNoticesTheWrongDirectionAndAnotherSource(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for name, state := range map[string]mirrortag.State{"a": mirrortag.Mirroring, "b": "", "c": mirrortag.Stopped} {
			c.addTopic(name, state, "")
			c.source.put(name, "").isReadOnly = name != "c"
		}
		c.source.clusterID = "restored"
		for _, d := range must.Get(c.compare())(t) {
			expect(t, d.Topic+" is the original", d.IsOriginal, d.Topic == "b")
			expect(t, d.Topic+" is a copy", d.Verdict.IsProven(), d.Topic != "a")
		}
		spec := eastSpec()
		spec.Name = "new"
		args := mirrortag.CompareArgs{Selection: mirrortag.Selection{Mirror: "new"}}
		expectError(t, "no definition", errorOf(c.Compare(t.Context(), args)), kerr.ResourceNotFound)
		args.Spec = &spec
		expect(t, "topics for a new mirror", len(must.Get(c.Compare(t.Context(), args))(t)), 2)
		expectError(t, "a missing topic", errorOf(c.compare("d")), kerr.InvalidTopicException)
		c.failController(errOmitted)
		expectError(t, "no controller", errorOf(c.Compare(t.Context(), args)), kerr.RequestTimedOut)
	})
}

func TestOnlyAFreeTopicOrOneOfTheMirrorCanBeFrozen(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.define(func(m *metadata.Mirror) { m.Spec.Topics.Exclude = []string{"excluded.*"} })
		for name, test := range map[string]struct {
			mirror string
			state  mirrortag.State
			want   error
		}{
			"local":            {"", "", nil},
			"excluded":         {"", "", kerr.InvalidTopicException},
			"excluded-later":   {"east", mirrortag.Mirroring, nil},
			"frozen":           {"east", mirrortag.Frozen, nil},
			"stopping":         {"east", mirrortag.Stopping, kerr.RequestTimedOut},
			"truncating":       {"east", mirrortag.Truncating, kerr.RequestTimedOut},
			"other":            {"west", mirrortag.Mirroring, kerr.InvalidTopicException},
			"other-stopped":    {"west", mirrortag.Stopped, nil},
			"other-unreadable": {"west", mirrortag.Unreadable, nil},
		} {
			c.addTopic(name, test.state, "")
			c.setState(name, nil, func(t *metadata.MirroredTopic) { t.Mirror = test.mirror })
			_, err := c.Freeze(t.Context(), mirrortag.Selection{Mirror: "east", Topics: []string{name, name}})
			expectError(t, name, err, test.want)
			expect(t, name+" is frozen", c.stateOf(name) == mirrortag.Frozen, test.want == nil)
		}
	})
}

func (c *cluster) resume(topics ...mirrortag.Difference) error {
	return errorOf(c.Resume(c.t.Context(), mirrortag.ResumeArgs{Mirror: "east", Topics: topics}))
}

// addFrozen adds a frozen topic with three records, and returns a Difference that keeps those below common.
func (c *cluster) addFrozen(name string, common int64) mirrortag.Difference {
	c.addTopic(name, mirrortag.Frozen, "a b c")
	return mirrortag.Difference{
		Topic: name, SinceMs: 1, SourceID: c.source.put(name, "").id.String(),
		Partitions: []mirrortag.PartitionDifference{{Common: common, ResumeAt: common, End: 3}},
	}
}

func TestResumeDiscardsNothingUntilAllConditionsHold(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d := c.addFrozen("a", 2)
		d.Partitions[0].Revived = 1
		refuse := func(name string, d mirrortag.Difference, want error) {
			t.Helper()
			expectError(t, name, c.resume(d), want)
			expect(t, name, c.stateOf("a"), mirrortag.Frozen)
		}
		refuse("an older comparison", mirrortag.Difference{Topic: "a", Partitions: d.Partitions}, kerr.InvalidRequest)
		refuse("missing partitions", mirrortag.Difference{Topic: "a", SinceMs: 1}, kerr.InvalidRequest)
		c.addTopic("stopped", mirrortag.Stopped, "")
		refuse("a writable topic",
			mirrortag.Difference{Topic: "stopped", SinceMs: 1, Partitions: d.Partitions}, kerr.InvalidRequest)
		c.source.topics["a"].configs = nil
		refuse("unknown settings", d, kerr.RequestTimedOut)
		c.source.put("a", "")
		c.groups.subscribers = map[string][]string{"a": {"group g"}}
		refuse("a consumer", d, kerr.RequestTimedOut)
		expect(t, "consumers", must.Get(c.compare("a"))(t)[0].Consumers, []string{"group g"})
		*c.groups = fakeCoordinator{readErr: errOmitted}
		refuse("unknown consumers", d, kerr.RequestTimedOut)
		*c.groups = fakeCoordinator{limitErr: errOmitted}
		refuse("offsets that cannot move", d, kerr.RequestTimedOut)
		*c.groups = fakeCoordinator{}
		c.addTopic(kafka.ConsumerOffsetsTopic, "", "")
		c.apply(election(kafka.ConsumerOffsetsTopic, kafka.NoNode))
		refuse("no group coordinator", d, kerr.RequestTimedOut)
		c.apply(election(kafka.ConsumerOffsetsTopic, c.opts.NodeID))

		c.groups.subscribers = map[string][]string{"whole": {"group g"}}
		must.OK(t, c.resume(d, c.addFrozen("whole", 3)))
		expect(t, "limits", c.groups.limits,
			[]group.Limit{{TopicID: c.image().Topic("a").ID, Offset: 1, IsTruncated: true}})
		expect(t, "state", c.stateOf("a"), mirrortag.Truncating)
		expect(t, "details", c.image().MirrorDetails("a"),
			metadata.MirrorDetails{TruncateTo: []kafka.Offset{2}, OffsetLimits: []kafka.Offset{1}})
		expect(t, "retention", c.image().TopicConfig("a")["retention.ms"], "-1")
	})
}

func TestGroupsRewindIfAFailbackDiscardsLocalRecordsOfAnyTopic(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for name, test := range map[string]struct {
			first  metadata.MirroredTopic
			common int64
			want   bool
		}{
			"local-records":    {metadata.MirroredTopic{State: mirrortag.Frozen, IsUntouched: true}, 2, true},
			"no-own-records":   {metadata.MirroredTopic{State: mirrortag.Frozen, IsUntouched: true}, 3, false},
			"mirrored-records": {metadata.MirroredTopic{State: mirrortag.Frozen}, 2, false},
			"earlier-failback": {metadata.MirroredTopic{State: mirrortag.Frozen, RewindsGroups: true}, 3, false},
			"repeated-call":    {metadata.MirroredTopic{State: mirrortag.Truncating, RewindsGroups: true}, 2, true},
			"finished-call":    {metadata.MirroredTopic{State: mirrortag.Mirroring}, 2, false},
		} {
			first := c.addFrozen(name, test.common)
			c.setState(name, nil, func(t *metadata.MirroredTopic) {
				t.State = test.first.State
				t.IsUntouched = test.first.IsUntouched
				t.RewindsGroups = test.first.RewindsGroups
			})
			must.OK(t, c.resume(mirrortag.Difference{Topic: "deleted"}, first, c.addFrozen(name+"2", 3)))
			expect(t, name, c.stateOf(name+"2"), mirrortag.Truncating)
			expect(t, name, c.image().MirroredTopic(name+"2").RewindsGroups, test.want)
		}
	})
}

func TestGroupsKeepTheirOffsetsInATopicThatIsCopiedAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d := c.addFrozen("a", 2)
		d.Recopy = "reason"
		c.setConfig(metadata.ResourceTopic, "a", "min.insync.replicas", "1")
		c.addTopic("0-stopped", mirrortag.Stopped, "")
		c.groups.saved = []group.Saved{
			savedAt("ahead", false, 3, "deleted", "0-stopped", "a"), savedAt("behind", true, 1, "a"),
			savedAt("local", false, 1, "a"), savedAt("denied", false, 1, "a"),
		}
		c.define(func(m *metadata.Mirror) { m.IsStopped = true })
		must.OK(t, c.resume(d))
		expect(t, "deleted", c.image().Topic("a") == nil, true)
		expect(t, "topics that wait for their copy", c.image().TopicsAwaitingRecopy("east"), []string{"a"})
		expect(t, "problems in the metrics", c.east.service.Stats()[0].Problems, 1)
		expect(t, "needs rounds", c.east.needsSync(), true)
		c.round(true)
		expect(t, "new copy", []any{c.stateOf("a"), c.image().TopicConfig("a")["min.insync.replicas"]}, "[mirroring 1]")

		c.groups.failures = map[string]error{"local": kerr.NotCoordinator}
		for _, isOverdue := range []bool{false, true} {
			isDone, err := c.east.finish(t.Context(), isOverdue)
			expect(t, "done after a temporary failure", isDone || err == nil, false)
		}
		c.groups.restored = nil
		c.groups.failures = map[string]error{"local": group.ErrUsedLocally, "denied": kerr.InvalidGroupID}
		expect(t, "done", must.Get(c.east.finish(t.Context(), false))(t), true)
		expect(t, "restored", c.groups.restored, []string{"ahead@2", "behind@1"})
		expect(t, "still kept", len(c.image().MirrorDetails("a").KeptOffsets), 0)
	})
}
