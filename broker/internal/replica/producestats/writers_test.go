package producestats

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

func at(seconds int) time.Time { return time.Unix(1_700_000_000+int64(seconds), 0) }

func TestRateFollowsTheClientAndEndsAtZero(t *testing.T) {
	var table Table
	for second := range 100 {
		table.Record("User:shop", "checkout", 50, at(second))
		if rate := table.Writers(at(second + 1))[0].Rate; second >= 4 && math.Abs(rate-50) > 1e-9 || rate > 50 {
			t.Fatalf("after %d s the rate is %v, want 50", second+1, rate)
		}
	}
	want := historytag.Writer{Principal: "User:shop", ClientID: "checkout", Ago: 2 * window}
	if got := table.Writers(at(99).Add(2 * window)); len(got) != 1 || got[0] != want {
		t.Errorf("after a pause: got %+v, want %+v", got, want)
	}
	if got := table.Writers(at(99).Add(historytag.WriterPeriod)); len(got) != 0 {
		t.Errorf("after a day: got %+v", got)
	}
}

func TestFloodOfClientIDsKeepsActiveClientAndTotalRate(t *testing.T) {
	var table Table
	for second := range 200 {
		table.Record("User:shop", "checkout", 10, at(second))
		for i := range 40 {
			table.Record("User:eve", fmt.Sprint(second, " ", i, strings.Repeat("x", 1000)), 1, at(second))
		}
	}
	writers, total := table.Writers(at(200)), 0.0
	for _, w := range writers {
		total += w.Rate
		if len(w.ClientID) > maxNameSize {
			t.Errorf("a client ID has %d bytes", len(w.ClientID))
		}
	}
	if first := writers[0]; len(writers) != maxWriters+1 || first.ClientID != "checkout" || first.Rate != 10 {
		t.Errorf("got %d writers, and the first is %+v", len(writers), first)
	}
	if !writers[maxWriters].IsOthers || math.Abs(total-50) > 2 {
		t.Errorf("the total rate is %v, want 50; the last writer is %+v", total, writers[maxWriters])
	}
}

func TestReplacedClientIsReportedAmongOthers(t *testing.T) {
	var table Table
	for i := range maxWriters {
		table.Record("User:shop", fmt.Sprint(i), 1, at(i))
	}
	table.Record("User:shop", "new", 1, at(1000))
	writers := table.Writers(at(1000))
	others := historytag.Writer{IsOthers: true, Ago: 1000 * time.Second}
	if writers[0].ClientID != "new" || writers[len(writers)-1] != others {
		t.Errorf("got %+v", writers)
	}
}

func TestKnownAndUntrackedClientsCauseNoAllocation(t *testing.T) {
	var table Table
	long := strings.Repeat("x", 1000)
	for i := range maxWriters {
		table.Record("User:shop", fmt.Sprint(i), 1, at(0))
	}
	n := testing.AllocsPerRun(10, func() {
		table.Record("User:shop", "7", 1, at(1))
		table.Record("User:shop", long, 1, at(1))
	})
	if n > 0 {
		t.Errorf("got %v allocations", n)
	}
}

func TestBufferDoesNotChangeTheRates(t *testing.T) {
	// The rates are exact only on one CPU. The next test covers the counts that another CPU delivers late.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var buffer Buffer
	var direct, buffered Table
	for tenth := range 1000 {
		now := at(0).Add(time.Duration(tenth) * time.Second / 10)
		// There are more clients than the buffer holds, and one of them stops early.
		clients := []string{"steady", "steady", fmt.Sprint("early", strings.Repeat("!", min(tenth/100, 1)))}
		for i := range maxBuffered * min(tenth/998, 1) {
			clients = append(clients, fmt.Sprint(i))
		}
		for _, id := range clients {
			direct.Record("User:shop", id, 5, now)
			buffer.Record(&buffered, "User:shop", id, 5, now)
		}
	}
	buffer.Flush()
	if got, want := buffered.Writers(at(100)), direct.Writers(at(100)); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A CPU that serves no more requests holds its counts until the next Flush.
func TestLateCountsDoNotRaiseTheCurrentRate(t *testing.T) {
	var table Table
	table.Record("User:shop", "checkout", 50, at(1000))
	table.Record("User:shop", "checkout", 1e6, at(0))
	want := historytag.Writer{Principal: "User:shop", ClientID: "checkout", Ago: 5 * time.Second, Rate: 10}
	if got := table.Writers(at(1005)); got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func BenchmarkRecord(b *testing.B) {
	for _, clients := range []int{1, maxWriters} {
		b.Run(fmt.Sprint(clients, " clients"), func(b *testing.B) {
			var table Table
			var id string
			for i := range clients {
				id = fmt.Sprintf("checkout-service-%02d", i)
				table.Record("User:shop", id, 1, time.Now())
			}
			var buffer Buffer
			b.ReportAllocs()
			for b.Loop() {
				buffer.Record(&table, "User:shop", id, 1, time.Now())
			}
		})
	}
}
