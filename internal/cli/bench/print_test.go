package bench

import (
	"io"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/loadgen"
)

func TestNumbersAreFormattedWithThreeSignificantDigits(t *testing.T) {
	for n, want := range map[float64]string{
		0:       "0",
		0.01234: "0.0123",
		0.5:     "0.5",
		1.234:   "1.23",
		12.34:   "12.3",
		123.4:   "123",
		1234.4:  "1,234",
		1234567: "1,234,567",
	} {
		if got := formatSignificant(n); got != want {
			t.Errorf("%v: %s, want %s", n, got, want)
		}
	}
	for n, want := range map[float64]string{1.5e9: "1.50 GB/s", 2e6: "2.00 MB/s", 500: "0.5 kB/s"} {
		if got := formatThroughput(n); got != want {
			t.Errorf("%v: %s, want %s", n, got, want)
		}
	}
	for ms, want := range map[float64]string{0.139: "139 µs", 12.5: "12.5 ms"} {
		if got := formatMillis(ms); got != want {
			t.Errorf("%v: %s, want %s", ms, got, want)
		}
	}
}

func TestBenchmarkOutputWarnsAboutUnreliableResults(t *testing.T) {
	result := func(change func(*loadgen.Result)) *loadgen.Result {
		r := &loadgen.Result{
			Scenario: "produce",
			Seconds:  10,
			Ended:    loadgen.EndedByDuration,
			Cluster:  loadgen.ClusterInfo{Bootstrap: []string{"a:9092"}},
			Load:     loadgen.LoadInfo{MaxProcs: 2, CPUSeconds: 5},
			Latency:  &loadgen.Latency{},
		}
		change(r)
		return r
	}
	for _, test := range []struct {
		name   string
		change func(*loadgen.Result)
		want   string
	}{
		{"nothing", func(*loadgen.Result) {}, ""},
		{"byte limit", func(r *loadgen.Result) { r.Ended = loadgen.EndedByLimit }, "--max-bytes"},
		{"rate", func(r *loadgen.Result) { r.Latency.Corrected, r.BehindSeconds = true, 3.2 }, "3.2 s behind"},
		{"a paused generator", func(r *loadgen.Result) {
			r.BehindSeconds = 5
			r.Load.Late = &loadgen.Latency{Max: 4900}
		}, "load generator's machine could not"},
		{"Ctrl-C", func(r *loadgen.Result) { r.Ended = loadgen.EndedByInterrupt }, "interrupted"},
		{"no measurement", func(r *loadgen.Result) { r.Latency = nil }, "Nothing was measured"},
		{"an exited broker", func(r *loadgen.Result) { r.IsUsageUnknown = true }, "CPU time is unknown"},
		{"load", func(r *loadgen.Result) { r.Load.CPUSeconds = 19 }, "all its CPUs"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := &loadgen.Comparison{B: []*loadgen.Result{result(test.change)}}
			all := comparisonWarnings(c)
			if test.want == "" {
				if len(all) != 0 {
					t.Errorf("warnings %q", all)
				}
				return
			}
			if len(all) != 1 || !strings.HasPrefix(all[0], "B, round 1: ") || !strings.Contains(all[0], test.want) {
				t.Errorf("warnings %q, want one about %q", all, test.want)
			}
		})
	}
}

func TestMissingRecordsFailTheBenchmark(t *testing.T) {
	err := checkDelivery(&loadgen.Result{}, &loadgen.Result{Missing: 7})
	if err == nil || !strings.Contains(err.Error(), "7 acknowledged records") {
		t.Errorf("got %v", err)
	}
}

func TestLostBrokerIsNotBlamedOnTLS(t *testing.T) {
	if hint, _ := cmdline.Hint(new(session).explain(io.EOF)); !strings.Contains(hint, "has stopped") {
		t.Errorf("got the hint %q", hint)
	}
}
