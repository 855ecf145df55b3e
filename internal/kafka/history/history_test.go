package history

import (
	"math/rand/v2"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
)

// testLog holds the leader epoch of each record.
type testLog []int32

// endOf responds like a leader in the epoch current.
func (l testLog) endOf(current int32) func(int32) (Position, error) {
	return func(epoch int32) (Position, error) {
		end, _ := slices.BinarySearch(l, epoch+1)
		if end > 0 && epoch != current {
			epoch = l[end-1]
		}
		return Position{epoch, int64(end)}, nil
	}
}

// Each leader continues a random prefix of any earlier log, as after a restore or an unclean election.
func TestCopyGetsEachRecordOnceInAnyOrderOfLosses(t *testing.T) {
	for seed := range testtier.Pick[uint64](2000, 50_000) {
		r := rand.New(rand.NewPCG(seed, 0))
		logs, copied := []testLog{nil}, map[Position]bool{}
		var h History
		for epoch := range int32(maxSpans) {
			l := logs[r.IntN(len(logs))]
			l = slices.Concat(l[:len(l)-r.IntN(len(l)+1)/2], slices.Repeat(testLog{epoch}, r.IntN(5)))
			logs = append(logs, l)
			var at Position
			if !h.IsZero() {
				var lost int64
				at, lost, _ = h.Locate(h.Last(), l.endOf(epoch))
				if last := h.Last(); (lost == 0) != (last.Offset <= int64(len(l)) && l[last.Offset-1] == last.Epoch) {
					t.Fatalf("seed %d: the log %v has lost %d offsets of %v", seed, l, lost, h)
				}
			}
			for i, e := range l {
				want := copied[Position{e, int64(i)}]
				if h.Has(e, int64(i)) != want || (int64(i) < at.Offset) != want {
					t.Fatalf("seed %d: %v continues at %v in the log %v", seed, h, at, l)
				}
			}
			before := h
			for i := at.Offset; i < int64(len(l)) && r.IntN(8) > 0; i++ {
				h.Add(l[i], i, i+1)
				copied[Position{l[i], i}] = true
			}
			if !h.Contains(&before) || before.Contains(&h) != (before == h) {
				t.Fatalf("seed %d: wrong order of %v and %v", seed, before, h)
			}
		}
	}
}

func TestLossBeforeAllRememberedEpochsIsLocated(t *testing.T) {
	var h History
	var l testLog
	for epoch := range int32(2 * maxSpans) {
		before := h
		h.Add(epoch, int64(epoch), int64(epoch)+1)
		l = append(l, epoch)
		if !h.Contains(&before) {
			t.Fatalf("%v does not contain %v", h, before)
		}
	}
	at, lost, _ := h.Locate(h.Last(), append(l[:3], 100, 100).endOf(100))
	if at != (Position{2, 3}) || lost != 2*maxSpans-3 || h.Has(100, 3) || !h.Has(2, 2) {
		t.Errorf("%v continues at %v, and has lost %d offsets", h, at, lost)
	}
}

func FuzzText(f *testing.F) {
	for _, text := range []string{"", "-1:5-5", "0:0-300,1000000:100-250", "1:0-1,1:1-2", "0:3-2", "0:-1-2"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var h, again History
		if h.UnmarshalText(text) != nil {
			return
		}
		must.OK(t, again.UnmarshalText(must.Get(h.MarshalText())(t)))
		if h != again {
			t.Errorf("%v has become %v", h, again)
		}
	})
}
