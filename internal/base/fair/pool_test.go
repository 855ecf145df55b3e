package fair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

// testClient acquires single units from a pool and tracks which of them it still holds.
type testClient struct {
	client Client
	leases []*Lease
}

func newTestClient(principal, addr string) *testClient {
	return &testClient{client: Client{Principal: principal, Addr: netip.MustParseAddr(addr)}}
}

func (h *testClient) tryAcquire(p *Pool) bool {
	var l *Lease
	c := h.client
	c.Revoke = func(error) { h.leases = slices.DeleteFunc(h.leases, func(other *Lease) bool { return other == l }) }
	l, err := p.TryAcquire(c, 1)
	if err == nil {
		h.leases = append(h.leases, l)
	}
	return err == nil
}

func TestCompetingClientsConvergeToFairShares(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		want := map[*testClient]int{
			newTestClient("alice", "10.0.0.1"):    8,
			newTestClient("bob", "10.0.0.1"):      8, // bob is behind the same proxy as alice.
			newTestClient("eve", "10.0.0.2"):      4,
			newTestClient("eve", "2001:db8::1"):   2,
			newTestClient("eve", "2001:db8::2"):   2,
			newTestClient("", "2001:db8:1::1"):    4,
			newTestClient("", "2001:db8:2::1234"): 4,
		}
		holders := slices.Collect(maps.Keys(want))
		slices.SortFunc(holders, func(a, b *testClient) int { return a.client.Addr.Compare(b.client.Addr) })
		p := NewPool(Limit{Size: 32, Revocable: true})
		for holders[rng.IntN(len(holders))].tryAcquire(p) && rng.IntN(8) > 0 {
		}
		for first := holders[rng.IntN(len(holders))]; first.tryAcquire(p); {
		}
		for range 1000 {
			holders[rng.IntN(len(holders))].tryAcquire(p)
		}
		for h, share := range want {
			if len(h.leases) != share {
				t.Errorf("seed %d: %s at %v holds %d, want %d",
					seed, h.client.Principal, h.client.Addr, len(h.leases), share)
			}
			for _, l := range h.leases {
				l.Release()
			}
		}
		if p.used != 0 || len(p.accounts) != 0 || p.revocable.Len() != 0 {
			t.Fatalf("seed %d: the empty pool has %d units and %d accounts", seed, p.used, len(p.accounts))
		}
	}
}

func TestSingleClientCanUseWholePoolCapacity(t *testing.T) {
	p := NewPool(Limit{Name: "things", Size: 10, Revocable: true})
	h := newTestClient("User:ANONYMOUS", "10.0.0.1")
	h.client.Stats = new(Stats)
	for h.tryAcquire(p) {
	}
	counts := h.client.Stats.Counts()
	if len(h.leases) != 10 || !maps.Equal(counts, map[Error]int64{{"things", false}: 1}) {
		t.Errorf("%d leases, counts %v", len(h.leases), counts)
	}
}

func TestWaitersAreServedRoundRobin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(Limit{Size: 1})
		first, _ := p.TryAcquire(Client{Principal: "a"}, 1)
		var order string
		for _, name := range []string{"a", "a", "a", "b", "b", "c"} {
			go func() {
				l, _ := p.Acquire(NewContext(t.Context(), Client{Principal: name}), 1)
				order += name
				l.Release()
			}()
			synctest.Wait()
		}
		first.Release()
		synctest.Wait()
		if order != "bcabaa" {
			t.Errorf("order %s", order)
		}
	})
}

func TestAcquireRevokesOnlyOtherClientsLeasesInRevocablePool(t *testing.T) {
	for _, test := range []struct {
		principal          string
		revocable, granted bool
	}{{"other", true, true}, {"other", false, false}, {"greedy", true, false}} {
		bubble.Test(t, func(t *testing.T) {
			p := NewPool(Limit{Size: 4, Revocable: test.revocable})
			greedy := newTestClient("greedy", "10.0.0.1")
			for greedy.tryAcquire(p) {
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			_, err := p.Acquire(NewContext(ctx, newTestClient(test.principal, "10.0.0.1").client), 2)
			if test.granted && (err != nil || time.Since(began) != revocationDelay || len(greedy.leases) != 2) ||
				!test.granted && (!errors.As(err, new(*Error)) || len(greedy.leases) != 4) || len(p.waiting) != 0 {
				t.Errorf("%+v: %v after %v, and %d leases remain", test, err, time.Since(began), len(greedy.leases))
			}
		})
	}
}

func TestFullPoolRevokesOldestUnpinnedLeaseOfLargestClient(t *testing.T) {
	p := NewPool(Limit{Size: 5, Revocable: true})
	var revoked []string
	seize := func(principal string, n int) *Lease {
		revoke := func(error) { revoked = append(revoked, fmt.Sprint(principal, n)) }
		return p.Seize(Client{Principal: principal, Revoke: revoke}, 1)
	}
	seize("b", 1)
	seize("a", 1).Pin()
	renewed := seize("a", 2)
	seize("a", 3)
	seize("a", 4)
	renewed.Renew()
	seize("a", 5)
	seize("c", 1)
	if want := []string{"a3", "a4"}; !slices.Equal(revoked, want) {
		t.Errorf("revoked %v, want %v", revoked, want)
	}
}

func TestLeaseGoesToFirstWaiterAfterTimeSlice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(Limit{Size: 1, Revocable: true, TimeSlice: 10 * revocationDelay})
		newTestClient("slow", "10.0.0.1").tryAcquire(p)
		granted := make(chan string)
		// Start two waiting clients at different times. The second client then retries first after the current lease's
		// time slice expires. The lease must still go to the client that has waited longest.
		for _, name := range []string{"first", "second"} {
			time.Sleep(revocationDelay * 2 / 3)
			go func() {
				l, _ := p.Acquire(NewContext(t.Context(), Client{Principal: name}), 1)
				granted <- name
				l.Release()
			}()
		}
		if order := <-granted + " " + <-granted; order != "first second" {
			t.Errorf("order: %s", order)
		}
	})
}
