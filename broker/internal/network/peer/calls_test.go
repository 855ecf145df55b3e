package peer

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestCallEachTellsARefusalFromAMissingResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const refusing, silent, self = 1, 2, 3
		fx := newFixture(t, Options{})
		fx.serve("one", &peertest.Server{Handle: func(h protocol.Header, _ kmsg.Request) kmsg.Response {
			return &kmsg.DescribeClusterResponse{Version: h.Version, ErrorCode: kerr.ClusterAuthorizationFailed.Code}
		}})
		server := fx.serve("two", &peertest.Server{
			Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil },
		})
		pool := NewPool(self, fx.client.o)
		defer pool.Close()
		double := func(_ context.Context, n int) (int, error) { return 2 * n, nil }
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got := CallEach(ctx, pool, []kafka.NodeID{silent, self, refusing}, rpc.Method[int, int]{Name: "status"}, 21,
				double)
			cancel()
			for i, want := range []Reply[int]{
				{Broker: silent, Err: kerr.RequestTimedOut, NoResponse: context.DeadlineExceeded},
				{Broker: self, IsLocal: true, Result: 42},
				{Broker: refusing, Err: kerr.ClusterAuthorizationFailed},
			} {
				r := got[i]
				hasErrors := errors.Is(r.Err, want.Err) && errors.Is(r.NoResponse, want.NoResponse)
				if !hasErrors || r.Broker != want.Broker || r.IsLocal != want.IsLocal || r.Result != want.Result {
					t.Errorf("reply %d is %+v, want %+v", i, r, want)
				}
			}
		}
		if n := server.Accepted.Load(); n != 2 {
			t.Errorf("the silent broker has accepted %d connections, want a new one for each call", n)
		}
	})
}
