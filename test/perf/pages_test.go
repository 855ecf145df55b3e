package main

import (
	"os"
	"path/filepath"
	"slices"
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

func TestPagesShowOnlyNotesAboutTheResultsThatTheyUse(t *testing.T) {
	const superseded, current, notOnPage = "failed: start: EOF", "failed: flush: EOF", "compaction: a caveat"
	old := newResults("2026-01-01T00:00:00Z", "flush", []float64{200}, []float64{100})
	old.Measurements = append(old.Measurements,
		newResults("2026-01-01T00:00:00Z", "start", []float64{60}, []float64{6000}).Measurements...)
	old.Notes = []string{superseded, current, notOnPage}
	p := &pages{Run: old, runs: []*runResults{old, newResults("2026-01-02T00:00:00Z", "start", []float64{50}, nil)}}
	if got, want := p.TargetRuns()[0].Notes, []string{current}; !slices.Equal(got, want) {
		t.Errorf("the table of targets has the notes %q, want %q", got, want)
	}
	if got, want := p.ComparedRuns()[0].Notes, []string{superseded, current}; !slices.Equal(got, want) {
		t.Errorf("the performance page has the notes %q, want %q", got, want)
	}
}

func TestComparisonUsesNewestRunWithBothBrokers(t *testing.T) {
	p := &pages{runs: []*runResults{
		newResults("2026-01-01T00:00:00Z", "start", []float64{70}, []float64{7000}),
		newResults("2026-01-02T00:00:00Z", "start", []float64{60}, []float64{6000}),
		newResults("2026-01-03T00:00:00Z", "start", []float64{50}, nil),
	}}
	const want = "**60 ms** | 6,000 ms | 100× lower"
	if got, err := p.Cells("start"); got != want {
		t.Errorf("Cells returned %q and %v, want %q", got, err, want)
	}
}
