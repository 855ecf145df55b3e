package examples

import (
	"context"
	"encoding/binary"
	"testing"

	"moldau.dev/moldau/examples/wordcount/counts"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

// TestWordsAreCountedAcrossLines needs no broker. Most tests of a topology look like this one.
func TestWordsAreCountedAcrossLines(t *testing.T) {
	app := streamstest.Start(t, counts.Topology(), 3)
	app.Send("lines", nil, "tea or coffee")
	app.Send("lines", nil, "tea")
	app.Want("word-counts", "tea", 1)
	app.Want("word-counts", "tea", 2)
	app.WantValue("counts", "coffee", 1)
}

// TestCountsSurviveTheLossOfTheStateDirectory runs the application against a real broker twice. The second run has an
// empty directory, so it restores the counts from the changelog.
func TestCountsSurviveTheLossOfTheStateDirectory(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("lines", 3), moldautest.WithTopic("word-counts", 3),
		// These settings make the broker assign the tasks at once.
		moldautest.WithConfig("group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0",
			"group.streams.min.heartbeat.interval.ms=50", "group.streams.heartbeat.interval.ms=50"))
	for run := 1; run <= 2; run++ {
		ctx, stop := context.WithCancel(t.Context())
		instance, err := counts.Topology().Start(ctx, streams.Config{Brokers: b.Addrs(), StateDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		b.Produce("lines", "tea")
		latest := b.Records("word-counts", run)[run-1]
		if count := binary.BigEndian.Uint64(latest.Value); count != uint64(run) {
			t.Errorf("run %d wrote the count %d", run, count)
		}
		stop()
		if err := instance.Wait(); err != nil {
			t.Fatal(err)
		}
	}
}
