package segment

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestObjectSetLosesNoObject(t *testing.T) {
	ids := rapid.Custom(func(t *rapid.T) record.ObjectID {
		writer := record.WriterID{Process: rapid.Int64Range(0, 2).Draw(t, "writer")}
		return record.ObjectID{Writer: writer, Sequence: rapid.Int64Range(0, 30).Draw(t, "sequence")}
	})
	proptest.Check(t, func(t *rapid.T) {
		groups := rapid.SliceOf(rapid.SliceOf(ids)).Draw(t, "groups")
		sets := make([]ObjectSet, len(groups))
		for i, group := range groups {
			for _, id := range group {
				sets[i].Add(id)
			}
		}
		union, other := Union(sets...), ids.Draw(t, "other")
		if union.Contains(other) != slices.ContainsFunc(sets, func(s ObjectSet) bool { return s.Contains(other) }) {
			t.Fatalf("%v is not the union of %v", union, sets)
		}
		union.Add(other)
		for _, id := range append(slices.Concat(groups...), other) {
			if !union.Contains(id) {
				t.Fatalf("%v lacks %v", union, id)
			}
		}
	})
}

func TestObjectSetKeepsWritersAndDistantRangesApart(t *testing.T) {
	a := record.WriterID{Broker: 1}
	b := record.WriterID{Broker: 2}
	set := Union(ObjectSet{{a, 5, 7}, {b, 1, 2}}, ObjectSet{{a, 7, 9}, {a, 20, 21}})
	checkEqual(t, "union", set, ObjectSet{{a, 5, 9}, {a, 20, 21}, {b, 1, 2}})
	for sequence, want := range map[int64]bool{1: false, 4: false, 5: true, 9: true, 10: false, 22: false} {
		checkEqual(t, fmt.Sprint(sequence), set.Contains(record.ObjectID{Writer: a, Sequence: sequence}), want)
	}
	set.Add(record.ObjectID{Writer: a, Sequence: 30})
	set.Add(record.ObjectID{Writer: a, Sequence: 3})
	checkEqual(t, "extended", set, ObjectSet{{a, 3, 9}, {a, 20, 30}, {b, 1, 2}})
}

func TestReferencesFollowAppendsAndTruncations(t *testing.T) {
	f := newFixture(t)
	check := func(count, last int64) {
		t.Helper()
		var want References
		if count > 0 {
			want = References{Count: count, Bytes: count * batchSize, SinceMs: 5, Objects: ObjectSet{{First: 5000}}}
			want.Objects[0].Last = last
		}
		checkEqual(t, "references", must.Get(f.References())(t), want)
		checkEqual(t, "segment has references", f.HasReferences(), count > 0)
		checkEqual(t, "slice has references", f.slice(100, 1).HasReferences(), count > 0)
	}
	check(0, 0)
	f.add(referenceAt(100, 5000), batchAt(101))
	check(1, 5000)
	f.add(referenceAt(102, 7000))
	check(2, 7000)
	f.reopen(103)
	check(2, 7000)
	must.Get(truncate(f.Segment, 102))(t)
	check(1, 5000)
	must.Get(truncate(f.Segment, 100))(t)
	check(0, 0)
	f.add(batchAt(100))
	check(0, 0)
	checkEachFailure(t, "References", func(f *fixture) error { return errorOf(f.References()) },
		func() *fixture { return rawFixture(t, 101, referenceAt(100, 1)) })
}

// If a damaged reference counted as an ordinary batch, the objects of the following references would be deleted.
func TestDamagedReferenceIsNotTakenForAnOrdinaryBatch(t *testing.T) {
	reference := referenceAt(100, 1)
	ordinaryCodec := reference.Clone()
	ordinaryCodec[codecByte] = 0
	headerOnly := reference[:record.HeaderSize].Clone()
	headerOnly.SetFrame()
	for name, test := range map[string]struct {
		first   record.Batch
		corrupt bool
	}{
		"ordinary":                  {batchAt(100), false},
		"ordinary and damaged":      {spoiled(100), false},
		"ordinary of the same size": {batchWithValue(100, make([]byte, 25)), false},
		"old format":                {oldMessage(100, 0), false},
		"damaged codec":             {ordinaryCodec, true},
		"damaged length":            {flipped(reference, lengthByte+2), true},
		"length of a header":        {headerOnly, true},
		"damaged magic":             {flipped(reference, magicByte), true},
		"damaged object":            {flipped(reference, record.HeaderSize), true},
	} {
		f := rawFixture(t, 102, test.first, batchAt(101))
		_, err := f.References()
		must.OK(t, ignoreCorruption(err))
		checkEqual(t, name, err != nil, test.corrupt)
		checkEqual(t, name, (&Slice{seg: f.Segment}).HasReferences(), test.corrupt)
	}
}
