// Package proptest runs property tests with a fixed seed, so that the same commit cannot pass once and fail later.
//
// Use -rapid.seed=N or RAPID_SEED=N to try other inputs. "make nightly" picks a new seed for each run.
package proptest

import (
	"flag"
	"sync"

	"pgregory.net/rapid"
)

// setDefaultSeed sets the flag -rapid.seed to 1 if it is 0, because rapid would otherwise pick a random seed.
var setDefaultSeed = sync.OnceValue(func() error {
	if seed := flag.Lookup("rapid.seed").Value; seed.String() == "0" {
		return seed.Set("1")
	}
	return nil
})

// Check is like rapid.Check, but its default seed is a constant.
func Check(t rapid.TB, property func(*rapid.T)) {
	t.Helper()
	if err := setDefaultSeed(); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, property)
}
