package main

import (
	"os"
	"path/filepath"
	"testing"
)

// The group "streams" and every round of the group "sql" copy the Go application to the same path.
func TestCopyProgramReplacesEarlierCopy(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	for _, want := range []string{"a long program", "short"} {
		if err := os.WriteFile(from, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := copyProgram(to, from); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(to); err != nil || string(got) != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
