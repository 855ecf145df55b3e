package peer

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server is a node that answers AllocateProducerIds with the broker epoch of the
// request, unless a test wants it otherwise.
type server struct {
	t        testing.TB
	listener net.Listener
	wg       sync.WaitGroup
	accepted atomic.Int32
	stopped  atomic.Bool

	// maxVersions is the newest version of ApiVersions; 0 means all.
	maxVersions int16
	// handle, if set, answers what is not ApiVersions; nil is no answer.
	handle func(h protocol.Header, req kmsg.Request) kmsg.Response
	// write, if set, sends the response.
	write func(conn net.Conn, frame []byte)
	// accept, if set, may wrap a connection, or do all there is to do with it.
	accept func(conn net.Conn) net.Conn

	mu    sync.Mutex // Guards the fields below.
	conns []net.Conn
	seen  []int64 // The broker epochs that have come.
}

// serve begins to answer on a listener, and ends with the test.
func (s *server) serve(t testing.TB, l net.Listener) *server {
	s.t, s.listener = t, l
	s.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			s.accepted.Add(1)
			s.mu.Lock()
			s.conns = append(s.conns, conn)
			s.mu.Unlock()
			s.wg.Go(func() {
				defer func() { _ = conn.Close() }()
				served := conn
				if s.accept != nil {
					served = s.accept(conn)
				}
				for served != nil && s.answer(served) {
				}
			})
		}
	})
	t.Cleanup(s.stop)
	return s
}

// stop is what the end of a process does to its connections.
func (s *server) stop() {
	if s.stopped.Swap(true) {
		return
	}
	_ = s.listener.Close()
	s.hangUp()
	s.wg.Wait()
}

func (s *server) hangUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		_ = conn.Close()
	}
	s.conns = nil
}

func (s *server) answer(conn net.Conn) bool {
	size := make([]byte, 4)
	if _, err := io.ReadFull(conn, size); err != nil {
		return false
	}
	frame := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return false
	}
	h, body, err := protocol.ParseHeader(frame)
	if err != nil {
		s.t.Errorf("request: %v", err)
		return false
	}
	req, err := protocol.Decode(h, body)
	if err != nil {
		s.t.Errorf("request: %v", err)
		return false
	}
	resp := s.respond(h, req)
	if resp == nil {
		return true
	}
	out := protocol.AppendResponse(nil, h.CorrelationID, resp)
	if s.write != nil && h.Key != protocol.APIVersionsKey {
		s.write(conn, out)
		return true
	}
	_, err = conn.Write(out)
	return err == nil
}

func (s *server) respond(h protocol.Header, req kmsg.Request) kmsg.Response {
	if h.Key == protocol.APIVersionsKey {
		return s.apiVersions(h.Version)
	}
	if ids, ok := req.(*kmsg.AllocateProducerIDsRequest); ok {
		s.mu.Lock()
		s.seen = append(s.seen, ids.BrokerEpoch)
		s.mu.Unlock()
	}
	if s.handle != nil {
		return s.handle(h, req)
	}
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	resp.ProducerIDStart = req.(*kmsg.AllocateProducerIDsRequest).BrokerEpoch
	return resp
}

func (s *server) apiVersions(version int16) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.Version = version
	if s.maxVersions > 0 && version > s.maxVersions {
		resp.Version, resp.ErrorCode = 0, 35
	}
	for key := range protocol.MaxKey + 1 {
		api := kmsg.NewApiVersionsResponseApiKey()
		api.ApiKey, api.MaxVersion = key, kmsg.RequestForKey(key).MaxVersion()
		if key == protocol.APIVersionsKey && s.maxVersions > 0 {
			api.MaxVersion = s.maxVersions
		}
		resp.ApiKeys = append(resp.ApiKeys, api)
	}
	raft := kmsg.NewApiVersionsResponseApiKey()
	raft.ApiKey = protocol.RaftMessagesKey
	resp.ApiKeys = append(resp.ApiKeys, raft)
	return resp
}

func (s *server) hasSeen(epoch int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, seen := range s.seen {
		if seen == epoch {
			return true
		}
	}
	return false
}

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

func (w *world) serve(host string, s *server) *server {
	w.t.Helper()
	l, err := w.net.Host(host).Listen(context.Background(), "tcp", ":9092")
	if err != nil {
		w.t.Fatal(err)
	}
	return s.serve(w.t, l)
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
