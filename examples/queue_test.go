package examples

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/queue/worker"
	"moldau.dev/moldau/moldautest"
)

// The test runs in a testing/synctest bubble, so the jobs finish at exact times without taking real time.
func TestReleasedJobIsRedeliveredToNextMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("jobs", 1))
		// A new share group starts at the end of the topic, so produce the jobs after the first member has joined.
		time.AfterFunc(20*time.Second, func() { b.Produce("jobs", "1s", "soon", "15s") })
		for _, want := range []string{
			"1s, delivery 1: accept\nsoon, delivery 1: reject\n15s, delivery 1: release\n",
			"15s, delivery 2: accept\n",
		} {
			var out strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			err := worker.Run(ctx, &out, kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext))
			cancel()
			if err != nil || out.String() != want {
				t.Errorf("error: %v; got output\n%swant\n%s", err, &out, want)
			}
		}
	})
}
