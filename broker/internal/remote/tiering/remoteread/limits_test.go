package remoteread

import (
	"errors"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestRepeatedTimestampLookupDownloadsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, 50)
		lookUp := func() int {
			if _, found, err := f.FindTimestamp(t.Context(), f.log, f.log.View.Pieces[0], 1, 0); err != nil || !found {
				t.Fatalf("got %t, %v", found, err)
			}
			return f.store.Stats().Requests[memstore.Open]
		}
		if first, second := lookUp(), lookUp(); second > first {
			t.Errorf("the second lookup has sent %d requests", second-first)
		}
	})
}

func TestIndexDownloadsAreLimited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const segments, perSegment = 50, 20
		f := newFixture(t, segments, perSegment)
		began := time.Now()
		for i := range kafka.Offset(segments) {
			if _, err := f.Read(f.log, Query{From: i*perSegment + 1, UpTo: f.log.End}); !errors.Is(err, ErrPending) {
				t.Fatal(err)
			}
		}
		f.loaders.Wait()
		if trips := int(time.Since(began) / latency); trips < segments/f.opts.Config().Readers {
			t.Errorf("%d indexes were downloaded in %d round trips", segments, trips)
		}
	})
}

func TestGreedyReaderLeavesRoomForOthers(t *testing.T) {
	for name, change := range map[string]func(*config.StoreSettings){
		"the cache": func(*config.StoreSettings) {},
		"the queue": func(s *config.StoreSettings) { s.Readers, s.MaxPendingReads = 2, 4 },
	} {
		bubble.Test(t, func(t *testing.T) {
			const segments, perSegment = 40, 10
			f := newFixture(t, segments, perSegment)
			change(f.opts.Config())
			greedy := *f.log
			greedy.Reader = "greedy"
			for i := range kafka.Offset(segments - 1) {
				_, err := f.Read(&greedy, Query{From: i * perSegment, UpTo: f.log.End})
				if !errors.Is(err, ErrPending) {
					t.Fatal(err)
				}
			}
			_, err := f.Read(f.log, Query{From: f.log.End - 1, UpTo: f.log.End})
			if wait, _ := errors.AsType[pending](err); wait.entry == nil {
				t.Errorf("%s has no room for the download of another reader: %v", name, err)
			}
		})
	}
}
