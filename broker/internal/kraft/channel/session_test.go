package channel

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// A supervisor may start a broker again before its port has refused anybody.
func TestBrokerThatIsBackAtOnceDoesNotWaitForItsSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, accepted := newLocal(t), make(chan net.Conn, 100)
		dial := func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			accepted <- server
			return client, nil
		}
		unfenceBroker(t, l)
		w := peer.NewWatcher(dial, func(context.Context, peer.Process) { t.Error("nobody was refused") })
		defer w.Close()
		l.HungUp = w.HungUp
		w.Follow(map[peer.Process]string{{Node: 1, BrokerEpoch: imageOf(l).Broker(1).Epoch}: "one:9092"})
		register := func(who string, directory kafka.UUID, want error) {
			synctest.Wait()
			if _, err := l.RegisterOther(t.Context(), registration(directory)); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", who, err, want)
			}
		}
		register("a copy of a broker that lives", directory, kerr.DuplicateBrokerRegistration)
		_ = (<-accepted).Close()
		register("another node with its id", kafka.NewUUID(), kerr.DuplicateBrokerRegistration)
		register("its next process", directory, nil)
	})
}

func TestLostHeartbeatDoesNotCostTheSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const session = 9 * time.Second
		w := newFixture(t)
		var swallowed atomic.Bool
		w.serve("one", &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			if !swallowed.Swap(true) {
				return nil
			}
			return req.ResponseKind()
		}})
		c := NewControllerChannel(ControllerOptions{
			NodeID: 9, Peers: w.options, SessionTimeout: session, Leader: func() (kafka.NodeID, kafka.LeaderEpoch) { return 1, 1 },
		})
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), session)
		defer cancel()
		for _, answered := range []bool{false, true} {
			if _, err := c.BrokerHeartbeat(ctx, kmsg.NewPtrBrokerHeartbeatRequest()); (err == nil) != answered {
				t.Errorf("answered=%v: %v", answered, err)
			}
		}
	})
}
