package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
)

// ErrNotDelivered is in the chain of every error that leaves no doubt: the node has
// not seen the request. Any other error means that it may have.
var ErrNotDelivered = errors.New("not delivered")

// ErrInvalidFrame is in the chain of an error if the node's response has an impossible size. The usual cause is a
// listener that expects TLS.
var ErrInvalidFrame = errors.New("invalid frame")

var (
	errUnknownNode  = errors.New("no address of the node is known")
	errTooMany      = errors.New("too many requests are waiting for the node")
	ErrDisconnected = errors.New("disconnected")
)

func notDelivered(to kafka.NodeID, req kmsg.Request, err error) error {
	return fmt.Errorf("%s %w to node %d: %w", protocol.KeyName(req.Key()), ErrNotDelivered, to, err)
}

// Options says how a Client reaches other nodes. Sizes and times that are 0 have
// Kafka's defaults.
type Options struct {
	// ClientID is the client's name in the logs and quotas of other nodes.
	ClientID string
	// Address gives where a node listens now, false if that is not known, or not any
	// more. It is asked for every request, from many goroutines, and must not wait.
	Address func(node kafka.NodeID) (address string, ok bool)
	// ClusterID, if not empty, has nodes refuse connections that were meant for another
	// cluster or node, as when an address has found a new owner (KIP-1242).
	ClusterID string
	// Dial opens connections and does what comes before Kafka's protocol, such as TLS.
	// It is that of net.Dialer by default.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASL, if set, logs in on each new connection, and again before its session ends.
	SASL sasl.Client

	// RequestTimeout bounds a request from Send to its end: request.timeout.ms.
	RequestTimeout time.Duration
	// MaxIdle is connections.max.idle.ms; negative is without end.
	MaxIdle time.Duration
	// SetupTimeout bounds dialing, ApiVersions and the login together. It doubles
	// with each failure up to SetupTimeoutMax: socket.connection.setup.timeout.ms, .max.ms.
	SetupTimeout, SetupTimeoutMax time.Duration
	// MaxWaiting bounds the requests that wait for one node.
	MaxWaiting int
	// MaxResponseBytes bounds one response. Memory is taken as its bytes come.
	MaxResponseBytes int
}

func (o Options) withDefaults() Options {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	o.RequestTimeout = cmp.Or(o.RequestTimeout, 30*time.Second)
	o.MaxIdle = cmp.Or(o.MaxIdle, 10*time.Minute)
	o.SetupTimeout = cmp.Or(o.SetupTimeout, 10*time.Second)
	o.SetupTimeoutMax = cmp.Or(o.SetupTimeoutMax, 30*time.Second)
	o.MaxWaiting = cmp.Or(o.MaxWaiting, 1000)
	o.MaxResponseBytes = cmp.Or(o.MaxResponseBytes, 100<<20)
	return o
}

// Client sends requests to other nodes, over one connection to each. Its methods
// may be called from any goroutine.
type Client struct {
	o         Options
	formatter *kmsg.RequestFormatter
	buffers   sync.Pool // Of *[]byte, for requests and responses.
	links     sync.WaitGroup

	mu     sync.Mutex // Guards the fields below, and those of the links that say so. Nobody waits while holding it.
	byNode map[kafka.NodeID]*link
	closed bool
}

// call is a request on its way.
type call struct {
	link     *link
	req      kmsg.Request
	deadline time.Time
	done     func(kmsg.Response, error)
	// keeps says that the response outlives done.
	keeps bool
}

// New returns a client without connections.
func New(o Options) *Client {
	return &Client{
		o: o.withDefaults(), formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(o.ClientID)),
		buffers: sync.Pool{New: func() any { return new([]byte) }}, byNode: map[kafka.NodeID]*link{},
	}
}

// Send hands over a request, which is the client's until done is called: once, within
// RequestTimeout, with the response or an error. It is sent in the newest version that
// both the node and req's own version allow. An error of Send itself means that done
// will not be called; it is ErrNotDelivered too.
//
// The byte slices of a response are valid until done returns. done may call Send, but
// while it runs, no other request of this client goes to that node.
func (c *Client) Send(to kafka.NodeID, req kmsg.Request, done func(kmsg.Response, error)) error {
	return c.send(to, &call{req: req, done: done})
}

func (c *Client) send(to kafka.NodeID, next *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return notDelivered(to, next.req, net.ErrClosed)
	}
	l := c.byNode[to]
	if l == nil {
		l = &link{client: c, node: to}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		c.byNode[to] = l
	}
	if len(l.waiting) >= c.o.MaxWaiting {
		return notDelivered(to, next.req, errTooMany)
	}
	next.link, next.deadline = l, time.Now().Add(c.o.RequestTimeout)
	l.waiting = append(l.waiting, next)
	l.wakeLocked()
	return nil
}

// Do sends a request and waits for the response, or for the end of ctx. The request
// is not the caller's any more when it returns an error.
func (c *Client) Do(ctx context.Context, to kafka.NodeID, req kmsg.Request) (kmsg.Response, error) {
	type answer struct {
		resp kmsg.Response
		err  error
	}
	answered := make(chan answer, 1)
	sent := &call{req: req, keeps: true, done: func(resp kmsg.Response, err error) { answered <- answer{resp, err} }}
	if err := c.send(to, sent); err != nil {
		return nil, err
	}
	select {
	case a := <-answered:
		return a.resp, a.err
	case <-ctx.Done():
		if c.withdraw(sent) {
			return nil, notDelivered(to, req, ctx.Err())
		}
		return nil, fmt.Errorf("%s to node %d: %w", protocol.KeyName(req.Key()), to, ctx.Err())
	}
}

// withdraw takes back a request that still waits.
func (c *Client) withdraw(sent *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(sent.link.waiting, sent)
	if i < 0 {
		return false
	}
	sent.link.waiting = slices.Delete(sent.link.waiting, i, i+1)
	return true
}

// Disconnect ends the connections to those nodes and all requests that were sent to them.
// It is for nodes that have moved or are known to be gone: a lost machine does not say so.
// gone must not call the client.
func (c *Client) Disconnect(gone func(node kafka.NodeID) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, l := range c.byNode {
		if gone(node) {
			l.disconnectLocked()
		}
	}
}

// Close ends all requests and connections, and returns when every done has returned.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Disconnect(func(kafka.NodeID) bool { return true })
	c.links.Wait()
}
