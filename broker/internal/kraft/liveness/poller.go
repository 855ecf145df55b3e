package liveness

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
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

// PollerOptions connects a Poller to its node.
type PollerOptions struct {
	// Self returns this node with its current broker epoch, which changes when a decommission is canceled.
	Self func() peer.Process
	// Peers configures the connections to the controllers.
	Peers peer.Options
	// Monitor is nil on a node without the controller role.
	Monitor *Monitor
	Sampler *Sampler
	// OnDemoted receives an offset of the metadata log at which this node is demoted. It must not block.
	OnDemoted func(kafka.Offset)
}

// Poller keeps a poll of this node waiting at every other voter. It thereby responds to their probes, and sends them
// the node's reports. It is safe for concurrent use.
type Poller struct {
	o       PollerOptions
	client  *peer.Client
	running sync.WaitGroup

	mu     sync.Mutex // Guards the fields below.
	voters map[kafka.NodeID]*polledVoter
	closed bool
}

type polledVoter struct {
	cancel context.CancelFunc
	// lacksSymptoms is true while a poll without symptoms is in flight.
	lacksSymptoms atomic.Bool
}

// NewPoller returns a Poller that sends no polls until Follow is called. The caller must call Close.
func NewPoller(o PollerOptions) *Poller {
	o.Peers.RequestTimeout = 2 * maxPollWait
	return &Poller{o: o, client: peer.New(o.Peers), voters: map[kafka.NodeID]*polledVoter{}}
}

// Follow sets the voters to poll. It does not block.
func (p *Poller) Follow(voters []quorum.Voter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, v := range p.voters {
		if !slices.ContainsFunc(voters, func(v quorum.Voter) bool { return v.ID == id }) {
			v.cancel()
			delete(p.voters, id)
		}
	}
	for _, v := range voters {
		if p.closed || v.ID == p.o.Self().Node || p.voters[v.ID] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		state := &polledVoter{cancel: cancel}
		p.voters[v.ID] = state
		p.running.Go(func() { p.run(ctx, v.ID, state) })
	}
}

// NotifySymptoms replaces the waiting polls that have no symptoms. A connection carries one request at a time, so that
// takes a new connection. Once a poll has symptoms, the active controller asks for the next one by itself.
func (p *Poller) NotifySymptoms() {
	if p.o.Monitor != nil {
		p.o.Monitor.NotifySymptoms()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, v := range p.voters {
		if v.lacksSymptoms.Swap(false) {
			p.disconnect(id)
		}
	}
}

// run polls one voter until ctx is done.
func (p *Poller) run(ctx context.Context, voter kafka.NodeID, state *polledVoter) {
	var retries backoff.Counter
	var last probe
	for ctx.Err() == nil {
		next := p.nextPoll(last)
		state.lacksSymptoms.Store(next.Report == nil || len(next.Report.Symptoms) == 0)
		resp, err := p.client.Do(ctx, voter, next.request())
		state.lacksSymptoms.Store(false)
		last = probe{}
		supported := false
		if err == nil {
			tags := &resp.(*kmsg.BrokerHeartbeatResponse).UnknownTags
			last, supported = extension.GetJSON[probe](tags, extension.LivenessTag, maxPayloadBytes)
		}
		switch {
		case err != nil || last.Stopping:
			// The heartbeats and the Raft channel log unreachable controllers.
			p.backOff(ctx, voter, retries.Next(retryBackoff))
		case !supported:
			p.backOff(ctx, voter, unsupportedRetry)
		default:
			retries.Reset()
		}
		if last.DemotedOffset > 0 {
			p.o.OnDemoted(last.DemotedOffset)
		}
	}
	p.disconnect(voter)
}

// nextPoll returns the poll that replies to a voter's last response, which is zero if there was none.
func (p *Poller) nextPoll(last probe) poll {
	self := p.o.Self()
	next := poll{Node: self.Node, BrokerEpoch: self.BrokerEpoch}
	if p.o.Monitor != nil {
		next.Unresponsive = p.o.Monitor.witness(last.Suspects)
	}
	if last.WantsReport || len(p.o.Sampler.Symptoms()) > 0 {
		next.Report = p.o.Sampler.Report()
	}
	return next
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
