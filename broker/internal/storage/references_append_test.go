package storage

import (
	"fmt"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestFollowerKeepsReferencesInSegmentsThatBeginWithOne(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	t.Cleanup(fx.close)
	changeConfig(fx.l, func(c *config.Topic) { c.SegmentBytes = 2500 })
	fetch := func(kinds string, sequence int64) {
		var batches []byte
		for i, kind := range kinds {
			builder := record.NewBuilder(record.NewOptions(fx.l.LogEndOffset() + kafka.Offset(i)))
			builder.Append(fx.m.env.nowMs(), []byte("key"), make([]byte, 1000))
			b := builder.Build()
			if kind == 'r' {
				b = record.NewReference(b, record.ObjectID{Sequence: sequence}, 0)
			}
			batches = append(batches, b...)
		}
		must.Get(fx.l.AppendAsFollower(batches, kafka.NoLeaderEpoch))(t)
	}
	fetch("ororrr", 1)
	var bases []kafka.Offset
	for _, s := range fx.l.Segments() {
		bases = append(bases, s.BaseOffset)
	}
	if held := must.Get(fx.l.References())(t); held.Count != 4 || !slices.Equal(bases, []kafka.Offset{0, 1, 4}) {
		t.Fatalf("the segments begin at %v, and have %d references", bases, held.Count)
	}
	must.OK(t, fx.l.TruncateTo(5))
	fetch("r", 2)
	if held := must.Get(fx.l.References())(t); held.Count != 4 || !held.Objects.Contains(record.ObjectID{Sequence: 2}) {
		t.Errorf("after a truncation, the references are %+v", held)
	}
	commitAll(fx.l)
	if end := must.Get(fx.l.Backlog())(t).FirstUncleanableOffset; end != 1 {
		t.Errorf("compaction would run up to offset %d", end)
	}
}

func TestReferencesFillASegmentUpToTheSizeOfTheirRecords(t *testing.T) {
	t.Parallel()
	b := newBatch(1, 1000, 0)
	fx := newLogFixture(t, func(c *config.Topic) { c.SegmentBytes = 2 * len(b) }).fill(1)
	for range 3 {
		must.Get(fx.AppendValidated(record.NewReference(b, record.ObjectID{}, 0), 1, clientAppend))(t)
	}
	fx.fill(0, 1)
	wantSegments(t, fx.Log, 0, 1, 3, 4)
	wantEqual(t, "the referenced bytes", must.Get(fx.References())(t).Bytes, 3*int64(len(b)))
	for from, want := range []kafka.Offset{1, 1, 2, 3, 0} {
		got, ok := fx.NextReferenced(kafka.Offset(from))
		wantEqual(t, fmt.Sprint("from ", from), []any{got, ok}, []any{want, want > 0})
	}
	must.OK(t, fx.TruncateTo(2))
	_, ok := fx.NextReferenced(2)
	wantEqual(t, "a reference at the end", ok, false)
}
