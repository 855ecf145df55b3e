// Command manual generates the manual pages (DIR/man/man1/moldau*.1) and the shell completions (DIR/completions/) for
// release packages from the command definitions.
//
//	go run ./internal/cli/manual DIR
package main

import (
	"fmt"
	"os"

	"moldau.dev/moldau/internal/cli/manual/manpages"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: manual DIR")
		os.Exit(2)
	}
	if err := manpages.Write(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}
