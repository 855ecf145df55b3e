package storage

import (
	"math"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// A segment can hold offsets up to math.MaxInt32 above its base offset.
func TestFollowerLeavesAGapBetweenSegmentsOnlyIfOffsetsDoNotFit(t *testing.T) {
	t.Parallel()
	const far = math.MaxInt32
	for name, test := range map[string]struct {
		fill         []int
		fetch, start kafka.Offset
		want         offsetList
	}{
		"last offset that fits":   {[]int{2}, far + 1, 0, offsetList{0, 2}},
		"first that does not fit": {[]int{2}, far + 2, 0, offsetList{0, far + 2}},
		"empty active segment":    {[]int{2, 0}, far + 2, 0, offsetList{0, far + 2}},
		"empty log":               {nil, far, far, offsetList{far}},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t).fill(test.fill...)
			fx.fetch(fetched(test.fetch, 1))
			wantSegments(t, fx.Log, test.want...)
			wantRange(t, fx.Log, test.start, test.fetch+2)
			fx.syncAndCheckpoint()
			fx.crash(powerFailure)
			wantRange(t, fx.Log, test.start, test.fetch+2)
		})
	}
}

func TestOwnerOfAStandaloneLogCanPostponeARollWhileTheOffsetsFit(t *testing.T) {
	t.Parallel()
	mayRoll := false
	o := StandaloneOptions{FS: memfs.New(), Dir: "/log", Config: topicConfig(100), Partition: testPartition}
	o.MayRoll = func() bool { return mayRoll }
	l := must.Get(o.Open())(t)
	defer l.Close()
	wantEqual(t, "the owner preallocates", l.limitsLocked().OwnerPreallocates, true)
	for _, offset := range []kafka.Offset{0, 2, 4, 6, math.MaxInt32 + 4} {
		mayRoll = offset == 4
		must.Get(l.AppendAsFollower(fetched(offset, 1), 1))(t)
	}
	wantSegments(t, l, 0, 4, 8)
}
