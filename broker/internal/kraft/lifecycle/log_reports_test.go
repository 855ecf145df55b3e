package lifecycle

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/internal/base/bubble"
)

// heartbeatCounter accepts every heartbeat.
type heartbeatCounter struct {
	channel.Controller
	heartbeats int
}

func (c *heartbeatCounter) BrokerHeartbeat(
	context.Context, *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	c.heartbeats++
	return kmsg.NewPtrBrokerHeartbeatResponse(), nil
}

func TestNewLogReportsWaitInProportionToTheirNumber(t *testing.T) {
	for reports, want := range map[int]int{1: 100, 1000: 5} {
		bubble.Test(t, func(t *testing.T) {
			controller := &heartbeatCounter{}
			l := New(options(&node{Loader: loader.New(), controller: controller}))
			l.SetLogReporter(func() []logreport.Report { return make([]logreport.Report, reports) })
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
