package observer

import (
	"errors"
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// controllerAddresses tracks the addresses of the controllers. It combines the configuration, the voter set in the log,
// the controller registrations, and Fetch responses. It is safe for concurrent use.
type controllerAddresses struct {
	key       string   // The configuration key that lists the controllers, for error messages.
	bootstrap []string // The bootstrap servers. Their pseudo node IDs count down from firstBootstrap.
	listener  string
	metadata  *loader.Loader

	mu     sync.Mutex // Guards the fields below. No other lock is acquired while it is held.
	voters []record.Voter
	// leader and leaderAddress are the quorum leader's ID and address, from the latest response that contained them.
	leader        kafka.NodeID
	leaderAddress string
	// outcomes holds the error of the last request to each controller since the leader was lost.
	outcomes map[kafka.NodeID]error
}

// firstBootstrap is the pseudo node ID of the first bootstrap server, whose real ID is unknown.
const firstBootstrap kafka.NodeID = -2

// errNoLeader is the outcome of a request to a controller that responded but knows no reachable leader.
var errNoLeader = errors.New("it knows no reachable leader")

func newControllerAddresses(o Options, metadata *loader.Loader) *controllerAddresses {
	c := &controllerAddresses{
		key: "controller.quorum.bootstrap.servers", bootstrap: o.Bootstrap, listener: o.Listener, metadata: metadata,
		voters: o.Voters, leader: kafka.NoNode, outcomes: map[kafka.NodeID]error{},
	}
	if len(o.Bootstrap) == 0 {
		c.key = "controller.quorum.voters"
	}
	return c
}

// learnVoters adopts the voter set of a snapshot header, if the header has one.
func (c *controllerAddresses) learnVoters(h snapshot.Header) {
	if h.KRaftVersion == 0 || len(h.Voters) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.voters = h.Voters
}

// learnLeader records the leader's address from a response, and reports whether the address has changed.
func (c *controllerAddresses) learnLeader(id kafka.NodeID, host string, port int32) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was, _ := c.addressLocked(id)
	c.leader = id
	c.leaderAddress = kafka.HostPort(host, port)
	return was != c.leaderAddress
}

// voterList returns the voters. The caller must not modify them.
func (c *controllerAddresses) voterList() []record.Voter {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.voters
}

// address returns the host:port of a controller or a bootstrap server.
func (c *controllerAddresses) address(id kafka.NodeID) (string, bool) {
	if i := int(firstBootstrap - id); i >= 0 {
		if i < len(c.bootstrap) {
			return c.bootstrap[i], true
		}
		return "", false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addressLocked(id)
}

func (c *controllerAddresses) addressLocked(id kafka.NodeID) (string, bool) {
	if id == c.leader {
		return c.leaderAddress, true
	}
	for _, v := range c.voters {
		if v.ID != id || len(v.Endpoints) == 0 {
			continue
		}
		at := v.Endpoints[max(0,
			slices.IndexFunc(v.Endpoints, func(e record.VoterEndpoint) bool { return e.Name == c.listener }))]
		return kafka.HostPort(at.Host, at.Port), true
	}
	if registered := c.metadata.Image().Controller(id); registered != nil {
		for _, at := range registered.Endpoints {
			if at.Name == c.listener {
				return kafka.HostPort(at.Host, at.Port), true
			}
		}
	}
	return "", false
}

// queryTargets returns the nodes to ask for the current leader: all voters, plus the bootstrap servers whose address is
// not a voter's. The bootstrap servers can reach a controller whose address has changed, and the voter set can list a
// controller that is missing from the configuration.
func (c *controllerAddresses) queryTargets() []kafka.NodeID {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ids []kafka.NodeID
	known := map[string]bool{}
	for _, v := range c.voters {
		if at, ok := c.addressLocked(v.ID); ok {
			ids = append(ids, v.ID)
			known[at] = true
		}
	}
	for i, at := range c.bootstrap {
		if !known[at] {
			ids = append(ids, firstBootstrap-kafka.NodeID(i))
			known[at] = true
		}
	}
	return ids
}

// recordOutcome stores the outcome of a request to a controller, so that an error message can explain why no leader was
// found.
func (c *controllerAddresses) recordOutcome(id kafka.NodeID, outcome error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[id] = outcome
}

// clearOutcomes discards the stored errors after a leader has been found.
func (c *controllerAddresses) clearOutcomes() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.outcomes)
}
