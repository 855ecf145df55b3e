package mirror

import (
	"math/rand/v2"
	"testing"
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
		got, ok := h.translate(upstream)
		if !ok || got > last[upstream] || end-upstream < maxHistory/2 && got != last[upstream] {
			t.Fatalf("the offset %d is translated to %d, %v, but its record is at %d", upstream, got, ok,
				last[upstream])
		}
	}
	if len(h) > maxHistory {
		t.Errorf("the history has %d syncs", len(h))
	}
}
