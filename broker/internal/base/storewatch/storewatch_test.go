package storewatch

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/objstore"
)

// flakyStore is an empty store that rejects all objects but the probe's. Its reads can hang, and its writes can fail.
type flakyStore struct {
	objstore.Store
	isDown, isReadOnly atomic.Bool
	reads              atomic.Int32
}

func (f *flakyStore) Replace(_ context.Context, key string, _ []byte) error {
	if key != probeKey || f.isDown.Load() || f.isReadOnly.Load() {
		return errors.New("rejected")
	}
	return nil
}

func (f *flakyStore) Delete(context.Context, string) error { return nil }

func (f *flakyStore) Open(ctx context.Context, _ string, _, _ int64) (io.ReadCloser, error) {
	f.reads.Add(1)
	if f.isDown.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, fs.ErrNotExist
}

// sampler takes samples for a duration, and returns the last one.
type sampler func(time.Duration) time.Duration

// watchTest runs a test in virtual time.
func watchTest(t *testing.T, test func(t *testing.T, f *flakyStore, s *Store, sample sampler)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		f := new(flakyStore)
		s := New(f)
		t.Cleanup(s.Wait)
		test(t, f, s, func(d time.Duration) (last time.Duration) {
			for began := time.Now(); time.Since(began) < d; synctest.Wait() {
				time.Sleep(500 * time.Millisecond)
				last, _ = s.Sample(t.Context())
			}
			return last
		})
	})
}

func TestFailedRequestCausesOneProbe(t *testing.T) {
	watchTest(t, func(t *testing.T, f *flakyStore, s *Store, sample sampler) {
		if got := sample(time.Minute); got != 0 || f.reads.Load() != 0 {
			t.Errorf("an idle store is unreachable for %v after %d probes", got, f.reads.Load())
		}
		_ = s.Replace(t.Context(), "key", nil)
		if got := sample(time.Minute); got != 0 || f.reads.Load() != 1 {
			t.Errorf("the store is unreachable for %v after %d probes", got, f.reads.Load())
		}
	})
}

func TestLostStoreIsProbedUntilItResponds(t *testing.T) {
	watchTest(t, func(t *testing.T, f *flakyStore, s *Store, sample sampler) {
		f.isDown.Store(true)
		_ = s.Replace(t.Context(), "key", nil)
		if got, want := sample(time.Minute), time.Minute-suspicionTime; got != want {
			t.Errorf("the store is unreachable for %v, want %v", got, want)
		}
		f.isDown.Store(false)
		if got := sample(probeTimeout + time.Second); got != 0 {
			t.Errorf("the store is still unreachable for %v", got)
		}
		if s.Reachable() {
			t.Error("the store counts as reachable just after an outage")
		}
		sample(settleTime)
		s.Reachable()
		sample(time.Second)
		if !s.Reachable() {
			t.Error("the store does not count as reachable after a request for a probe")
		}
	})
}

func TestStoreThatServesOnlyReadsIsUnwritable(t *testing.T) {
	watchTest(t, func(t *testing.T, f *flakyStore, s *Store, sample sampler) {
		f.isReadOnly.Store(true)
		_ = s.Replace(t.Context(), "key", nil)
		sample(time.Minute)
		if all, writes := s.Sample(t.Context()); all > 0 || writes != time.Minute-suspicionTime || s.Writable() {
			t.Errorf("the store is unreachable for %v, and unwritable for %v", all, writes)
		}
		f.isReadOnly.Store(false)
		sample(time.Second)
		if _, writes := s.Sample(t.Context()); writes > 0 {
			t.Errorf("the store is still unwritable for %v", writes)
		}
	})
}
