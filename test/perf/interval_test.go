package main

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestCriticalRankSumMatchesPublishedTable(t *testing.T) {
	for n, want := range map[int]int{minPairs - 1: -1, minPairs: 0, 7: 2, 8: 3, 10: 8, 12: 13, 20: 52, 30: 137} {
		if got := criticalRankSum(n); got != want {
			t.Errorf("%d pairs: got %d, want %d", n, got, want)
		}
	}
}

// The machine's speed drifts by a factor of four, and one measurement in ten is hit by a stall.
func TestIntervalIncludesTrueRatioIn95PercentOfRuns(t *testing.T) {
	const runs, turns, ratio = 4000, 12, 1.3
	rng := rand.New(rand.NewPCG(1, 2))
	noise := func() float64 {
		if rng.IntN(10) == 0 {
			return 10
		}
		return math.Exp(0.05 * rng.NormFloat64())
	}
	included := 0
	var errs []float64
	for range runs {
		var a, b []float64
		for range turns {
			speed := 1 + 3*rng.Float64()
			a, b = append(a, ratio*speed*noise()), append(b, speed*noise())
		}
		got, _ := pairedRatio(a, b)
		if got.includes(ratio) {
			included++
		}
		errs = append(errs, math.Abs(got.estimate/ratio-1))
	}
	// The exact level for 12 pairs is 95.75%.
	if share := float64(included) / runs; share < 0.95 || share > 0.97 {
		t.Errorf("%.1f%% of the intervals include the true ratio", 100*share)
	}
	if got := median(errs); got > 0.03 {
		t.Errorf("the median error of the estimate is %.1f%%", 100*got)
	}
}

func TestPairedRatioNeedsSixPositivePairs(t *testing.T) {
	if _, ok := pairedRatio([]float64{1, 2, 3, 4, 5, 0}, slices.Repeat([]float64{1}, 6)); ok {
		t.Error("got an interval from five pairs")
	}
}

func TestEveryRivalTakesEveryPositionEquallyOften(t *testing.T) {
	for _, rivals := range [][]int{{0}, {0, 1}, {0, 1, 2}} {
		counts := map[[2]int]int{}
		for turn := range 12 {
			for position, rival := range turnOrder(turn, rivals) {
				counts[[2]int{position, rival}]++
			}
		}
		for key, n := range counts {
			if n != 12/len(rivals) {
				t.Errorf("rival %d of %d is in position %d %d times", key[1], len(rivals), key[0], n)
			}
		}
	}
}

// newTurns returns a run in which Moldau's values are the rival's times the given ratios.
func newTurns(metric, rival string, ratios ...float64) []*runResults {
	run := &runResults{}
	for turn, ratio := range ratios {
		speed := float64(100 * (turn + 1))
		run.Measurements = append(run.Measurements,
			measurement{Metric: metric, Broker: moldau, Round: turn, Value: ratio * speed, Paired: true},
			measurement{Metric: metric, Broker: rival, Round: turn, Value: speed, Paired: true})
	}
	return []*runResults{run}
}

func TestDifferenceOfTurnsShowsInterval(t *testing.T) {
	for want, ratios := range map[string][]float64{
		"1.10× [1.05–1.15] higher":        {1.05, 1.1, 1.1, 1.1, 1.1, 1.15},
		"2× [1.25–2.50] lower (worse)":    {0.4, 0.5, 0.5, 0.5, 0.5, 0.8},
		"no clear difference [0.90–2.50]": {0.9, 2, 2, 2, 2, 2.5},
	} {
		o := onlyMeasured(outcomes(allRows(), newTurns("flush", kafka, ratios...)))[0]
		if got := o.difference(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTargetIsMetOnlyByWholeInterval(t *testing.T) {
	for _, test := range []struct {
		low, middle, high float64
		want              string
	}{
		{4.1, 4.5, 5, ""}, {3.9, 4.5, 5, "4× better (unclear)"}, {3, 3.5, 3.9, "**4× better**"},
	} {
		m := 1 / test.middle
		o := onlyMeasured(outcomes(allRows(), newTurns("tier-1", kafka, 1/test.low, m, m, m, m, 1/test.high)))[0]
		if got := o.formatMissedTarget(); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
