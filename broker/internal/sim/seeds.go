package sim

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// Seeds are those from First up to End, without that. As a flag they are written 17 or 0:100.
type Seeds struct{ First, End uint64 }

// Set reads the value of a flag.
func (s *Seeds) Set(text string) (err error) {
	first, end, several := strings.Cut(text, ":")
	s.First, err = strconv.ParseUint(first, 10, 64)
	if s.End = s.First + 1; several && err == nil {
		s.End, err = strconv.ParseUint(end, 10, 64)
	}
	if err != nil || s.End <= s.First {
		return fmt.Errorf("%q names no seed: give one, such as 17, or a range, such as 0:100", text)
	}
	return nil
}

func (s *Seeds) String() string { return fmt.Sprintf("%d:%d", s.First, s.End) }

// Dice make all choices of a history. They belong to one goroutine.
type Dice struct{ *rand.Rand }

// NewDice returns the same choices for the same seed.
func NewDice(seed uint64) Dice { return Dice{rand.New(rand.NewPCG(seed, 0))} } //nolint:gosec // No secret.

// Fork gives dice for another goroutine.
func (d Dice) Fork() Dice { return NewDice(d.Uint64()) }

// OneIn is true once in n times.
func (d Dice) OneIn(n int) bool { return d.IntN(n) == 0 }

// UpTo returns a duration above zero.
func (d Dice) UpTo(most time.Duration) time.Duration { return 1 + time.Duration(d.Int64N(int64(most))) }

// Pick returns one of the choices.
func Pick[T any](d Dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// Some gives n different ones of the choices, in any order.
func Some[T any](d Dice, n int, choices []T) []T {
	some := make([]T, n)
	for i, chosen := range d.Perm(len(choices))[:n] {
		some[i] = choices[chosen]
	}
	return some
}
