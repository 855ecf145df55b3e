package broker

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
)

func TestOneAddressCannotKeepAllAddressTokenChecks(t *testing.T) {
	n, random := startNode(t), strings.Repeat("0", 32)
	dialing := make(chan struct{}, 2*idleRelays)
	// Broker 2 never responds. Broker 3 is unknown, so a request to it fails as soon as it has a slot.
	n.relays.options.Address = func(id kafka.NodeID) (string, bool) { return "silent:9092", id == 2 }
	n.relays.options.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		dialing <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithCancel(t.Context())
	var greedy sync.WaitGroup
	defer greedy.Wait()
	defer cancel()
	stopped := make(chan error, idleRelays)
	for range idleRelays {
		greedy.Go(func() {
			_, err := n.redeem(ctx, netip.MustParseAddr("10.0.0.1"), "for-2-"+random)
			stopped <- err
		})
		<-dialing
	}
	_, err := n.redeem(ctx, netip.MustParseAddr("10.0.0.2"), "for-3-"+random)
	if !errors.Is(err, peer.ErrNotDelivered) {
		t.Errorf("the check of another address: %v", err)
	}
	if err := <-stopped; !errors.As(err, new(*fair.Error)) {
		t.Errorf("no check of the greedy address was revoked: %v", err)
	}
}
