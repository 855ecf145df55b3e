package remotemeta

import (
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
)

var events = Partition{Topic: "events", TopicID: kafka.UUID{1}}

// The model decides for each offset separately which segment serves it.
func TestViewMatchesAModel(t *testing.T) {
	const end = 30
	histories := [][]leaderepoch.Entry{
		{{Epoch: 0, StartOffset: 0}, {Epoch: 2, StartOffset: 10}, {Epoch: 4, StartOffset: 20}},
		{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 13}},
		{{Epoch: 0, StartOffset: 0}, {Epoch: 2, StartOffset: 10}, {Epoch: 3, StartOffset: 17}},
	}
	own := histories[0]
	proptest.Check(t, func(t *rapid.T) {
		var index Index
		for i := range rapid.IntRange(0, 8).Draw(t, "segments") {
			s := Segment{
				ID:        kafka.UUID{byte(i)},
				State:     CopyFinished,
				CreatedMs: rapid.Int64Range(0, 3).Draw(t, "created"),
			}
			s.Start = kafka.Offset(rapid.IntRange(0, end-1).Draw(t, "start"))
			s.End = kafka.Offset(rapid.IntRange(int(s.Start)+1, end).Draw(t, "end"))
			s.UploaderEpoch = kafka.LeaderEpoch(rapid.IntRange(-1, 2).Draw(t, "uploader"))
			epochs := leaderepoch.Between(rapid.SampledFrom(histories).Draw(t, "history"), s.Start, s.End)
			s.FirstEpoch = epochs[0].Epoch
			s.SetExtras(Extra{LaterEpochs: epochs[1:]})
			index.Apply(Record{Partition: events, Segment: s})
		}
		segments := index.Segments(events)
		view, used, gap := NewView(segments, own), map[*Segment]bool{}, kafka.Offset(end)
		matches := func(s *Segment, offset kafka.Offset) bool {
			return s.EpochAt(offset) == leaderepoch.Between(own, offset, offset+1)[0].Epoch
		}
		for offset := kafka.Offset(end - 1); offset >= 0; offset-- {
			var want *Segment
			for _, s := range segments {
				if s.Start <= offset && offset < s.End && matches(s, offset) &&
					(want == nil || comparePrecedence(s, want) > 0) {
					want = s
				}
			}
			used[want] = true
			if want == nil {
				gap = offset
			}
			if got, _ := view.At(offset); got.Segment != want || view.End(offset) != gap {
				t.Fatalf("offset %d is in %+v and continues to %d, want %+v and %d",
					offset, got, view.End(offset), want, gap)
			}
		}
		for _, s := range segments {
			isOwn := matches(s, s.End-1)
			if slices.Contains(view.Superseded, s) != (!used[s] && isOwn) ||
				slices.Contains(view.Forked, s) != (!used[s] && !isOwn) {
				t.Fatalf("%+v is misclassified", s)
			}
		}
	})
}

