package main

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/moldautest"
)

// In a bubble of testing/synctest the jobs take no time, and yet each ends at its second.
func TestAnotherMemberFinishesWhatOneHasBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("jobs", 1))
		// A new group begins at the end: the jobs come when its first member is there.
		time.AfterFunc(20*time.Second, func() { b.Produce("jobs", "1s", "soon", "15s") })
		for _, want := range []string{
			"1s, delivery 1: accept\nsoon, delivery 1: reject\n15s, delivery 1: release\n",
			"15s, delivery 2: accept\n",
		} {
			var out strings.Builder
			shift, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			err := run(shift, &out, kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext))
			if cancel(); err != nil || out.String() != want {
				t.Errorf("error: %v; it says\n%swant\n%s", err, &out, want)
			}
		}
	})
}
