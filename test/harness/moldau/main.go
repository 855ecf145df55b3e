package moldau

import (
	"fmt"
	"os"
	"testing"
)

// Main builds the binary, whose path it stores, runs the tests of a package with it, and
// gives the exit code.
func Main(m *testing.M, binary *string) int {
	dir, err := os.MkdirTemp("", "moldau")
	if err == nil {
		defer func() { _ = os.RemoveAll(dir) }()
		*binary, err = Build(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}