func TestIndexResolvesRacesBetweenLeaders(t *testing.T) {
	s := &Segment{ID: kafka.UUID{7}, End: 10}
	finished := &Segment{ID: s.ID, End: 10, State: CopyFinished}
	add, finish := Record{Partition: events, Segment: *s}, Transition(events, s, CopyFinished, 1, 0)
	abort, expire := Transition(events, s, DeleteStarted, 2, 0), Transition(events, finished, DeleteStarted, 2, 0)
	forget := Transition(events, s, DeleteFinished, 2, 0)
	for name, c := range map[string]struct {
		records []Record
		want    State
	}{
		"the upload finishes before it is aborted": {[]Record{add, finish, abort}, CopyFinished},
		"the upload finishes after it was aborted": {[]Record{add, abort, finish}, DeleteStarted},
		"the upload finishes after its cleanup":    {[]Record{add, abort, forget, finish}, DeleteFinished},
		"the first record is repeated":             {[]Record{add, finish, add}, CopyFinished},
		"a finished segment expires":               {[]Record{add, finish, expire}, DeleteStarted},
	} {
		var index Index
		for _, r := range c.records {
			decoded, _, err := Decode(r.AppendTo(nil))
			if err != nil {
				t.Fatal(err)
			}
			index.Apply(decoded)
		}
		got := DeleteFinished
		if found := index.Find(events, s.ID); found != nil {
			got = found.State
		}
		if got != c.want || (index.Len() == 0) != (got == DeleteFinished) {
			t.Errorf("%s: the state is %d, want %d", name, got, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	s := &Segment{ID: kafka.UUID{7}, Start: 5, End: 10, Dense: true}
	s.SetExtras(Extra{LaterEpochs: []leaderepoch.Entry{{Epoch: 2, StartOffset: 7}}, Custom: []byte{200}, CleanedEnd: 9})
	f.Add(Record{Partition: events, Segment: *s}.AppendTo(nil))
	f.Add(Transition(events, s, DeleteStarted, 1, 2).AppendTo(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, _, err := Decode(data)
		if err != nil || !r.Update && !r.Segment.ByMoldau() {
			return
		}
		if again, _, err := Decode(r.AppendTo(nil)); err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%+v became %+v: %v", r, again, err)
		}
	})
}

func TestIndexKeepsSegmentsApartAndCountsChanges(t *testing.T) {
	var index Index
	other := Partition{Topic: "other"}
	versions := map[uint64]bool{0: true}
	apply := func(r Record, wantLen int) {
		t.Helper()
		if !index.Apply(r) || index.Len() != wantLen || versions[index.Version(r.Partition)] {
			t.Fatalf("%+v leads to %d segments in version %d", r, index.Len(), index.Version(r.Partition))
		}
		versions[index.Version(r.Partition)] = true
		if index.Apply(r) {
			t.Fatalf("the duplicate of %+v has changed the index", r)
		}
	}
	apply(Record{Partition: other, Segment: Segment{End: 1}}, 1)
	var segments []*Segment
	for i := range 5 {
		s := &Segment{ID: kafka.UUID{byte(i)}, Start: kafka.Offset(i / 2), End: 9, Extra: &Extra{Custom: []byte{1}}}
		segments = append(segments, s)
		apply(Record{Partition: events, Segment: *s}, i+2)
	}
	for _, s := range segments {
		// An update replaces the custom metadata only if it has any.
		apply(Transition(events, &Segment{ID: s.ID, Extra: &Extra{Custom: []byte{2}}}, CopyFinished, 1, 0), 6)
		apply(Transition(events, &Segment{ID: s.ID, State: CopyFinished}, DeleteStarted, 1, 0), 6)
		if got := index.Find(events, s.ID); got.ID != s.ID || !slices.Equal(got.Extras().Custom, []byte{2}) {
			t.Fatalf("got %+v, want the updated %+v", got, s)
		}
	}
	apply(Transition(events, segments[2], DeleteFinished, 1, 0), 5)
	if want := []int{0, 1, 3, 4}; !slices.EqualFunc(index.Segments(events), want, func(s *Segment, i int) bool {
		return s.ID == segments[i].ID
	}) {
		t.Errorf("the segments are not %v", want)
	}
	if index.Version(Partition{}) != 0 || len(index.Segments(other)) != 1 {
		t.Error("the other partitions have changed")
	}
}

func TestDecodeChecksTheFields(t *testing.T) {
	valid := Record{Partition: events, Segment: Segment{Start: 5, End: 6}}
	valid.Segment.SetExtras(Extra{CleanedEnd: 1, SeedEnd: 2, LogStart: 3})
	if got, _, err := Decode(valid.AppendTo(nil)); err != nil || !reflect.DeepEqual(got, valid) {
		t.Errorf("got %+v, %v", got, err)
	}
	for name, change := range map[string]func(*Record){
		"topic name":     func(r *Record) { r.Partition.Topic = "../x" },
		"negative state": func(r *Record) { r.Segment.State = -1 },
		"unknown state":  func(r *Record) { r.Segment.State = DeleteFinished + 1 },
		"negative start": func(r *Record) { r.Segment.Start = -1 },
		"empty range":    func(r *Record) { r.Segment.End = 5 },
		"negative size":  func(r *Record) { r.Segment.Size = -1 },
	} {
		r := valid
		change(&r)
		if _, _, err := Decode(r.AppendTo(nil)); err == nil {
			t.Errorf("%s: the record is accepted", name)
		}
	}
}

func TestPartlyReplacedSegmentServesTheRestInProportion(t *testing.T) {
	view := NewView([]*Segment{
		{Start: 10, End: 50, Size: 400, State: CopyFinished},
		{Start: 20, End: 30, Size: 7, State: CopyFinished, CreatedMs: 1},
		{Start: 35, End: 40, Size: 9, State: CopyFinished, CreatedMs: -1},
		{Start: 45, End: 60, Size: 5, State: CopyFinished, CreatedMs: -1},
		{Start: 48, End: 70, Size: 22, State: CopyFinished, CreatedMs: 1},
	}, []leaderepoch.Entry{{StartOffset: 25}})
	var sizes []int64
	for _, p := range view.Pieces {
		sizes = append(sizes, p.Bytes())
	}
	if !slices.Equal(sizes, []int64{100, 7, 180, 22}) {
		t.Errorf("the sizes are %v", sizes)
	}
	if view.Between(15, 15) != nil || view.Between(70, 80) != nil {
		t.Error("a range without records has pieces")
	}
}
