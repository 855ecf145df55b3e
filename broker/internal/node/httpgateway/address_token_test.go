package httpgateway

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestOneClientIPCannotMonopolizeTokenVerification(t *testing.T) {
	random := strings.Repeat("0", 32)
	dialing := make(chan struct{}, 2*maxTokenChecks)
	// Simulate two brokers that cannot verify a token. Connecting to broker 2 hangs. Broker 3 has no address, so a
	// request to it fails immediately. It can be delayed only by the limit on concurrent token verifications.
	var brokers peer.Options
	brokers.Address = func(id kafka.NodeID) (string, bool) { return "silent:9092", id == 2 }
	brokers.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		dialing <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	g := newGateway(t, brokers)
	ctx, cancel := context.WithCancel(t.Context())
	var greedy sync.WaitGroup
	defer greedy.Wait()
	defer cancel()
	stopped := make(chan error, maxTokenChecks)
	for range maxTokenChecks {
		greedy.Go(func() {
			_, err := g.verifyToken(ctx, netip.MustParseAddr("10.0.0.1"), "for-2-"+random)
			stopped <- err
		})
		<-dialing
	}
	_, err := g.verifyToken(ctx, netip.MustParseAddr("10.0.0.2"), "for-3-"+random)
	if !errors.Is(err, peer.ErrNotDelivered) {
		t.Errorf("the check of another address: %v", err)
	}
	if err := <-stopped; !errors.As(err, new(*fair.Error)) {
		t.Errorf("no check of the greedy address was revoked: %v", err)
	}
}

// newGateway returns the gateway of broker 1, which has no ports and reaches other brokers with the given options.
func newGateway(t *testing.T, brokers peer.Options) *Gateway {
	g := New(Options{Static: &config.Static{Broker: &config.Broker{NodeID: 1, IsBroker: true}}})
	g.OpenRelay(brokers)
	t.Cleanup(g.CloseRelay)
	return g
}

// A broker must reject a malformed token itself instead of forwarding it to the issuing broker for verification.
// Otherwise an unauthenticated client could send arbitrary text to another broker with this broker's permissions.
func TestMalformedTokenIsNotForwardedToOtherBrokers(t *testing.T) {
	g := newGateway(t, peer.Options{})
	mac := strings.Repeat("0", 32)
	for _, text := range []string{"for-02-" + mac, "for-2-" + mac + " {}", "for-2-" + mac + mac} {
		if _, err := g.verifyToken(t.Context(), netip.Addr{}, text); !errors.Is(err, kerr.InvalidRequest) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
