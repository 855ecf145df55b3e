package routing

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// laneWidth is the number of connections of a lane. Further requests wait for a free one, within their timeout.
	laneWidth = 8
	// quickTimeout limits a request that the leader serves from memory.
	quickTimeout = 5 * time.Second
	// slowTimeout limits a request that waits for replicas or the object store. It exceeds the clients' usual timeout.
	slowTimeout = 35 * time.Second
)

// lane identifies a set of connections. A request waits only for requests to the same leader with the same timeout.
type lane struct {
	leader  kafka.NodeID
	timeout time.Duration
}

// caller identifies a principal, or one connection of the anonymous principal.
type caller struct {
	principal, connection string
}

func callerOf(rc *request.Context) caller {
	if rc.Principal == request.Anonymous && rc.Conn != nil {
		return caller{connection: rc.Conn.ID}
	}
	return caller{principal: rc.Principal}
}

// allowance limits one caller to half of the connections of one lane.
type allowance struct {
	// slots has an element for each request that may take a connection.
	slots chan struct{}
	// requests also counts the requests that wait for a slot.
	requests int
}

type allowanceKey struct {
	lane   lane
	caller caller
}

// leaderPool holds the connections for forwarded requests. Each request has a connection to itself.
type leaderPool struct {
	opts peer.Options

	mu         sync.Mutex // mu guards the fields below.
	free       map[lane]chan *peer.Client
	all        []*peer.Client
	allowances map[allowanceKey]*allowance
	isClosed   bool
	// gone is the last argument of disconnect, or nil.
	gone func(kafka.NodeID) bool
}

// do sends a request, and waits for the response for up to the lane's timeout.
func (p *leaderPool) do(ctx context.Context, l lane, c caller, req kmsg.Request) (kmsg.Response, error) {
	free, err := p.clientsOf(l)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	slots, leave := p.join(allowanceKey{lane: l, caller: c})
	defer leave()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case slots <- struct{}{}:
		defer func() { <-slots }()
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case client := <-free:
		defer func() { free <- client }()
		if p.isGone(l.leader) {
			return nil, kerr.BrokerNotAvailable
		}
		resp, err := client.Do(ctx, l.leader, req)
		if err != nil {
			// The next request must not wait for the abandoned one.
			client.Disconnect(func(kafka.NodeID) bool { return true })
		}
		return resp, err
	}
}

// join returns the slots of an allowance, and a function that the request must call when it ends.
func (p *leaderPool) join(key allowanceKey) (slots chan struct{}, leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.allowances == nil {
		p.allowances = map[allowanceKey]*allowance{}
	}
	a := p.allowances[key]
	if a == nil {
		a = &allowance{slots: make(chan struct{}, laneWidth/2)}
		p.allowances[key] = a
	}
	a.requests++
	return a.slots, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		a.requests--
		if a.requests == 0 {
			delete(p.allowances, key)
		}
	}
}

// disconnect fails the requests to the brokers for which gone returns true, until it is called again.
func (p *leaderPool) disconnect(gone func(kafka.NodeID) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone = gone
	for _, client := range p.all {
		client.Disconnect(gone)
	}
}

func (p *leaderPool) isGone(id kafka.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.gone != nil && p.gone(id)
}

func (p *leaderPool) clientsOf(l lane) (chan *peer.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		return nil, net.ErrClosed
	}
	if p.free == nil {
		p.free = map[lane]chan *peer.Client{}
	}
	if p.free[l] == nil {
		opts := p.opts
		opts.RequestTimeout = l.timeout
		p.free[l] = make(chan *peer.Client, laneWidth)
		for range laneWidth {
			client := peer.New(opts)
			p.all = append(p.all, client)
			p.free[l] <- client
		}
	}
	return p.free[l], nil
}

func (p *leaderPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isClosed = true
	for _, client := range p.all {
		client.Close()
	}
}
