package peer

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

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// A supervisor may start a broker again before its port has refused anybody.
func TestBrokerThatIsBackAtOnceDoesNotWaitForItsSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, m := newLocal(t), &machine{accepts: make(chan net.Conn, 100)}
		unfenceBroker(t, l)
		w := NewWatcher(m.dial, func(context.Context, Process) { t.Error("nobody was refused") })
		defer w.Close()
		l.HungUp = w.HungUp
		w.Follow(map[Process]string{{1, imageOf(l).Broker(1).Epoch}: "one:9092"})
		register := func(who string, directory kafka.UUID, want error) {
			synctest.Wait()
			if _, err := l.RegisterOther(t.Context(), registration(directory)); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", who, err, want)
			}
		}
		register("a copy of a broker that lives", directory, kerr.DuplicateBrokerRegistration)
		_ = (<-m.accepts).Close()
		register("another node with its id", kafka.NewUUID(), kerr.DuplicateBrokerRegistration)
		register("its next process", directory, nil)
	})
}

func TestLostHeartbeatDoesNotCostTheSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const session = 9 * time.Second
		w := newWorld(t, Options{})
		var swallowed atomic.Bool
		w.serve("one", &server{handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			if !swallowed.Swap(true) {
				return nil
			}
			return req.ResponseKind()
		}})
		c := NewControllerChannel(ChannelOptions{
			NodeID: 9, Peers: w.client.o, SessionTimeout: session, Leader: func() (kafka.NodeID, kafka.LeaderEpoch) { return 1, 1 },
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
