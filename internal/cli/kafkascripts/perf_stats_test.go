package kafkascripts

import (
	"fmt"
	"testing"
	"time"
)

func TestProducerStats(t *testing.T) {
	start := time.Unix(0, 0)
	stats := newProducerStats(start, 1500*time.Millisecond, "")
	var got string
	for i := 1; i <= 1000; i++ {
		latency := time.Duration(i) * time.Millisecond
		got += stats.add(latency, 2048, start.Add(2*latency))
	}
	got += "\n" + stats.summary(start.Add(4*time.Second))
	const want = "750 records sent, 500.0 records/sec (0.98 MB/sec), 375.5 ms avg latency, 750.0 ms max latency.\n" +
		"1000 records sent, 250.000000 records/sec (0.49 MB/sec), 500.50 ms avg latency, 1000.00 ms max latency, " +
		"501 ms 50th, 951 ms 95th, 991 ms 99th, 1000 ms 99.9th."
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestConsumerRatesCoverOnlyTheInterval(t *testing.T) {
	earlier := consumerProgress{time: time.Unix(10, 0), records: 100, bytes: megabyte, rebalancing: time.Second}
	later := consumerProgress{time: time.Unix(14, 0), records: 300, bytes: 3 * megabyte, rebalancing: 4 * time.Second}
	if got, want := later.columns(earlier), "3.0000, 0.5000, 300, 50.0000, 3000, 1000, 2.0000, 200.0000"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The expected keys and values come from java.util.SplittableRandom.
func TestGeneratedRecordsEqualKafkas(t *testing.T) {
	g := recordGenerator{random: 7, size: 6, keyRange: 1_500_000_000, hasRandomKeys: true}
	for i, want := range []string{"1241217191:IJXVVX", "661919376:JMKFMO", "855742943:VJVVZL"} {
		r := g.next(int64(i))
		if got := fmt.Sprintf("%s:%s", r.Key, r.Value); got != want {
			t.Errorf("record %d is %s, want %s", i, got, want)
		}
	}
}
