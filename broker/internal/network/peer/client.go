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

// ErrNotDelivered is wrapped by every error for a request that the node has certainly not received. After any other
// error, the node may have received the request.
var ErrNotDelivered = errors.New("not delivered")

// ErrInvalidFrame is wrapped by the error for a response with an impossible size. The usual cause is a listener that
// expects TLS.
var ErrInvalidFrame = errors.New("invalid frame")

var (
	errUnknownNode = errors.New("the address of the node is unknown")
	errQueueFull   = errors.New("too many requests are waiting for the node")
	// ErrDisconnected is wrapped by the error for a request that was aborted by Disconnect or Close.
	ErrDisconnected = errors.New("disconnected")
)

func notDeliveredError(to kafka.NodeID, req kmsg.Request, err error) error {
	return fmt.Errorf("%s %w to node %d: %w", protocol.KeyName(req.Key()), ErrNotDelivered, to, err)
}

// Options configures how a Client reaches other nodes. Sizes and durations that are 0 take Kafka's defaults.
type Options struct {
	// ClientID is the client's name in the logs and quotas of other nodes.
	ClientID string
	// IsBackground makes the nodes serve the client after others. See extension.BackgroundSuffix.
	IsBackground bool
	// Address returns the current address of a node, or false if it is unknown. It is called for every request, from
	// many goroutines, and must not block.
	Address func(node kafka.NodeID) (address string, ok bool)
	// ClusterID, if not empty, is sent in ApiVersions so that a node can reject a connection that was meant for another
	// cluster or node. This happens when an address has been reassigned (KIP-1242).
	ClusterID string
	// Dial opens a connection and performs any handshake below the Kafka protocol, such as TLS. The default is
	// net.Dialer.DialContext.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASL, if set, authenticates each new connection, and re-authenticates it before its session expires.
	SASL sasl.Client

	// RequestTimeout is request.timeout.ms. It limits the time from Send to the completion of a request.
	RequestTimeout time.Duration
	// MaxIdle is connections.max.idle.ms. If it is negative, idle connections stay open.
	MaxIdle time.Duration
	// SetupTimeout limits the total time for dialing, ApiVersions and authentication. It doubles with each failure up
	// to SetupTimeoutMax. They are socket.connection.setup.timeout.ms and socket.connection.setup.timeout.max.ms.
	SetupTimeout, SetupTimeoutMax time.Duration
	// MaxWaiting is the maximum number of queued requests per node.
	MaxWaiting int
	// MaxResponseBytes is the maximum size of a response. Memory is allocated as the bytes arrive.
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
	buffers   sync.Pool // Holds *[]byte buffers for requests and responses.
	links     sync.WaitGroup

	// Guards the fields below, and the request queue and goroutine state of each node's connection. It is never held
	// while blocking.
	mu     sync.Mutex
	byNode map[kafka.NodeID]*link
	closed bool
}

// call is a request that is queued or in flight.
type call struct {
	link     *link
	req      kmsg.Request
	deadline time.Time
	done     func(kmsg.Response, error)
	// retainsResponse is set if the caller keeps the response after the done callback returns. The response must then
	// not be read into a pooled buffer.
	retainsResponse bool
	// isLongPoll is set if EndLongPoll may end the request early. idleWait is the argument of SendLongPoll.
	isLongPoll bool
	idleWait   time.Duration
}

// New returns a client without connections.
func New(o Options) *Client {
	return &Client{
		o: o.withDefaults(), formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(o.ClientID)),
		buffers: sync.Pool{New: func() any { return new([]byte) }}, byNode: map[kafka.NodeID]*link{},
	}
}

// Send queues a request and calls done exactly once, within RequestTimeout, with the response or an error. The caller
// must not touch req until then. The request is sent in the highest version that the node supports, up to req's own
// version. If Send returns an error, which wraps ErrNotDelivered, done is not called.
//
// The byte slices of a response are valid only until done returns. done may call Send. While done runs, this client
// sends no other request to that node.
func (c *Client) Send(to kafka.NodeID, req kmsg.Request, done func(kmsg.Response, error)) error {
	return c.send(to, &call{req: req, done: done})
}

// SendLongPoll is like Send, for a follower's Fetch request, which EndLongPoll can end early. The caller must send no
// other request to the node until done is called.
//
// If idleWait is positive, the node may hold the request for up to that time (see extension.IdleWaitTag), and the
// timeout is longer by as much. idleWait is ignored if the node does not support it, and shortened to end at the next
// SASL re-authentication.
func (c *Client) SendLongPoll(
	to kafka.NodeID, req *kmsg.FetchRequest, idleWait time.Duration, done func(kmsg.Response, error),
) error {
	return c.send(to, &call{req: req, done: done, isLongPoll: true, idleWait: idleWait})
}

// EndLongPoll asks a node to respond now to the pending request of SendLongPoll, if there is one. It returns false if
// the node is known not to support this, like Apache Kafka, or if the SASL session may have expired. In these cases,
// the pending request has no idle wait left (see addIdleWait). Unlike Disconnect, EndLongPoll loses no response, so the
// connection and the fetch session remain valid.
func (c *Client) EndLongPoll(node kafka.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.byNode[node]
	switch {
	case l == nil, l.cannotEndPolls, l.polling && l.mustReauthenticate():
		return false
	}
	l.endPoll = true
	if l.polling {
		_ = l.conn.SetReadDeadline(pastDeadline) // Wake the link's goroutine, as in wakeLocked.
	}
	return true
}

func (c *Client) send(to kafka.NodeID, next *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return notDeliveredError(to, next.req, net.ErrClosed)
	}
	l := c.byNode[to]
	if l == nil {
		l = &link{client: c, node: to}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		c.byNode[to] = l
	}
	if len(l.waiting) >= c.o.MaxWaiting {
		return notDeliveredError(to, next.req, errQueueFull)
	}
	next.link = l
	next.deadline = time.Now().Add(c.o.RequestTimeout)
	if next.isLongPoll {
		l.endPoll = false
	}
	l.waiting = append(l.waiting, next)
	l.wakeLocked()
	return nil
}

// Do sends a request and waits for the response or until ctx is done. If Do returns an error, the request may still be
// in use and the caller must not reuse it.
func (c *Client) Do(ctx context.Context, to kafka.NodeID, req kmsg.Request) (kmsg.Response, error) {
	type result struct {
		resp kmsg.Response
		err  error
	}
	results := make(chan result, 1)
	sent := &call{
		req:             req,
		retainsResponse: true,
		done:            func(resp kmsg.Response, err error) { results <- result{resp, err} },
	}
	if err := c.send(to, sent); err != nil {
		return nil, err
	}
	select {
	case a := <-results:
		return a.resp, a.err
	case <-ctx.Done():
		if c.withdraw(sent) {
			return nil, notDeliveredError(to, req, ctx.Err())
		}
		return nil, fmt.Errorf("%s to node %d: %w", protocol.KeyName(req.Key()), to, ctx.Err())
	}
}

// withdraw removes an unsent request from the send queue of its node, and reports whether it was still queued.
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

// Disconnect closes the connections to the nodes for which gone returns true, and fails all requests to them. Use it
// for nodes that have moved or are known to be down, because a lost machine does not close its connections. gone must
// not call methods of the client.
func (c *Client) Disconnect(gone func(node kafka.NodeID) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, l := range c.byNode {
		if gone(node) {
			l.disconnectLocked()
		}
	}
}

// Close fails all requests, closes all connections, and waits until every callback has returned.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Disconnect(func(kafka.NodeID) bool { return true })
	c.links.Wait()
}
