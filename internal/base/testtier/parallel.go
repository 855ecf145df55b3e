package testtier

import (
	"flag"
	"runtime"
	"strconv"

	"moldau.dev/moldau/internal/base/race"
)

// RaiseParallelism raises the default of the flag -test.parallel, for a package whose tests mostly wait. Call it from
// TestMain before the flags are parsed, so that a value on the command line takes precedence.
func RaiseParallelism() {
	n := 8
	if race.Enabled {
		n = 4 // Run fewer tests in parallel under the race detector, which needs several times as much CPU.
	}
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
