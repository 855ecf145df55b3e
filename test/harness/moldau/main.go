package moldau

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

// Main stores the value of the required flag -binary in binary, runs the tests of a package, and returns the exit code.
//
// The tests do not build the binary themselves. The test cache does not track the files that a child process reads, so
// it would report an old result after a change to the broker. A run with the flag -binary is never cached.
func Main(m *testing.M, binary *string) int {
	flag.StringVar(binary, "binary", "", "the absolute `path` of the moldau binary")
	flag.Parse()
	if *binary == "" {
		fmt.Fprintln(os.Stderr,
			"These tests need the moldau binary. Run make e2e, or pass -binary with an absolute path.")
		return 2
	}
	return m.Run()
}
