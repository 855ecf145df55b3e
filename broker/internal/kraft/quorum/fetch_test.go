package quorum

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestFetchValidatesEpochAndDetectsDivergence(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q := start(t, testOptions(t, newFormattedFS(t)))
		mustDo(t, q, setConfig("a", "1"))
		end := q.HighWatermark()
		for name, test := range map[string]struct {
			o         FetchOptions
			err       error
			records   bool
			diverging *snapshot.ID
		}{
			"stale epoch":     {o: FetchOptions{}, err: kerr.FencedLeaderEpoch},
			"future epoch":    {o: FetchOptions{Epoch: 2}, err: kerr.UnknownLeaderEpoch},
			"from the start":  {o: FetchOptions{Epoch: 1}, records: true},
			"from the middle": {o: FetchOptions{Epoch: 1, Offset: 3, LastFetchedEpoch: 1}, records: true},
			"up to date": {
				o: FetchOptions{Epoch: 1, Offset: end, LastFetchedEpoch: 1, HighWatermark: end},
			},
			"beyond the end": {
				o:         FetchOptions{Epoch: 1, Offset: end + 5, LastFetchedEpoch: 1},
				diverging: &snapshot.ID{Offset: end, Epoch: 1},
			},
			"older last fetched epoch": {o: FetchOptions{Epoch: 1, Offset: 5}, diverging: &snapshot.ID{}},
		} {
			test.o.MaxBytes, test.o.MaxWait = 1<<20, 500*time.Millisecond
			began := time.Now()
			f := q.Fetch(t.Context(), test.o)
			if f.Leader != 1 || f.Epoch != 1 || !errors.Is(f.Err, test.err) || (f.Err == nil) != (test.err == nil) ||
				len(f.Records) > 0 != test.records || f.Snapshot != nil {
				t.Errorf("%s: %+v", name, f)
			}
			if (f.Diverging == nil) != (test.diverging == nil) ||
				f.Diverging != nil && *f.Diverging != *test.diverging {
				t.Errorf("%s: diverging at %v, want %v", name, f.Diverging, test.diverging)
			}
			if want := end; f.Err == nil && f.HighWatermark != want {
				t.Errorf("%s: high watermark %d, want %d", name, f.HighWatermark, want)
			}
			if waited := time.Since(began); (waited == 0) == (name == "up to date") {
				t.Errorf("%s: responded after %v", name, waited)
			}
		}
		q.stop(t)
	})
}

// A waiting fetch returns as soon as a record is committed.
func TestFetchWaitsForCommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q := start(t, testOptions(t, newFormattedFS(t)))
		mustDo(t, q, setConfig("a", "1"))
		o := FetchOptions{
			Epoch:            1,
			Offset:           q.HighWatermark(),
			LastFetchedEpoch: 1,
			HighWatermark:    q.HighWatermark(),
			MaxBytes:         1 << 20,
			MaxWait:          time.Minute,
		}
		results := make(chan FetchResult, 1)
		go func() { results <- q.Fetch(t.Context(), o) }()
		synctest.Wait()
		began := time.Now()
		mustDo(t, q, setConfig("b", "2"))
		f := <-results
		b, _, err := record.Read(f.Records)
		if err != nil || b.BaseOffset() != o.Offset || f.HighWatermark != o.Offset+1 ||
			time.Since(began) > time.Second {
			t.Errorf("%+v after %v: %v", f, time.Since(began), err)
		}
		q.stop(t)
	})
}

// A node that is new, or whose offset is before the start of the log, is directed to a snapshot.
func TestFetchRedirectsToSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := testOptions(t, newFormattedFS(t))
		o.SegmentBytes = 2_000
		o.SnapshotBytes = 3_000
		o.RetentionBytes = 4_000
		q := start(t, o)
		fillLog(t, q, 200)
		newest := q.Snapshots.Newest().ID
		if q.log.records.LogStartOffset() == 0 || newest.Offset == 0 {
			t.Fatal("the start of the log was not deleted")
		}
		for _, offset := range []kafka.Offset{0, 1} {
			f := q.Fetch(t.Context(), FetchOptions{
				Epoch:            1,
				Offset:           offset,
				LastFetchedEpoch: min(kafka.LeaderEpoch(offset), 1),
				MaxBytes:         1 << 20,
			})
			if f.Snapshot == nil || *f.Snapshot != newest || len(f.Records) > 0 || f.Err != nil {
				t.Errorf("offset %d: %+v, want snapshot %v", offset, f, newest)
			}
		}
		behind := q.Fetch(t.Context(),
			FetchOptions{Epoch: 1, Offset: newest.Offset - 1, LastFetchedEpoch: newest.Epoch, MaxBytes: 1 << 20})
		if len(behind.Records) == 0 {
			t.Errorf("one record before the newest snapshot: %+v, want records", behind)
		}
		f := q.Fetch(t.Context(), FetchOptions{
			Epoch:            1,
			Offset:           newest.Offset,
			LastFetchedEpoch: newest.Epoch,
			MaxBytes:         1 << 20,
		})
		if f.Snapshot != nil || f.Diverging != nil || f.Err != nil {
			t.Errorf("at the end of the snapshot: %+v", f)
		}
		q.stop(t)
	})
}
