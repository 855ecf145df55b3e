package peer

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// To returns the Sender for private calls to one node. It sends with Do.
func (c *Client) To(node kafka.NodeID) rpc.Sender {
	return func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) { return c.Do(ctx, node, req) }
}

// MaxIdleClients is the number of clients that a Pool keeps for reuse.
const MaxIdleClients = 4

// Pool holds the clients for CallEach. Each CallEach has its own client, so that none waits behind a slow one. A Pool
// is safe for concurrent use.
type Pool struct {
	self    kafka.NodeID
	options Options

	mu       sync.Mutex // mu guards the fields below.
	idle     []*Client
	isClosed bool
}

// NewPool returns an empty Pool for the broker self.
func NewPool(self kafka.NodeID, o Options) *Pool { return &Pool{self: self, options: o} }

// Reply is one broker's result of a call.
type Reply[Result any] struct {
	Broker kafka.NodeID
	// IsLocal is true if Broker is the pool's own broker.
	IsLocal bool
	Result  Result
	// Err is an error of rpc.ResultOf or of the local function. It is REQUEST_TIMED_OUT if the broker has not
	// responded.
	Err error
	// NoResponse is the error of Client.Do if the broker has not responded, and otherwise nil.
	NoResponse error
}

// CallEach makes a private call to the brokers concurrently, waits for all of them, and returns their replies in the
// same order. On the pool's own broker, it runs local instead of using the network.
func CallEach[Args, Result any](
	ctx context.Context, p *Pool, brokers []kafka.NodeID, method rpc.Method[Args, Result], args Args,
	local func(context.Context, Args) (Result, error),
) []Reply[Result] {
	client := p.take()
	defer p.release(client)
	replies := make([]Reply[Result], len(brokers))
	var calls sync.WaitGroup
	for i, id := range brokers {
		calls.Go(func() {
			r := &replies[i]
			r.Broker = id
			r.IsLocal = id == p.self
			if r.IsLocal {
				r.Result, r.Err = local(ctx, args)
				return
			}
			send := func(ctx context.Context, req kmsg.Request) (resp kmsg.Response, _ error) {
				resp, r.NoResponse = client.Do(ctx, id, req)
				return resp, r.NoResponse
			}
			r.Result, r.Err = rpc.Call(ctx, send, method, args)
			if r.NoResponse != nil {
				// Close the connection, or later calls would wait behind a request that may never get a response.
				client.Disconnect(func(node kafka.NodeID) bool { return node == id })
				r.Err = kafka.Errorf(kerr.RequestTimedOut, "%v", r.NoResponse)
			}
		})
	}
	calls.Wait()
	return replies
}

func (p *Pool) take() *Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return New(p.options)
	}
	last := len(p.idle) - 1
	c := p.idle[last]
	p.idle = p.idle[:last]
	return c
}

func (p *Pool) release(c *Client) {
	p.mu.Lock()
	isKept := !p.isClosed && len(p.idle) < MaxIdleClients
	if isKept {
		p.idle = append(p.idle, c)
	}
	p.mu.Unlock()
	if !isKept {
		c.Close()
	}
}

// Close closes the idle clients. A CallEach that ends later closes its own client.
func (p *Pool) Close() {
	p.mu.Lock()
	idle := p.idle
	p.idle = nil
	p.isClosed = true
	p.mu.Unlock()
	for _, c := range idle {
		c.Close()
	}
}
