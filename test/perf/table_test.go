package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// newResults returns the results of a run that measured one metric on both brokers.
func newResults(started string, metric string, ours, theirs []float64) *runResults {
	at, err := time.Parse(time.RFC3339, started)
	if err != nil {
		panic(err)
	}
	r := &runResults{
		Schema:   schema,
		Started:  at,
		Versions: map[string]string{moldau: "moldau 1", kafka: "Apache Kafka 4"},
	}
	for round, v := range ours {
		r.Measurements = append(r.Measurements, measurement{Metric: metric, Broker: moldau, Round: round, Value: v})
	}
	for round, v := range theirs {
		r.Measurements = append(r.Measurements, measurement{Metric: metric, Broker: kafka, Round: round, Value: v})
	}
	return r
}

func TestResultRowShowsSpeedupAndWhetherTargetIsMet(t *testing.T) {
	for _, test := range []struct {
		name, metric  string
		ours, theirs  []float64
		ratio, status string
	}{
		{"cost, met", "produce-8", []float64{1, 9, 1}, []float64{4, 5, 6}, "1 : 5", "met"},
		{"cost, exactly on target", "produce-8", []float64{1}, []float64{4}, "1 : 4", "met"},
		{"cost, missed", "produce-8", []float64{2}, []float64{4}, "1 : 2", "**missed**: 50 % of the target"},
		{"cost, worse", "fetch-1", []float64{2}, []float64{1}, "1 : 0.50", "**missed**: 33 % of the target"},
		{"rate, met", "flush", []float64{800}, []float64{100}, "8 : 1", "met"},
		{"rate, missed", "flush", []float64{100}, []float64{100}, "1 : 1", "**missed**: 12 % of the target"},
		{"bound, met", "start", []float64{100}, []float64{3000}, "1 : 30", "met"},
		{"bound, missed", "start", []float64{250}, nil, "–", "**missed** by a factor of 2.50"},
		{"ratio without a Kafka result", "flush", []float64{100}, nil, "–", "not compared"},
		{"bound, zero value", "idle-cpu", []float64{0}, []float64{5}, "–", "met"},
	} {
		t.Run(test.name, func(t *testing.T) {
			all := onlyMeasured(outcomes([]*runResults{
				newResults("2026-01-01T00:00:00Z", test.metric, test.ours, test.theirs),
			}))
			if len(all) != 1 || all[0].formatRatio() != test.ratio || all[0].status() != test.status {
				t.Errorf("got ratio %q and status %q", all[0].formatRatio(), all[0].status())
			}
		})
	}
}

func TestTableShowsTimedOutMeasurementAsLowerBound(t *testing.T) {
	r := newResults("2026-01-01T00:00:00Z", "partitions-killed", []float64{3}, []float64{300})
	r.Measurements[1].AtLeast = true
	text := formatTable(outcomes([]*runResults{r}))
	if !strings.Contains(text, "| 3 (once) | more than 300 (once) | 1 : 100 | met |") {
		t.Error(text)
	}
}

func TestPerformanceDocUsesLatestResultOfEachBenchmark(t *testing.T) {
	dir := t.TempDir()
	results := filepath.Join(dir, "bench", "results")
	page := filepath.Join(dir, "docs", "performance.md")
	if err := writePage(page, results); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(page); err != nil || strings.Count(string(text), "**not measured**") != len(rows) {
		t.Errorf("%s, %v", text, err)
	}
	for _, r := range []*runResults{
		newResults("2026-01-03T00:00:00Z", "flush", []float64{900}, []float64{100}),
		newResults("2026-01-01T00:00:00Z", "flush", []float64{200}, []float64{100}),
		newResults("2026-01-02T00:00:00Z", "start", []float64{50, 40, 60}, []float64{3000}),
	} {
		if _, err := r.save(results); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(results, "other.json"), []byte(`{"schema": "else"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := writePage(page, results); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"900 (once) | 100 (once) | 9 : 1 | met", "50 (40 … 60, 3×) | 3,000 (once) | 1 : 60 | met", "**not measured**",
		fmt.Sprintf("2 of %d targets are met", len(rows)),
		"[2026-01-03T000000Z](../test/perf/results/2026-01-03T000000Z.json) | flush |",
		"[2026-01-02T000000Z](../test/perf/results/2026-01-02T000000Z.json) | start |",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page does not contain %q:\n%s", want, text)
		}
	}
	if strings.Contains(string(text), "2026-01-01") {
		t.Error("the page lists a run from which it takes no result")
	}
}

func TestParseAcceptsOnlyKnownBenchmarkGroupsAndFlags(t *testing.T) {
	for _, name := range groupNames() {
		if o, err := parse([]string{"-rounds", "1", name}); err != nil || len(o.groups) != 1 || o.writePage {
			t.Errorf("%s: %+v, %v", name, o, err)
		}
	}
	if o, err := parse(nil); err != nil || len(o.groups) != len(groupNames()) || !o.writePage {
		t.Errorf("all: %+v, %v", o, err)
	}
	for _, args := range [][]string{{"nothing"}, {"-rounds", "0"}, {"-unknown"}} {
		if _, err := parse(args); err == nil {
			t.Errorf("the invalid arguments %v were accepted", args)
		}
	}
}

func TestBrokerOrderAlternatesBetweenBenchmarkRounds(t *testing.T) {
	pair := []string{"a", "b"}
	var all []string
	for round := range 3 {
		all = append(all, roundOrder(round, pair)...)
	}
	if got := strings.Join(all, ""); got != "abbaab" {
		t.Error(got)
	}
}
