package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/client/loadgen"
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

func TestRowShowsOnlyAMissedTarget(t *testing.T) {
	for _, test := range []struct {
		metric       string
		ours, theirs []float64
		want         string
	}{
		{"tier-1", []float64{1, 9, 1}, []float64{4, 5, 6}, ""},
		{"tier-1", []float64{1}, []float64{4}, ""},
		{"tier-1", []float64{2}, []float64{4}, "**4× better**"},
		{"flush", []float64{800}, []float64{100}, ""},
		{"flush", []float64{100}, []float64{100}, "**8× better**"},
		{"flush", []float64{100}, nil, "8× better (unclear)"},
		{"start", []float64{100}, []float64{3000}, ""},
		{"start", []float64{250}, nil, "**≤ 100**"},
		{"fetch-8", []float64{9}, []float64{1}, ""},
	} {
		run := newResults("2026-01-01T00:00:00Z", test.metric, test.ours, test.theirs)
		if got := onlyMeasured(outcomes(allRows(), []*runResults{run}))[0].formatMissedTarget(); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestTableShowsTimedOutMeasurementAsLowerBound(t *testing.T) {
	r := newResults("2026-01-01T00:00:00Z", "partitions-killed", []float64{3}, []float64{300})
	r.Measurements[1].AtLeast = true
	text := formatResults(outcomes(allRows(), []*runResults{r}), "Rival")
	if !strings.Contains(text, "| 3 | more than 300 |") {
		t.Error(text)
	}
}

func TestTableUsesNewestResultOfEachBenchmark(t *testing.T) {
	p := &pages{runs: []*runResults{
		newResults("2026-01-01T00:00:00Z", "flush", []float64{200}, []float64{100}),
		newResults("2026-01-02T00:00:00Z", "start", []float64{50, 40, 60}, []float64{3000}),
		newResults("2026-01-03T00:00:00Z", "flush", []float64{900}, []float64{100}),
	}}
	text := formatResults(outcomes(allRows(), p.runs), "Rival")
	for _, want := range []string{"| 900 | 100 | 9.0× higher |", "| 50 (40–60) | 3,000 | 60× lower |"} {
		if !strings.Contains(text, want) {
			t.Errorf("the table does not contain %q:\n%s", want, text)
		}
	}
	if used := p.usedRuns(); !slices.Equal(used, p.runs[1:]) {
		t.Errorf("%d runs are used, want the last two", len(used))
	}
}

func TestStallIsOwnOnlyIfTheProbeHadNone(t *testing.T) {
	start := time.Unix(0, 0)
	r := &loadgen.Result{
		MeasuredFrom: start, Latency: &loadgen.Latency{P50: 10}, PeakLatencies: []float64{50, 20, 12, 50},
	}
	machine := []stall{{start.Add(110 * time.Millisecond), start.Add(130 * time.Millisecond)}}
	if all, own := countStalls(r, machine); all != 2 || own != 1 {
		t.Errorf("got %d stalls, of which %d are the brokers' own", all, own)
	}
}

func TestParseAcceptsOnlyKnownBenchmarkGroupsAndFlags(t *testing.T) {
	for _, name := range groupsOf(allRows()) {
		if o, err := parse([]string{"-rounds", "1", name}); err != nil || len(o.groups) != 1 || o.writePages {
			t.Errorf("%s: %+v, %v", name, o, err)
		}
	}
	if o, err := parse(nil); err != nil || len(o.groups) != len(defaultGroups()) || !o.writePages {
		t.Errorf("no arguments: %+v, %v", o, err)
	}
	if o, err := parse([]string{"-all"}); err != nil || !slices.Contains(o.groups, groupCompaction) {
		t.Errorf("-all: %+v, %v", o, err)
	}
	for _, args := range [][]string{{"nothing"}, {"-rounds", "0"}, {"-unknown"}, {"-tables", "nothing"}} {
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
