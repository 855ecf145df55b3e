package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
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
			status: &clusterStatus{image: delta.Apply(0, 0)}, outside: map[string]bool{},
		}
		g := &sourceGroup{Group: new(client.Group), offsets: []kadm.Offset{{Topic: "a"}, {Topic: "not mirrored"}}}
		if _, isWhole := r.translateOffsets(g); isWhole != want {
			t.Errorf("%s: isWhole is %t", state, isWhole)
		}
	}
}

func TestCopiedOffsetStaysWithinTheLocalLog(t *testing.T) {
	const epoch = 3
	healthy := mirrortag.Partition{Start: 2, End: 6}
	halted := mirrortag.Partition{Start: 2, End: 6, Halt: mirrortag.Diverged}
	saved := func(offset kafka.Offset, epoch kafka.LeaderEpoch, isLimited bool) []group.SavedOffset {
		return []group.SavedOffset{
			{TopicID: topicID, Offset: offset, LeaderEpoch: epoch, IsLogStart: offset == 2, IsLimited: isLimited},
		}
	}
	for name, test := range map[string]struct {
		partition          mirrortag.Partition
		at                 int64
		endErr             error
		isShare, isPartial bool
		want               []group.SavedOffset
	}{
		"below the log start":       {partition: healthy, at: 1, want: saved(2, kafka.NoLeaderEpoch, false)},
		"at the log start":          {partition: healthy, at: 2, want: saved(2, epoch, false)},
		"at the high watermark":     {partition: healthy, at: 6, want: saved(6, epoch, false)},
		"beyond the high watermark": {partition: healthy, at: 7, want: saved(6, kafka.NoLeaderEpoch, true)},
		"a halt":                    {partition: halted, at: 4, want: saved(kafka.UnknownOffset, epoch, false)},
		"a halt with a share group": {partition: halted, at: 4, isShare: true},
		"an unknown lag":            {partition: mirrortag.Partition{Lag: mirrortag.UnknownLag}, isPartial: true},
		"an unknown end":            {partition: healthy, at: 4, endErr: errOmitted, isPartial: true},
	} {
		r := &round{
			status: statusWith(t, mirrortag.Mirroring, nil, PartitionStatus{Partition: test.partition}),
			ends:   map[kafka.TopicPartition]*probe{{Topic: "a"}: {err: test.endErr}},
		}
		offset := kadm.Offset{Topic: "a", At: test.at, LeaderEpoch: epoch}
		g := &sourceGroup{Group: new(client.Group), offsets: []kadm.Offset{offset}}
		if test.isShare {
			g.Type = client.ShareGroup
		}
		if got, isWhole := r.translateOffsets(g); !slices.Equal(got.Offsets, test.want) || isWhole == test.isPartial {
			t.Errorf("%s: got %+v, and isWhole is %t", name, got.Offsets, isWhole)
		}
	}
}

