package history

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// consumedAt returns the record of an attempt as a consumer would receive it at the given offset.
func consumedAt(a Attempt, offset int64) *kgo.Record {
	r := *a.Record
	r.Offset = offset
	return &r
}

func expect(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) && want != "" {
		t.Errorf("%s: got error %v, want %q", what, err, want)
	}
}

var p0 = Partition{"t", 0}

// TestReaderDetectsAnomalies passes incorrect logs to a Reader. In every case, the records 0, 1 and 3 were acknowledged
// at offsets 0, 1 and 3.
func TestReaderDetectsAnomalies(t *testing.T) {
	for name, c := range map[string]struct {
		log  func(a []Attempt) []*kgo.Record
		want string
	}{
		"correct log": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{consumedAt(a[0], 0), consumedAt(a[1], 1), consumedAt(a[2], 2), consumedAt(a[3], 3)}
		}, ""},
		"last record lost": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{consumedAt(a[0], 0), consumedAt(a[1], 1), consumedAt(a[2], 2)}
		}, "1 acknowledged records are lost"},
		"middle record lost": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{consumedAt(a[0], 0), consumedAt(a[2], 1), consumedAt(a[3], 2)}
		}, "was acknowledged with offset 1, but that offset holds"},
		"offset gap": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{consumedAt(a[0], 0), consumedAt(a[1], 1), consumedAt(a[3], 3)}
		}, "offset 3 follows 1"},
		"record at wrong offset": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{consumedAt(a[0], 0), consumedAt(a[1], 1), consumedAt(a[3], 2)}
		}, "was acknowledged with offset 3, but is at 2"},
		"adjacent duplicate": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{
				consumedAt(a[0], 0), consumedAt(a[1], 1), consumedAt(a[2], 2), consumedAt(a[3], 3), consumedAt(a[3], 4),
			}
		}, "a second time"},
		"later duplicate": {func(a []Attempt) []*kgo.Record {
			return []*kgo.Record{
				consumedAt(a[0], 0), consumedAt(a[1], 1), consumedAt(a[2], 2), consumedAt(a[3], 3), consumedAt(a[2], 4),
			}
		}, "twice or out of order"},
		"value changed": {func(a []Attempt) []*kgo.Record {
			r := consumedAt(a[1], 1)
			r.Value = append([]byte{}, r.Value...)
			r.Value[len(r.Value)-1] ^= 1
			return []*kgo.Record{consumedAt(a[0], 0), r}
		}, "content has changed"},
		"header lost": {func(a []Attempt) []*kgo.Record {
			r := consumedAt(a[1], 1)
			r.Headers = nil
			return []*kgo.Record{consumedAt(a[0], 0), r}
		}, "content has changed"},
		"record in wrong partition": {func(a []Attempt) []*kgo.Record {
			r := consumedAt(a[0], 0)
			r.Partition = 1
			return []*kgo.Record{r}
		}, "sent to another partition"},
		"unknown record": {func([]Attempt) []*kgo.Record {
			return []*kgo.Record{{Topic: "t", Value: []byte("hello")}}
		}, "never sent"},
	} {
		t.Run(name, func(t *testing.T) {
			l := NewLedger()
			var attempts []Attempt
			for range 4 {
				attempts = append(attempts, l.Attempt("p", p0, 100))
			}
			for _, offset := range []int{0, 1, 3} {
				expect(t, "ack", l.Acked(attempts[offset], int64(offset)), "")
			}
			r := l.Reader()
			var err error
			for _, record := range c.log(attempts) {
				if err = r.Read(record); err != nil {
					break
				}
			}
			if err == nil {
				err = r.CheckEnd(p0)
			}
			expect(t, "the log", err, c.want)
		})
	}
}

