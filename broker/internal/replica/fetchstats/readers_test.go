package fetchstats

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const beginMs = 1_800_000_000_000

func describe(t *Table) (p observed.Partition) {
	t.Describe(time.UnixMilli(beginMs), &p)
	return p
}

func TestRepeatedSeeksBackToSameOffsetAreCounted(t *testing.T) {
	for name, c := range map[string]struct {
		offsets       []kafka.Offset
		start, starts int
	}{
		"sequential reads":              {[]kafka.Offset{3, 5, 9}, 3, 1},
		"repeated offset":               {[]kafka.Offset{3, 3, 3}, 3, 1},
		"repeated rewind to one offset": {[]kafka.Offset{0, 9, 4, 9, 4, 9, 4}, 4, 3},
		"rewind to another offset":      {[]kafka.Offset{3, 9, 3, 9, 5}, 5, 1},
		"waiting at the end":            {[]kafka.Offset{10}, 10, 0},
	} {
		var table Table
		for _, offset := range c.offsets {
			table.RecordFetch(&Fetcher{AtMs: beginMs}, offset, 10)
		}
		if r := describe(&table).Readers[0]; r.Start.Offset != int64(c.start) || r.Starts != c.starts {
			t.Errorf("%s: %d starts at %d, want %d at %d", name, r.Starts, r.Start.Offset, c.starts, c.start)
		}
	}
}

func TestConsumerTrackingIsBoundedAndKeepsActiveConsumers(t *testing.T) {
	var table Table
	for i := range 1000 {
		at := beginMs + int64(i)*1000
		table.RecordFetch(&Fetcher{Connection: "steady", ClientID: "steady", AtMs: at}, kafka.Offset(i), 1000)
		table.RecordFetch(&Fetcher{Connection: strconv.Itoa(i), ClientID: strings.Repeat("x", 30_000), AtMs: at}, 0,
			1000)
	}
	p := describe(&table)
	if len(p.Readers) != maxReaders || len(p.Growth) != maxSamples || !p.HasUntrackedReaders ||
		len(p.Readers[1].Client.ID) > 200 {
		t.Errorf("%d readers, %d marks, crowded %v, a name of %d bytes",
			len(p.Readers), len(p.Growth), p.HasUntrackedReaders, len(p.Readers[1].Client.ID))
	}
	if r := p.Readers[0]; r.Client.ID != "steady" || r.Start.Offset != 0 {
		t.Errorf("the active reader was replaced by %+v", r)
	}
}

func TestFetchByKnownConsumerDoesNotAllocate(t *testing.T) {
	var table Table
	f := &Fetcher{Connection: "c", AtMs: beginMs}
	if n := testing.AllocsPerRun(100, func() { table.RecordFetch(f, 1, 2) }); n != 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}

func BenchmarkFetched(b *testing.B) {
	var table Table
	f := &Fetcher{Connection: "127.0.0.1:9092-127.0.0.1:50000-1", AtMs: beginMs}
	for b.Loop() {
		table.RecordFetch(f, 1, 2)
	}
}