func TestSplitKeepsEveryOffsetAndLimitsEachCall(t *testing.T) {
	want := map[string]int{"a": offsetsPerCall - 1, "b": 1, "c": 1, "d": 2*offsetsPerCall + 1}
	var groups []group.Saved
	for _, name := range []string{"a", "b", "c", "d"} {
		groups = append(groups, group.Saved{Group: name, Offsets: make([]group.SavedOffset, want[name])})
	}
	got := map[string]int{}
	for _, call := range splitGroups(groups) {
		n := 0
		for _, g := range call {
			n += len(g.Offsets)
			got[g.Group] += len(g.Offsets)
		}
		if n == 0 || n > offsetsPerCall {
			t.Errorf("a call has %d offsets", n)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v offsets, want %v", got, want)
	}
}

func at(topic string, offset int64) map[string]int64 { return map[string]int64{topic: offset} }

func TestRoundImportsTheChangedOffsetsOfTheSelectedGroups(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.define(func(m *metadata.Mirror) {
			m.Spec.Groups.Exclude = []string{"excluded"}
			m.Spec.Topics.Include = []string{"a"}
		})
		c.addPair("a", "", "a b c")
		c.source.put("other", "")
		denied := kerr.TopicAuthorizationFailed.Code
		c.source.groups = map[string]*fakeGroup{
			"g": {offsets: at("a", 0)}, "h": {offsets: at("a", 2)}, "excluded": {offsets: at("a", 1)},
			"unused": {offsets: at("a", -1)}, "starting": {members: []string{"a"}},
			"elsewhere":        {offsets: at("other", 1)},
			"denied":           {offsets: at("a", 1), partitionCode: denied},
			"denied-elsewhere": {offsets: at("other", 1), partitionCode: denied},
			"finished":         {isShare: true, offsets: at("a", 1)},
			"unfinished":       {isShare: true, offsets: at("a", 1), lag: 1},
		}
		c.copyFor(0)
		c.groups.loading = []error{kerr.CoordinatorLoadInProgress, kerr.CoordinatorLoadInProgress}
		r := c.round(true)
		var read []string
		for _, g := range r.groups {
			read = append(read, g.Group.Group)
		}
		expect(t, "groups", read, "[denied elsewhere finished g h starting unfinished]")
		expect(t, "imported", c.groups.imported, "[finished@3 g@0 h@2 unfinished@1]")
		expect(t, "problems", effectsOf(r), map[string]effect{"denied": blocks})
		status := c.describe().Sync
		expect(t, "status", []any{status.Groups, status.OffsetsAhead, status.Unselected.Groups}, "[4 false [excluded]]")
		c.groups.imported = nil
		c.source.groups["h"].offsets = at("a", 3)
		c.round(false)
		expect(t, "imported by a short round", c.groups.imported, "[h@3]")
		c.groups.imported = nil
		c.round(true)
		expect(t, "imported by a full round", len(c.groups.imported), 4)
	})
}

func TestOffsetsAreCopiedOnlyFromACoordinatorThatTheOtherBrokersList(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.source.edit(func() { c.source.brokers = []int32{1, 2, 3} })
		c.addPair("a", "", "a b")
		c.source.groups = map[string]*fakeGroup{"g": {offsets: at("a", 1)}, "q": {isShare: true, offsets: at("a", 2)}}
		c.copyFor(0)
		// Each case changes some of the responses that follow the first OffsetFetch and have no topics.
		for _, test := range []struct {
			name           string
			omitting, mute int
			isConfirmed    bool
		}{
			{name: "one broker omits the coordinator", omitting: 1},
			{name: "two brokers are silent", mute: 2},
			{name: "one broker is silent", mute: 1, isConfirmed: true},
		} {
			hasRead := false
			c.source.edit(func() {
				c.source.alter = func(resp kmsg.Response) kmsg.Response {
					hasRead = hasRead || resp.Key() == kmsg.OffsetFetch.Int16()
					switch m, ok := resp.(*kmsg.MetadataResponse); {
					case !ok || !hasRead || len(m.Topics) > 0:
					case test.omitting > 0:
						test.omitting--
						m.Brokers = m.Brokers[1:]
					case test.mute > 0:
						test.mute--
						return nil
					}
					return resp
				}
			})
			r := c.round(true)
			expect(t, test.name+": problems", len(r.problems) == 0, test.isConfirmed)
			expect(t, test.name+": imported", len(c.groups.imported) == 2, test.isConfirmed)
			expect(t, test.name+": current", c.east.syncStatus.Load().SyncedAtMs != 0, test.isConfirmed)
		}
	})
}

