package observer

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"

	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// controllers is where the controllers are, by everything that tells: the configuration, the
// log, the registrations, and the answers of controllers. It is safe for concurrent use.
type controllers struct {
	key       string   // Of the configuration.
	bootstrap []string // Asked under the ids from firstBootstrap down.
	listener  string
	metadata  *loader.Loader

	mu     sync.Mutex // Guards the fields below; leaf lock.
	voters []record.Voter
	// leader and leaderAddress are what was answered last.
	leader        kafka.NodeID
	leaderAddress string
	// outcomes are what came of the last question to each, since there is no leader.
	outcomes map[kafka.NodeID]error
}

// firstBootstrap is the id of the first bootstrap server, whose own id is not known.
const firstBootstrap kafka.NodeID = -2

// errNoLeader is the outcome of a question that was answered, but not by a leader.
var errNoLeader = errors.New("it knows no leader that answers")

func newControllers(o Options, metadata *loader.Loader) *controllers {
	c := &controllers{
		key: "controller.quorum.bootstrap.servers", bootstrap: o.Bootstrap, listener: o.Listener, metadata: metadata,
		voters: o.Voters, leader: kafka.NoNode, outcomes: map[kafka.NodeID]error{},
	}
	if len(o.Bootstrap) == 0 {
		c.key = "controller.quorum.voters"
	}
	return c
}

// learnVoters takes over the voters that the log names.
func (c *controllers) learnVoters(h snapshot.Header) {
	if h.KRaftVersion == 0 || len(h.Voters) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.voters = h.Voters
}

// learnLeader takes over where a controller says that the leader is, and reports whether that
// is news.
func (c *controllers) learnLeader(id kafka.NodeID, host string, port int32) (news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was, _ := c.addressLocked(id)
	c.leader, c.leaderAddress = id, net.JoinHostPort(host, strconv.Itoa(int(port)))
	return was != c.leaderAddress
}

// known returns the voters, which nobody may change.
func (c *controllers) known() []record.Voter {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.voters
}

// address gives host:port of a controller or a bootstrap server.
func (c *controllers) address(id kafka.NodeID) (string, bool) {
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

func (c *controllers) addressLocked(id kafka.NodeID) (string, bool) {
	if id == c.leader {
		return c.leaderAddress, true
	}
	for _, v := range c.voters {
		if v.ID != id || len(v.Endpoints) == 0 {
			continue
		}
		at := v.Endpoints[max(0, slices.IndexFunc(v.Endpoints, func(e record.VoterEndpoint) bool { return e.Name == c.listener }))]
		return net.JoinHostPort(at.Host, strconv.Itoa(int(at.Port))), true
	}
	if registered := c.metadata.Image().Controller(id); registered != nil {
		for _, at := range registered.Endpoints {
			if at.Name == c.listener {
				return net.JoinHostPort(at.Host, strconv.Itoa(int(at.Port))), true
			}
		}
	}
	return "", false
}

// all gives whom to ask for the leader: the voters, and the bootstrap servers that are not
// known to be one of them. None is left out for good: a controller that has moved is found
// by the configuration, and one that the configuration lacks by the log.
func (c *controllers) all() []kafka.NodeID {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ids []kafka.NodeID
	known := map[string]bool{}
	for _, v := range c.voters {
		if at, ok := c.addressLocked(v.ID); ok {
			ids, known[at] = append(ids, v.ID), true
		}
	}
	for i, at := range c.bootstrap {
		if !known[at] {
			ids, known[at] = append(ids, firstBootstrap-kafka.NodeID(i)), true
		}
	}
	return ids
}

// note keeps what came of a question to a controller, for trouble.
func (c *controllers) note(id kafka.NodeID, outcome error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[id] = outcome
}

// found forgets what was in the way.
func (c *controllers) found() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.outcomes)
}
