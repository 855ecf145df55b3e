package channel

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// A process supervisor may restart a broker so quickly that the controller never sees its port refuse a connection. The
// restarted broker must be able to register without waiting for its old session to expire.
func TestQuicklyRestartedBrokerDoesNotWaitForOldSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, accepted := newLocal(t), make(chan net.Conn, 100)
		dial := func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			accepted <- server
			return client, nil
		}
		unfenceBroker(t, l)
		w := peer.NewWatcher(dial, func(context.Context, peer.Process) {
			t.Error("a listener was reported as down although no connection was refused")
		})
		defer w.Close()
		l.RecentlyDisconnected = w.RecentlyDisconnected
		w.SetProcesses(map[peer.Process]string{{Node: 1, BrokerEpoch: imageOf(l).Broker(1).Epoch}: "one:9092"})
		register := func(name string, directory kafka.UUID, want error) {
			synctest.Wait()
			if _, err := l.RegisterRemoteBroker(t.Context(), registration(directory)); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", name, err, want)
			}
		}
		register("duplicate of a live broker", directory, kerr.DuplicateBrokerRegistration)
		_ = (<-accepted).Close()
		register("another node with the same ID", kafka.NewUUID(), kerr.DuplicateBrokerRegistration)
		register("restarted broker", directory, nil)
	})
}

func TestLostHeartbeatIsRetriedWithinSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const session = 9 * time.Second
		w := newFixture(t)
		var dropped atomic.Bool
		w.serve("one", &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			if !dropped.Swap(true) {
				return nil
			}
			return req.ResponseKind()
		}})
		c := NewControllerChannel(ControllerOptions{
			NodeID:         9,
			Peers:          w.options,
			SessionTimeout: session,
			Leader:         func() (kafka.NodeID, kafka.LeaderEpoch) { return 1, 1 },
		})
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), session)
		defer cancel()
		for _, wantSuccess := range []bool{false, true} {
			if _, err := c.BrokerHeartbeat(ctx, kmsg.NewPtrBrokerHeartbeatRequest()); (err == nil) != wantSuccess {
				t.Errorf("want success=%v, got error %v", wantSuccess, err)
			}
		}
	})
}

// A remote broker abandons a request after half a session, but its handler on the controller keeps waiting.
func TestRetryTakesThePlaceOfAnAbandonedRequest(t *testing.T) {
	register := registration(kafka.NewUUID())
	register.BrokerID = 2
	for name, send := range map[string]func(context.Context, *Local) error{
		"registration": func(ctx context.Context, l *Local) error {
			_, err := l.RegisterRemoteBroker(ctx, register)
			return err
		},
		"heartbeat": func(ctx context.Context, l *Local) error {
			req := &kmsg.BrokerHeartbeatRequest{BrokerID: 1, BrokerEpoch: int64(imageOf(l).Broker(1).Epoch)}
			_, err := l.BrokerHeartbeat(ctx, req)
			return err
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			l := newLocal(t)
			var running sync.WaitGroup
			defer running.Wait()
			results := make([]error, 3)
			var lastTook time.Duration
			for i := range results {
				// Other operations arrive faster than the controller runs them.
				for range 50 {
					running.Go(func() { stall(t.Context(), l, 200*time.Millisecond) })
				}
				synctest.Wait()
				running.Go(func() {
					began := time.Now()
					results[i] = send(t.Context(), l)
					if i == len(results)-1 {
						lastTook = time.Since(began)
					}
				})
				time.Sleep(sessionTimeout / 2)
			}
			running.Wait()
			if slices.Index(results, nil) != len(results)-1 || lastTook > sessionTimeout/2 {
				t.Errorf("%s: got %v, the last after %v; want only the last to run, in time", name, results, lastTook)
			}
		})
	}
}
