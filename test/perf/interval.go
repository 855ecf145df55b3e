package main

import (
	"math"
	"slices"

	"moldau.dev/moldau/internal/client/loadgen"
)

// minPairs is the smallest number of pairs that can give 95% confidence: the chance that all of five pairs favor the
// same side is more than 5%.
const minPairs = 6

// interval is the estimate of a ratio with its 95% confidence interval.
type interval struct{ estimate, low, high float64 }

// pairedRatio estimates the ratio of a to b, where a[i] and b[i] were measured in the same turn. It skips pairs with a
// value that is not positive, and ok is false if fewer than minPairs remain.
//
// The result is the Hodges-Lehmann estimate of the logarithms of the ratios, with the exact interval of Wilcoxon's
// signed-rank test. Pairing removes the drift of the machine's speed. Using ranks limits the weight of the few turns in
// which the machine stalled. The method assumes only that the turns are independent, and that noise is equally likely
// to hit either side.
func pairedRatio(a, b []float64) (_ interval, ok bool) {
	var logs []float64
	for i := range min(len(a), len(b)) {
		if a[i] > 0 && b[i] > 0 {
			logs = append(logs, math.Log(a[i]/b[i]))
		}
	}
	if len(logs) < minPairs {
		return interval{}, false
	}
	var averages []float64
	for i, x := range logs {
		for _, y := range logs[i:] {
			averages = append(averages, (x+y)/2)
		}
	}
	slices.Sort(averages)
	skip := criticalRankSum(len(logs))
	return interval{
		estimate: math.Exp(loadgen.NewSpread(averages).Median),
		low:      math.Exp(averages[skip]),
		high:     math.Exp(averages[len(averages)-1-skip]),
	}, true
}

// criticalRankSum returns the largest w such that a random subset of the ranks 1 to n has a sum of at most w with a
// probability of at most 2.5%. It returns -1 if there is no such w.
func criticalRankSum(n int) int {
	probability := make([]float64, n*(n+1)/2+1)
	probability[0] = 1
	for rank := 1; rank <= n; rank++ {
		for sum := len(probability) - 1; sum >= 0; sum-- {
			if sum >= rank {
				probability[sum] += probability[sum-rank]
			}
			probability[sum] /= 2
		}
	}
	w := -1
	for tail := probability[0]; tail <= 0.025; tail += probability[w+1] {
		w++
	}
	return w
}

// includes reports whether the interval includes ratio.
func (i interval) includes(ratio float64) bool { return i.low <= ratio && ratio <= i.high }

// inverse returns the interval of the reciprocal ratio.
func (i interval) inverse() interval { return interval{1 / i.estimate, 1 / i.high, 1 / i.low} }

// bounds formats the bounds of the interval.
func (i interval) bounds() string { return formatNumber(i.low) + "–" + formatNumber(i.high) }
