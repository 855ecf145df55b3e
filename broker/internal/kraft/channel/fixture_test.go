package channel

import (
	"context"
	"testing"

	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a simulated network in which the host "client" reaches the nodes 1 to 3 at the hosts "one", "two" and
// "three".
type fixture struct {
	t       *testing.T
	net     *simnet.Network
	options peer.Options
}

func newFixture(t *testing.T) *fixture {
	addresses := map[kafka.NodeID]string{1: "one:9092", 2: "two:9092", 3: "three:9092"}
	f := &fixture{t: t, net: simnet.New()}
	f.options = peer.Options{
		Dial: f.net.Host("client").DialContext,
		Address: func(node kafka.NodeID) (string, bool) {
			address, ok := addresses[node]
			return address, ok
		},
	}
	return f
}

// serve starts s on port 9092 of the host.
func (f *fixture) serve(host string, s *peertest.Server) *peertest.Server {
	f.t.Helper()
	l, err := f.net.Host(host).Listen(context.Background(), "tcp", ":9092")
	if err != nil {
		f.t.Fatal(err)
	}
	return s.Serve(f.t, l)
}