func TestRoundIsCurrentUnlessAnImportFailsTemporarily(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "a")
		c.source.groups = map[string]*fakeGroup{"g": {offsets: at("a", 1)}, "h": {offsets: at("a", 1)}}
		c.copyFor(0)
		check := func(name string, isCurrent bool, want map[string]effect) {
			t.Helper()
			c.east.syncStatus.Store(new(syncStatus))
			expect(t, name, effectsOf(c.round(true)), want)
			expect(t, name+" is current", c.east.syncStatus.Load().SyncedAtMs != 0, isCurrent)
		}
		for _, test := range []struct {
			err       error
			isCurrent bool
			want      map[string]effect
		}{
			{group.ErrRunsOnlyLocally, true, map[string]effect{"h": blocks}},
			{group.ErrNoLongerMirrored, false, map[string]effect{"h": blocks}},
			{group.ErrUsedLocally, true, map[string]effect{"g": concernsConsumers, "h": blocks}},
			{errOmitted, false, map[string]effect{"g": delays, "h": blocks}},
		} {
			c.groups.failures = map[string]error{"g": test.err, "h": kerr.InvalidGroupID}
			check(test.err.Error(), test.isCurrent, test.want)
		}
		c.groups.failures = nil
		c.round(false)
		expect(t, "repeated imports", c.groups.imported, "[g@1 h@1]")
		c.apply(election(kafka.ConsumerOffsetsTopic, kafka.NoNode))
		check("no coordinator", false, map[string]effect{"g": delays, "h": delays})
		onResponse(c.source, func(r *kmsg.ListGroupsResponse) { r.ErrorCode = kerr.GroupAuthorizationFailed.Code })
		_, err := c.east.syncer.runRound(t.Context(), true, nil)
		expectError(t, "no list", err, kerr.GroupAuthorizationFailed)
	})
}

func TestOffsetsWaitForTheRecordsThatCanStillArrive(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "a")
		c.addTopic("deleted", mirrortag.Mirroring, "")
		c.source.groups = map[string]*fakeGroup{"g": {offsets: at("a", 1)}}
		check := func(name string, awaited func(string) bool, waits, isAhead bool) {
			t.Helper()
			began := time.Now()
			must.Get(c.east.syncer.runRound(t.Context(), false, awaited))(t)
			expect(t, name, []any{time.Since(began) >= recordsTimeout, c.east.syncStatus.Load().OffsetsAhead},
				[]any{waits, isAhead})
		}
		c.copyFor(0)
		check("a deleted topic", nil, false, false)
		c.addPair("halted", "a b", "a")
		c.copyFor(0)
		check("a halted topic", nil, false, true)
		c.addPair("0-behind", "", "a")
		c.source.groups["g"].offsets = map[string]int64{"0-behind": 1, "a": 0}
		c.east.syncStatus.Store(new(syncStatus))
		check("another topic is awaited", selector([]string{"a"}), false, true)
		expect(t, "partial import", []any{c.groups.imported, c.east.syncStatus.Load().SyncedAtMs}, "[[g@0 g@1] 0]")
		check("a topic that is behind", nil, true, true)
	})
}

func TestShareGroupTakesTheSourcesSettingsUnlessItRunsHere(t *testing.T) {
	const key = "share.isolation.level"
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "a")
		c.addTopic("local", "", "")
		c.source.groups = map[string]*fakeGroup{"a-consumer": {offsets: at("a", 0)}}
		for name := range strings.FieldsSeq("new known copy own-copy runs-here configured failing reads-local") {
			c.source.groups[name] = &fakeGroup{
				isShare: true, isCopy: strings.HasSuffix(name, "copy"), offsets: at("a", 0), lag: 1,
				configs: map[string]string{key: "read_committed"},
			}
		}
		c.groups.saved = []group.Saved{
			savedAt("known", true, 0, "a"), savedAt("runs-here", true, 0, "a"), savedAt("failing", true, 0, "a"),
			savedAt("reads-local", true, 0, "a", "local"), savedAt("new", true, 0),
		}
		c.setConfig(metadata.ResourceGroup, "configured", key, "read_uncommitted")
		c.groups.failures = map[string]error{
			"runs-here": group.ErrRunsOnlyLocally, "configured": group.ErrRunsOnlyLocally,
			"own-copy": group.ErrRunsOnlyLocally, "failing": errOmitted, "new": errOmitted,
		}
		copied := func() []string {
			return slices.DeleteFunc(sorts.SortedKeys(c.source.groups), func(name string) bool {
				return c.image().GroupConfig(name)[key] != "read_committed"
			})
		}
		c.copyFor(0)
		expect(t, "short round", effectsOf(c.round(false)), map[string]effect{"failing": delays, "new": delays})
		expect(t, "after a short round", copied(), "[copy new]")
		expect(t, "full round", effectsOf(c.round(true)), map[string]effect{
			"failing": delays, "new": delays, "runs-here": harmless, "configured": harmless, "reads-local": blocks,
			"own-copy": harmless,
		})
		expect(t, "after a full round", copied(), "[copy known new]")

		c.source.groups["copy"].configs = nil
		c.round(false)
		expect(t, "a change in a short round", copied(), "[copy known new]")
		c.source.mute(kmsg.DescribeConfigs)
		c.round(true)
		expect(t, "unreadable settings", copied(), "[copy known new]")
	})
}

