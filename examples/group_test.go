package examples

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/group/billing"
	"moldau.dev/moldau/moldautest"
)

// output collects the output of a member. It is safe for concurrent use.
type output struct {
	mu   sync.Mutex // mu guards text.
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// waitFor waits up to one hour of virtual time until the output contains the text.
func waitFor(t *testing.T, o *output, text string) {
	t.Helper()
	for deadline := time.Now().Add(time.Hour); !strings.Contains(o.String(), text); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %q in the output %q", text, o)
		}
	}
}

// TestMembersShareAndTakeOverPartitions starts two members in turn and then stops the first. It runs in a
// testing/synctest bubble, so waiting for heartbeats takes no real time.
func TestMembersShareAndTakeOverPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("orders", 2))
		cl := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		produce := func(order string) {
			for p := range int32(2) {
				record := &kgo.Record{Topic: "orders", Partition: p, Value: fmt.Appendf(nil, "%s %d", order, p)}
				if err := cl.ProduceSync(t.Context(), record).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
		}
		start := func(o *output) (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() {
				defer close(done)
				if err := billing.Run(ctx, o, kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext)); err != nil {
					t.Error(err)
				}
			}()
			return func() {
				cancel()
				<-done
			}
		}
		var first, second output
		stopFirst := start(&first)
		waitFor(t, &first, "gained orders-0 orders-1")
		produce("beer")
		waitFor(t, &first, "offset 0: beer 0")
		waitFor(t, &first, "offset 0: beer 1")
		stopSecond := start(&second)
		waitFor(t, &first, "gave up orders-") // The cooperative rebalance moves one of the two partitions.
		waitFor(t, &second, "gained orders-")
		stopFirst()
		produce("bill")
		waitFor(t, &second, "offset 1: bill 0")
		waitFor(t, &second, "offset 1: bill 1")
		if strings.Contains(second.String(), "beer") {
			t.Errorf("the second member consumed records that the first had committed: %s", &second)
		}
		stopSecond()
	})
}
