package lifecycle

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/internal/base/bubble"
)

// heartbeatCounter counts heartbeats, and accepts them unless respond is set.
type heartbeatCounter struct {
	channel.Controller
	heartbeats int
	respond    func(logreport.Batch, *kmsg.BrokerHeartbeatResponse) error
}

func (c *heartbeatCounter) BrokerHeartbeat(
	_ context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	c.heartbeats++
	resp := kmsg.NewPtrBrokerHeartbeatResponse()
	batch, _, err := logreport.Extract(req)
	if err == nil && c.respond != nil {
		err = c.respond(batch, resp)
	}
	return resp, err
}

// withReports returns a Lifecycle whose broker has n log reports that never change.
func withReports(c channel.Controller, n int) *Lifecycle {
	l := New(options(&node{Loader: loader.New(), controller: c}))
	l.SetLogReporter(func(after int64) (logreport.Batch, int) {
		return logreport.Batch{Reports: make([]logreport.Report, int64(n)-after), After: after, Last: int64(n)}, n
	})
	return l
}

func TestLogReportsAreRepeatedOnlyUntilTheyAreAcknowledged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var sent []int
		c := &heartbeatCounter{}
		c.respond = func(batch logreport.Batch, resp *kmsg.BrokerHeartbeatResponse) error {
			sent = append(sent, len(batch.Reports))
			switch c.heartbeats {
			case 1:
				return kerr.RequestTimedOut
			case 4: // Another controller has become active.
			default:
				logreport.Acknowledge(resp)
			}
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		_ = withReports(c, 7).Run(ctx)
		if want := []int{7, 7, 0, 0, 7, 0}; !slices.Equal(sent, want) {
			t.Errorf("the heartbeats carried %v reports, want %v", sent, want)
		}
	})
}

func TestNewLogReportsDoNotMoveTheRetryOfAHeartbeat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &heartbeatCounter{}
		l := withReports(c, 10_000)
		c.respond = func(logreport.Batch, *kmsg.BrokerHeartbeatResponse) error {
			if c.heartbeats > 3 {
				return nil
			}
			l.NotifyLogReport()
			return kerr.RequestTimedOut
		}
		ctx, cancel := context.WithTimeout(t.Context(), l.o.HeartbeatInterval+retryBackoff.Max)
		defer cancel()
		_ = l.Run(ctx)
		if c.heartbeats != 4 {
			t.Errorf("got %d heartbeats, want 3 failures and a success", c.heartbeats)
		}
	})
}

func TestNewLogReportsWaitInProportionToTheirNumber(t *testing.T) {
	for reports, want := range map[int]int{1: 100, 1000: 5} {
		bubble.Test(t, func(t *testing.T) {
			controller := &heartbeatCounter{}
			l := withReports(controller, reports)
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { _ = l.Run(ctx) })
			for range 100 {
				l.NotifyLogReport()
				time.Sleep(9 * time.Millisecond)
			}
			cancel()
			running.Wait()
			if controller.heartbeats != want {
				t.Errorf("%d reports were sent in %d heartbeats, want %d", reports, controller.heartbeats, want)
			}
		})
	}
}