func TestShareGroupWithoutImportedOffsetsKeepsItsDoubt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for before, want := range map[shareGroup]bool{
			{}: false, {isOwnedHere: true}: true, {hasFailed: true}: true, {isCopy: true}: true,
		} {
			r := &round{syncer: c.east.syncer, groups: []sourceGroup{{Group: &client.Group{Group: "g"}}}}
			r.shareGroups = map[string]*shareGroup{"g": new(before)}
			r.copyGroups(t.Context())
			expect(t, fmt.Sprintf("%+v", before), r.shareGroups["g"].isOwnedHere, want)
		}
	})
}

func TestShareGroupNeedsItsDeadLetterTopicAndAnAuthor(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.opts.Config.Broker.HasAuthorizer = true
		c.define(func(m *metadata.Mirror) { m.Spec.Topics.Exclude = []string{"dlq.excluded", "dlq.local"} })
		c.addPair("a", "", "a")
		c.addTopic("dlq.local", "", "")
		c.source.put("dlq.local", "")
		c.source.put("dlq.excluded", "")
		c.source.groups = map[string]*fakeGroup{}
		for _, name := range []string{"dlq.excluded", "dlq.local", "dlq.missing"} {
			c.source.groups[name] = &fakeGroup{
				isShare: true, offsets: at("a", 0), configs: map[string]string{config.DeadLetterTopicKey: name},
			}
		}
		c.source.groups["dlq.local"].configs[config.DeadLetterAuthorKey] = "User:admin@"
		c.source.groups["plain"] = &fakeGroup{isShare: true, offsets: at("a", 0)}
		c.copyFor(0)
		expect(t, "problems", effectsOf(c.round(true)), map[string]effect{"dlq.excluded": blocks})
		for name, want := range map[string]string{"dlq.local": "User:admin@", "dlq.missing": "Mirror:a@", "plain": ""} {
			expect(t, name, c.image().GroupConfig(name)[config.DeadLetterAuthorKey], want)
		}
	})
}

func TestManyRedeliveriesConcernAPromotion(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.source.put("a", strings.Repeat("_ ", maxRedelivered+5))
		c.source.put("other", strings.Repeat("_ ", maxRedelivered+5))
		c.source.groups = map[string]*fakeGroup{
			"limit":     {isShare: true, offsets: at("a", 2), lag: 3},
			"above":     {isShare: true, offsets: at("a", 2), lag: 2},
			"elsewhere": {isShare: true, offsets: at("other", 2), lag: 2},
		}
		groups, _, err := c.east.syncer.readGroups(t.Context())
		must.OK(t, err)
		r := &round{ends: map[kafka.TopicPartition]*probe{{Topic: "a"}: {}}}
		for _, g := range groups {
			r.checkRedelivery(&g)
		}
		expect(t, "problems", effectsOf(r), map[string]effect{"above": concernsConsumers})
	})
}
