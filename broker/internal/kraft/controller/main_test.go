package controller

import (
	"flag"
	"testing"
)

// TestMain makes the property tests reproducible. Pass -rapid.seed to choose another seed, or 0 for a random one.
func TestMain(m *testing.M) {
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err)
	}
	m.Run()
}
