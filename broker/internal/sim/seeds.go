package sim

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// Seeds is the range of seeds from First (inclusive) to End (exclusive). As a flag, it is written as a single seed,
// such as 17, or as a range, such as 0:100.
type Seeds struct{ First, End uint64 }

// Set parses a single seed or a range of seeds. It implements flag.Value.
func (s *Seeds) Set(text string) (err error) {
	first, end, isRange := strings.Cut(text, ":")
	s.First, err = strconv.ParseUint(first, 10, 64)
	s.End = s.First + 1
	if isRange && err == nil {
		s.End, err = strconv.ParseUint(end, 10, 64)
	}
	if err != nil || s.End <= s.First {
		return fmt.Errorf("%q is not a seed, such as 17, or a non-empty range of seeds, such as 0:100", text)
	}
	return nil
}

func (s *Seeds) String() string { return fmt.Sprintf("%d:%d", s.First, s.End) }

// RNG is the source of the random choices of a simulation run. It is not safe for concurrent use.
type RNG struct{ *rand.Rand }

// NewRNG returns a random number generator whose output is determined by seed.
func NewRNG(seed uint64) RNG { return RNG{rand.New(rand.NewPCG(seed, 0))} }

// Fork returns a new generator, seeded from this one, for use by another goroutine.
func (rng RNG) Fork() RNG { return NewRNG(rng.Uint64()) }

// OneIn returns true with probability 1/n.
func (rng RNG) OneIn(n int) bool { return rng.IntN(n) == 0 }

// UpTo returns a random duration in the range (0, limit].
func (rng RNG) UpTo(limit time.Duration) time.Duration {
	return 1 + time.Duration(rng.Int64N(int64(limit)))
}

// Pick returns a random element of choices.
func Pick[T any](rng RNG, choices ...T) T { return choices[rng.IntN(len(choices))] }

// Sample returns n distinct elements of choices in random order.
func Sample[T any](rng RNG, n int, choices []T) []T {
	sample := make([]T, n)
	for i, chosen := range rng.Perm(len(choices))[:n] {
		sample[i] = choices[chosen]
	}
	return sample
}
