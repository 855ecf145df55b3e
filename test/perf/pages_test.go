package main

import (
	"os"
	"path/filepath"
	"testing"
)

// The published numbers must be exactly those of the stored results.
func TestPagesMatchStoredResults(t *testing.T) {
	const root = "../.."
	files, err := renderPages(root, "results")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(root, name)); err != nil || string(got) != want {
			t.Errorf("%s is outdated (read error: %v): run `go run ./test/perf -pages`", name, err)
		}
	}
}
