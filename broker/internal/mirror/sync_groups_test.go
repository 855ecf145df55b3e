package mirror

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/broker/internal/coordinator/group"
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
