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
