package memstore_test

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/objstoretest"
)

func TestFailuresBeforeAndAfterStoring(t *testing.T) {
	s := memstore.New()
	for fault, key := range map[memstore.Fault]string{memstore.FailBefore: "before", memstore.FailAfter: "after"} {
		client := s.NewClient()
		client.SetFaults(memstore.Faults{Inject: memstore.Always(fault)})
		if err := client.Create(t.Context(), key, strings.NewReader("x"), 1); !errors.Is(err, memstore.ErrInjected) {
			t.Errorf("%s: Create = %v", key, err)
		}
	}
	if err := s.Create(t.Context(), "after", strings.NewReader("y"), 1); !errors.Is(err, fs.ErrExist) {
		t.Errorf("Create = %v", err)
	}
	stats := s.Stats()
	if !slices.Equal(s.Keys(), []string{"after"}) || stats.DuplicateCreates != 1 ||
		stats.Requests[memstore.Create] != 3 {
		t.Errorf("the store has %v, with %+v", s.Keys(), stats)
	}
}

func TestLatencyBandwidthAndLateListing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, start := memstore.New(), time.Now()
		s.SetFaults(memstore.Faults{Latency: time.Second, BytesPerSecond: 100, ListDelay: time.Minute})
		objstoretest.Create(t, s, "key", make([]byte, 200))
		objstoretest.WantContent(t, s, "key", make([]byte, 200))
		if elapsed := time.Since(start); elapsed != 6*time.Second {
			t.Errorf("an upload and a download took %v", elapsed)
		}
		early := objstoretest.Keys(t, s, "")
		time.Sleep(time.Minute)
		if late := objstoretest.Keys(t, s, ""); len(early) != 0 || len(late) != 1 {
			t.Errorf("listed %v and then %v", early, late)
		}
	})
}

func TestDamageAndBrokenRead(t *testing.T) {
	s := memstore.New()
	s.Put("key", []byte{0, 0, 0, 0})
	s.Damage("key", 1)
	s.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.BreakRead)})
	data, err := objstore.ReadAll(t.Context(), s, "key", 4)
	if !slices.Equal(data, []byte{0, 0xff}) || !errors.Is(err, memstore.ErrInjected) {
		t.Errorf("read %v, %v", data, err)
	}
}

func TestHookCanCancelBeforeOrAfterTheEffect(t *testing.T) {
	for at, wantStored := range map[memstore.Phase]bool{memstore.Before: false, memstore.After: true} {
		s := memstore.New()
		ctx, cancel := context.WithCancel(t.Context())
		s.SetHook(func(_ context.Context, _ memstore.Op, phase memstore.Phase) {
			if phase == at {
				cancel()
			}
		})
		err := s.Replace(ctx, "key", nil)
		if _, stored := s.Get("key"); stored != wantStored || ctx.Err() == nil {
			t.Errorf("phase %d: stored = %v, %v", at, stored, err)
		}
		cancel()
	}
}
