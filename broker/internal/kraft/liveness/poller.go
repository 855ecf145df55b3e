package liveness

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// unsupportedRetry is the delay before the next poll to a controller that does not support polls. That controller may
// be upgraded or reconfigured in the meantime.
const unsupportedRetry = time.Minute

var retryBackoff = backoff.Policy{Min: 100 * time.Millisecond, Max: 2 * time.Second}

// Poller keeps a poll of this node waiting at every other voter, and so responds to their probes. It is safe for
// concurrent use.
type Poller struct {
	self    func() peer.Process
	monitor *Monitor
	client  *peer.Client
	running sync.WaitGroup

	mu      sync.Mutex // Guards the fields below.
	cancels map[kafka.NodeID]context.CancelFunc
	closed  bool
}

// NewPoller returns a Poller that sends no polls until Follow is called. self returns this node with its current broker
// epoch, which changes when a decommission is canceled. peers configures the connections to the controllers. monitor is
// nil on a node without the controller role. The caller must call Close.
func NewPoller(self func() peer.Process, peers peer.Options, monitor *Monitor) *Poller {
	peers.RequestTimeout = 2 * maxPollWait
	return &Poller{
		self:    self,
		monitor: monitor,
		client:  peer.New(peers),
		cancels: map[kafka.NodeID]context.CancelFunc{},
	}
}

// Follow sets the voters to poll. It does not block.
func (p *Poller) Follow(voters []quorum.Voter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, cancel := range p.cancels {
		if !slices.ContainsFunc(voters, func(v quorum.Voter) bool { return v.ID == id }) {
			cancel()
			delete(p.cancels, id)
		}
	}
	for _, v := range voters {
		if p.closed || v.ID == p.self().Node || p.cancels[v.ID] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		p.cancels[v.ID] = cancel
		p.running.Go(func() { p.run(ctx, v.ID) })
	}
}

// run polls one voter until ctx is done.
func (p *Poller) run(ctx context.Context, voter kafka.NodeID) {
	var retries backoff.Counter
	var unresponsive []kafka.NodeID
	for ctx.Err() == nil {
		self := p.self()
		next := poll{Node: self.Node, BrokerEpoch: self.BrokerEpoch, Unresponsive: unresponsive}
		resp, err := p.client.Do(ctx, voter, next.request())
		unresponsive = nil
		var payload probe
		supported := false
		if err == nil {
			tags := &resp.(*kmsg.BrokerHeartbeatResponse).UnknownTags
			payload, supported = extension.GetJSON[probe](tags, extension.LivenessTag, maxPayloadBytes)
		}
		switch {
		case err != nil || payload.Stopping:
			// The heartbeats and the Raft channel log unreachable controllers.
			p.backOff(ctx, voter, retries.Next(retryBackoff))
		case !supported:
			p.backOff(ctx, voter, unsupportedRetry)
		default:
			retries.Reset()
			if p.monitor != nil {
				unresponsive = p.monitor.witness(payload.Suspects)
			}
		}
	}
	p.disconnect(voter)
}

// backOff waits before the next poll. It closes the connection first, because the voter expects a response to its
// probes as long as the connection is open.
func (p *Poller) backOff(ctx context.Context, voter kafka.NodeID, delay time.Duration) {
	p.disconnect(voter)
	_ = pause.For(ctx, delay)
}

func (p *Poller) disconnect(voter kafka.NodeID) {
	p.client.Disconnect(func(node kafka.NodeID) bool { return node == voter })
}

// Close closes the connections and waits for the Poller's goroutines.
func (p *Poller) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.Follow(nil)
	p.running.Wait()
	p.client.Close()
}
