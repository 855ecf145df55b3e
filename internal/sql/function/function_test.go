package function

// Most functions are tested through SQL in package expr.

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/sql/types"
)

func TestSketchEstimatesAndMerges(t *testing.T) {
	for n, tolerance := range map[int]float64{2047: 0, 2048: 0.03, 6000: 0.03, 45_000: 0.03, 500_000: 0.03} {
		var whole, most, few sketch
		random := rand.New(rand.NewPCG(1, 2))
		for i := range n {
			hash := random.Uint64()
			whole = whole.add(hash).add(hash)
			if i%4 == 0 {
				few = few.add(hash)
			} else {
				most = most.add(hash)
			}
		}
		if got := whole.estimate(); math.Abs(float64(got)/float64(n)-1) > tolerance {
			t.Errorf("the estimate for %d values is %d", n, got)
		}
		if !bytes.Equal(most.merge(few), whole) {
			t.Errorf("merging changes the sketch of %d values", n)
		}
	}
}

func TestLikeAgreesWithRegularExpression(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func(alphabet ...string) (s string) {
		for range random.IntN(7) {
			s += alphabet[random.IntN(len(alphabet))]
		}
		return s
	}
	like, translate := Like("!"), strings.NewReplacer("!%", "%", "%", ".*", "_", ".")
	for range 5000 {
		text, pattern := word("a", "ř", "%"), word("a", "ř", "%", "_", "!%")
		want := regexp.MustCompile("^" + translate.Replace(pattern) + "$").MatchString(text)
		if got, err := like.Eval(&Budget{Work: MaxRowWork}, Args{text, pattern}); got != want || err != nil {
			t.Fatalf("%q LIKE %q: got %v and %v", text, pattern, got, err)
		}
	}
}

func TestAccumulatorLimitsOnlyStateThatGrows(t *testing.T) {
	for name, want := range map[string]error{"COLLECT_LIST": types.ErrLimit, "LATEST_BY_OFFSET": nil} {
		g, err := Lookup(name).BindAggregate(AggregateCall{Args: []*types.Type{types.String}, Constants: Args{nil}})
		accumulator, row := g.NewAccumulator(), Args{strings.Repeat("a", 1<<20)}
		for i := 0; i < 100 && err == nil; i++ {
			err = accumulator.Add(row)
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: got the error %v, want %v", name, err, want)
		}
	}
}
