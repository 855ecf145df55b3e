package registry

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPrincipalsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, order := newFairTurn(1), make(chan string, 100)
		request := func(principal string, steps int) {
			ticket := f.ticket(principal)
			defer ticket.leave()
			for range steps {
				if ticket.take(t.Context()) == nil {
					order <- principal
					time.Sleep(time.Second)
				}
			}
		}
		for range 3 {
			go request("a", 2)
			synctest.Wait()
		}
		go request("b", 2)
		time.Sleep(time.Minute)
		var got strings.Builder
		for len(order) > 0 {
			got.WriteString(<-order)
		}
		if got.String() != "ababaaaa" || len(f.principals) > 0 {
			t.Errorf("the order is %s, and %d principals are left", &got, len(f.principals))
		}
	})
}

func TestARequestThatEndsLeavesTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFairTurn(1)
		holder := f.ticket("a")
		holder.take(t.Context())
		for _, principal := range []string{"a", "b"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			waiter := f.ticket(principal)
			if waiter.take(ctx) == nil {
				t.Error(principal, "has a turn that is taken")
			}
			waiter.leave()
			cancel()
		}
		if holder.leave(); len(f.principals)+len(f.shared) > 0 {
			t.Error("a turn is still held")
		}
	})
}
