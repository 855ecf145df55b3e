package browse

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/admission/admissiontest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/pause"
)

// requestContext returns a context that identifies a request as coming from principal. A fair.Pool cancels the context
// when it preempts the request in favor of another client.
func requestContext(t *testing.T, principal string) context.Context {
	ctx, revoke := context.WithCancelCause(t.Context())
	return fair.NewContext(ctx, fair.Client{Principal: principal, Revoke: revoke})
}

func TestLargeBatchLeaseCannotBeRevokedBySameClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, slow := New(0), requestContext(t, "eve")
		_, _ = acquireLease(slow, b.largeBatches)
		if _, err := acquireLease(requestContext(t, "eve"), b.largeBatches); err == nil || slow.Err() != nil {
			t.Fatal("a client revoked its own read")
		}
		next := requestContext(t, "alice")
		if _, err := acquireLease(next, b.largeBatches); err != nil || slow.Err() == nil {
			t.Fatalf("the slow reader kept its lease: %v", err)
		}
		began := time.Now()
		_, err := acquireLease(requestContext(t, "eve"), b.largeBatches)
		if err != nil || time.Since(began) != largeLeaseTime {
			t.Errorf("acquiring the next lease took %v: %v", time.Since(began), err)
		}
	})
}

func TestTopicComparisonSlotsAreSharedFairlyBetweenClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, honest := New(0), requestContext(t, "alice")
		fill := func() {
			for range maxComparisons + 1 {
				_, _ = acquireLease(requestContext(t, "eve"), b.comparisons)
			}
		}
		fill()
		if _, err := acquireLease(honest, b.comparisons); err != nil {
			t.Fatal(err)
		}
		fill()
		if honest.Err() != nil {
			t.Error(context.Cause(honest))
		}
	})
}

func TestTwoClientsCannotKeepAllComparisonSlots(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(0)
		for _, name := range []string{"eve", "mallory"} {
			_, _ = acquireLease(requestContext(t, name), b.comparisons)
		}
		if _, err := acquireLease(requestContext(t, "alice"), b.comparisons); err == nil {
			t.Error("a comparison was canceled soon after its start")
		}
		time.Sleep(comparisonLeaseTime)
		if _, err := acquireLease(requestContext(t, "alice"), b.comparisons); err != nil {
			t.Error(err)
		}
	})
}

func TestOneClientCannotExhaustSharedByteQuota(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(fetchSize) // Set the bytes-per-second quota so that it allows one fetch per second.
		b.cpus = fair.NewPool(fair.Limit{Size: 1})
		// fetch simulates one fetch by a Reader. It waits until the byte-rate quota allows the fetch, and then deducts
		// the fetched bytes from the quota.
		fetch := func(ctx context.Context) error {
			if err := pause.For(ctx, time.Until(b.charge(0))); err != nil {
				return err
			}
			time.Sleep(time.Millisecond) // Simulate the round trip to the broker.
			return b.compute(ctx, nil, func(func()) error {
				b.charge(fetchSize)
				return nil
			})
		}
		greedy, cancel := context.WithCancel(requestContext(t, "eve"))
		for range MaxReaders - 1 {
			go func() {
				for fetch(greedy) == nil {
				}
			}()
		}
		time.Sleep(time.Second)
		began := time.Now()
		if err := fetch(requestContext(t, "alice")); err != nil || time.Since(began) > 4*time.Second {
			t.Errorf("the fetch of another client took %v: %v", time.Since(began), err)
		}
		cancel()
		time.Sleep(time.Second) // Wait for the canceled reader goroutines to exit.
	})
}

func TestPausedScanDoesNotDelayOtherReaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, background := New(0), admissiontest.NewBusy(0.001)
		began := time.Now()
		var scans sync.WaitGroup
		for range runtime.GOMAXPROCS(0) {
			scans.Go(func() {
				_ = b.compute(t.Context(), background, func(yield func()) error {
					for cpu := admission.ProcessCPUTime(); admission.ProcessCPUTime()-cpu < time.Millisecond; {
						yield()
					}
					return nil
				})
			})
		}
		synctest.Wait()
		if err := b.compute(t.Context(), nil, func(func()) error { return nil }); err != nil || time.Since(began) > 0 {
			t.Errorf("another reader has waited for %v: %v", time.Since(began), err)
		}
		scans.Wait()
		if time.Since(began) == 0 {
			t.Error("the scans have not paused")
		}
	})
}