// TestLedgerDetectsAnomaliesInTopicWithRetention covers acknowledgements that arrive before and after the record is
// read, and records that are deleted before they are read.
func TestLedgerDetectsAnomaliesInTopicWithRetention(t *testing.T) {
	l := NewLedger("t")
	r := l.Reader()
	var a []Attempt
	for range 8 {
		a = append(a, l.Attempt("p", p0, 100))
	}
	expect(t, "ack 0", l.Acked(a[0], 0), "")
	expect(t, "read 0", r.Read(consumedAt(a[0], 0)), "")
	expect(t, "read 1 before its ack", r.Read(consumedAt(a[1], 1)), "")
	expect(t, "ack 1", l.Acked(a[1], 1), "")
	expect(t, "read 2", r.Read(consumedAt(a[2], 2)), "")
	expect(t, "ack 2 with another offset", l.Acked(a[2], 3), "was read at 2")
	expect(t, "ack 3 where 1 was read", l.Acked(a[3], 1), "a different record was read")
	expect(t, "ack 4", l.Acked(a[4], 4), "")
	expect(t, "ack 5", l.Acked(a[5], 5), "")
	expect(t, "jump too far", r.SkipTo(p0, 6, 5), "1 acknowledged records are lost")
	expect(t, "ack 6, deleted before it was read", l.Acked(a[6], 3), "")
	expect(t, "jump back", r.SkipTo(p0, 1, 9), "follows")
	if state := l.state(p0); len(state.acked)+len(state.offsets)+len(state.read) > 0 {
		t.Errorf("the ledger still holds %+v, want no records", state)
	}
}

func TestCheckerDetectsTwoRecordsAckedAtOneOffset(t *testing.T) {
	l := NewLedger()
	expect(t, "ack", l.Acked(l.Attempt("p", p0, 1), 7), "")
	expect(t, "ack", l.Acked(l.Attempt("p", p0, 1), 7), "both acknowledged with offset 7")
}

func TestSnapshotOfAckedRecordsIgnoresLaterAcks(t *testing.T) {
	l := NewLedger()
	a := l.Attempt("p", p0, 1)
	before := l.Snapshot()
	expect(t, "ack", l.Acked(a, 0), "")
	expect(t, "before", before.Reader().CheckEnd(p0), "")
	expect(t, "after", l.Snapshot().Reader().CheckEnd(p0), "lost")
}

func TestCheckerDetectsInvalidCommittedOffsets(t *testing.T) {
	g := GroupPartition{"g", p0}
	for offset, want := range map[int64]string{
		4:  "went back from 5 to 4",
		5:  "",
		6:  "",
		7:  "",
		8:  "highest offset sent was 7",
		-1: "is lost",
	} {
		c := NewCommits()
		c.Attempt(g, 5)
		c.Acked(g, 5)
		c.Attempt(g, 7)
		expect(t, fmt.Sprint(offset), c.Check(g, offset, c.Snapshot()), want)
	}
}

func TestCheckerDetectsOffsetsSkippedByGroup(t *testing.T) {
	g := GroupPartition{"g", p0}
	d := NewDeliveries()
	for _, c := range []struct {
		offset, deletedBelow int64
		want                 string
	}{{0, 0, ""}, {1, 0, ""}, {0, 0, ""}, {5, 5, ""}, {6, 5, ""}, {8, 5, "offsets 7 to 7 were skipped"}} {
		expect(t, fmt.Sprint(c.offset), d.Delivered(g, c.offset, c.deletedBelow), c.want)
	}
}

func TestCheckerDetectsLostTopicsAndReappearingDeletedTopics(t *testing.T) {
	topics := NewTopics()
	one, two := kadm.TopicID{1}, kadm.TopicID{2}
	topics.Created("kept", one)
	topics.Created("gone", one)
	topics.Deleting("gone")
	listed := kadm.TopicDetails{"kept": {Topic: "kept", ID: one}, "gone": {Topic: "gone", ID: one}}
	expect(t, "during deletion", topics.Check(listed), "")
	topics.Deleted("gone")
	expect(t, "after deletion", topics.Check(listed), "was deleted, but is still listed")
	expect(t, "lost", topics.Check(kadm.TopicDetails{}), "is lost")
	expect(t, "another", topics.Check(kadm.TopicDetails{"kept": {Topic: "kept", ID: two}}), "was created with")
}
