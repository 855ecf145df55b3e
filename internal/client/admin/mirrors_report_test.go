package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestFailoverFindingsAreCompleteAndShort(t *testing.T) {
	var report MirrorReport
	for i := range int64(1000) {
		report.Problems = append(report.Problems, mirrortag.Problem{Message: "a group"})
		report.Topics = append(report.Topics, mirrortag.Outcome{
			Topic: fmt.Sprint("t", i), SyncedAtMs: 2000 + i, OffsetsAhead: true, UncertainProducers: []int64{9},
			Partitions: []mirrortag.Partition{
				{End: 5, SourceEnd: 7, CompleteAtMs: 1000 + i, Skipped: 4},
				{Partition: 1, End: 5, SourceEnd: mirrortag.Unknown, Halt: mirrortag.Diverged},
			},
			Aborted: []mirrortag.Transaction{{ProducerID: 7}, {ProducerID: 8, CommittedIn: []string{"other-0"}}},
		})
	}
	text := strings.Join(report.Findings(time.UnixMilli(10_000)), "\n")
	for _, want := range []string{
		"2000 records, in t0-0 from offset 5", "(9s ago) may be missing", "any age may be missing in t0-1", "4 in t0-0",
		"t0-1 (diverged)", "(8s ago). Records", "offsets are ahead", "aborted: producer 7",
		"Transactions have arrived in part: producer 8", "may have arrived in part: producer 9", "995 more problems",
	} {
		if !strings.Contains(text, want) || len(text) > 2000 {
			t.Fatalf("want at most 2000 bytes with %q, got:\n%s", want, text)
		}
	}
}

func TestDrillDoesNotPassAnUnknownLagOfATopicWithoutACopy(t *testing.T) {
	existing := mirrortag.Topic{Name: "a", State: mirrortag.Mirroring}
	d := &drill{
		client: &Client{opts: Options{Now: time.Now}},
		mirror: &mirrortag.Mirror{Lag: mirrortag.UnknownLag, Topics: []mirrortag.Topic{existing}},
	}
	var c DrillCheck
	if err := d.checkLag(t.Context(), &c); err != nil {
		t.Fatal(err)
	}
	c.conclude(time.Now())
	if c.Status != StatusUnknown {
		t.Errorf("the status is %s, want %s", c.Status, StatusUnknown)
	}
}
