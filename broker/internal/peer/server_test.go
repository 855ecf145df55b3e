package peer

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/peer/peertest"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func request(epoch int64) *kmsg.AllocateProducerIDsRequest {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerEpoch = epoch
	return req
}

// world is a network with a client on the host "client" that finds the node n at the
// host "node n", port 9092, unless a test says where else.
type world struct {
	t       *testing.T
	net     *simnet.Network
	client  *Client
	mu      sync.Mutex // Guards the field below.
	address map[kafka.NodeID]string
}

func newWorld(t *testing.T, o Options) *world {
	w := &world{t: t, net: simnet.New(), address: map[kafka.NodeID]string{1: "one:9092", 2: "two:9092"}}
	o.Address = func(node kafka.NodeID) (string, bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		address, ok := w.address[node]
		return address, ok
	}
	if o.Dial == nil {
		o.Dial = w.net.Host("client").DialContext
	}
	w.client = New(o)
	t.Cleanup(w.client.Close)
	return w
}

func (w *world) move(node kafka.NodeID, address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if address == "" {
		delete(w.address, node)
		return
	}
	w.address[node] = address
}

func (w *world) disconnect(from kafka.NodeID) {
	w.client.Disconnect(func(node kafka.NodeID) bool { return node == from })
}

func (w *world) serve(host string, s *peertest.Server) *peertest.Server {
	w.t.Helper()
	l, err := w.net.Host(host).Listen(context.Background(), "tcp", ":9092")
	if err != nil {
		w.t.Fatal(err)
	}
	return s.Serve(w.t, l)
}

// do asks node 1, and gives how long it took.
func (w *world) do(epoch int64) (answer int64, took time.Duration, err error) {
	began := time.Now()
	resp, err := w.client.Do(w.t.Context(), 1, request(epoch))
	if err != nil {
		return 0, time.Since(began), err
	}
	return resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart, time.Since(began), nil
}

func (w *world) mustDo(epoch int64) {
	w.t.Helper()
	if answer, _, err := w.do(epoch); err != nil || answer != epoch {
		w.t.Fatalf("request %d: answer %d, %v", epoch, answer, err)
	}
}
