package peer

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func request(epoch int64) *kmsg.AllocateProducerIDsRequest {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerEpoch = epoch
	return req
}

// fixture is a simulated network with a Client on the host "client". By default, node 1 is at "one:9092" and node 2 at
// "two:9092".
type fixture struct {
	t       *testing.T
	net     *simnet.Network
	client  *Client
	mu      sync.Mutex // Guards address.
	address map[kafka.NodeID]string
}

func newFixture(t *testing.T, o Options) *fixture {
	fx := &fixture{t: t, net: simnet.New(), address: map[kafka.NodeID]string{1: "one:9092", 2: "two:9092"}}
	o.Address = func(node kafka.NodeID) (string, bool) {
		fx.mu.Lock()
		defer fx.mu.Unlock()
		address, ok := fx.address[node]
		return address, ok
	}
	if o.Dial == nil {
		o.Dial = fx.net.Host("client").DialContext
	}
	fx.client = New(o)
	t.Cleanup(fx.client.Close)
	return fx
}

func (fx *fixture) move(node kafka.NodeID, address string) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	if address == "" {
		delete(fx.address, node)
		return
	}
	fx.address[node] = address
}

func (fx *fixture) disconnect(from kafka.NodeID) {
	fx.client.Disconnect(func(node kafka.NodeID) bool { return node == from })
}

func (fx *fixture) serve(host string, s *peertest.Server) *peertest.Server {
	fx.t.Helper()
	l, err := fx.net.Host(host).Listen(context.Background(), "tcp", ":9092")
	if err != nil {
		fx.t.Fatal(err)
	}
	return s.Serve(fx.t, l)
}

// do sends an AllocateProducerIds request with the given broker epoch to node 1. It returns the epoch that the fake
// server echoes back, and the elapsed time.
func (fx *fixture) do(epoch int64) (got int64, took time.Duration, err error) {
	began := time.Now()
	resp, err := fx.client.Do(fx.t.Context(), 1, request(epoch))
	if err != nil {
		return 0, time.Since(began), err
	}
	return resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart, time.Since(began), nil
}

func (fx *fixture) mustDo(epoch int64) {
	fx.t.Helper()
	if got, _, err := fx.do(epoch); err != nil || got != epoch {
		fx.t.Fatalf("request %d: got response %d, %v", epoch, got, err)
	}
}
