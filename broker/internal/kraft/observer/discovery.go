package observer

import (
	"time"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// minPause and maxPause bound the delay between two requests to controllers that are not the leader.
	minPause = 10 * time.Millisecond
	maxPause = 50 * time.Millisecond
	// minBackoff and maxBackoff bound the delay before retrying a controller that did not respond.
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

// leaderHint is the leader and epoch that a controller has reported in a Fetch response.
type leaderHint struct {
	leader kafka.NodeID // The reported quorum leader, or kafka.NoNode if the controller knows none.
	epoch  kafka.LeaderEpoch
	// fromLeader indicates that the controller responded as the leader.
	fromLeader bool
	// staleRequest is set if the Fetch request was sent with a leader epoch that is now outdated. Even the leader
	// rejects such a request, so the rejection does not mean that the leader has changed.
	staleRequest bool
}

// leaderDiscovery tracks the quorum leader and selects the next controller to query. It is a deterministic state
// machine. The caller sends the requests and supplies the time.
type leaderDiscovery struct {
	leader kafka.NodeID
	epoch  kafka.LeaderEpoch
	// leaderTrusted is true while the known leader is believed to be current, so that no other controller is queried.
	// It is cleared when a request to the leader fails or the leader no longer responds as the leader.
	leaderTrusted bool
	contacts      map[kafka.NodeID]*controllerState
	// Round-robin counter that selects which controller to query next for the quorum leader.
	turn          int
	pauses        backoff.Counter // The back-off between requests to controllers other than the leader.
	nextRequestAt time.Time       // The earliest time of the next request to a controller other than the known leader.
}

// controllerState is the state of the requests to one controller.
type controllerState struct {
	inFlight bool // Whether a request is in flight.
	// reportedEpoch is the epoch in the controller's last response. If it is current, the next fetch may be a long
	// poll.
	reportedEpoch kafka.LeaderEpoch
	failures      int // The number of failed requests since the controller last responded.
	// retryAt is the earliest time of the next request.
	retryAt time.Time
}

// newLeaderDiscovery starts from the last known leader, if any. That leader is queried first, but the other controllers
// are queried too.
func newLeaderDiscovery(leader kafka.NodeID, epoch kafka.LeaderEpoch) *leaderDiscovery {
	return &leaderDiscovery{leader: leader, epoch: epoch, contacts: map[kafka.NodeID]*controllerState{}}
}

func (d *leaderDiscovery) stateOf(id kafka.NodeID) *controllerState {
	c := d.contacts[id]
	if c == nil {
		c = &controllerState{reportedEpoch: kafka.NoLeaderEpoch}
		d.contacts[id] = c
	}
	return c
}

// nextTarget returns the controller to send the next Fetch request to. others lists the controllers that may know the
// leader. Each controller has at most one request in flight. If no request is due, nextTarget returns kafka.NoNode and
// a delay. The caller calls it again after that delay, or as soon as a response arrives.
//
// Differs from Kafka: during a controller election, brokers wait between their requests for the new leader. Kafka's
// brokers repeat the request as soon as they get a response, hundreds of times per second.
func (d *leaderDiscovery) nextTarget(now time.Time, others []kafka.NodeID) (kafka.NodeID, time.Duration) {
	wait := maxBackoff
	due := func(id kafka.NodeID) bool {
		c := d.stateOf(id)
		if c.inFlight {
			return false
		}
		if left := c.retryAt.Sub(now); left > 0 {
			wait = min(wait, left)
			return false
		}
		c.inFlight = true
		return true
	}
	if d.leader != kafka.NoNode && due(d.leader) {
		return d.leader, 0
	}
	if d.leaderTrusted {
		return kafka.NoNode, wait
	}
	if left := d.nextRequestAt.Sub(now); left > 0 {
		return kafka.NoNode, min(wait, left)
	}
	for range others {
		d.turn++
		if id := others[d.turn%len(others)]; id != d.leader && due(id) {
			d.nextRequestAt = now.Add(d.pauses.Next(backoff.Policy{Min: minPause, Max: maxPause}))
			return id, 0
		}
	}
	return kafka.NoNode, wait
}

// retryDelay returns the back-off for a failure that follows the given number of earlier failures.
func retryDelay(failures int) time.Duration {
	return backoff.Policy{Min: minBackoff, Max: maxBackoff}.Delay(failures)
}

// onFailure records that a controller sent no response, or an invalid one.
func (d *leaderDiscovery) onFailure(now time.Time, id kafka.NodeID) {
	c := d.stateOf(id)
	c.inFlight = false
	c.retryAt = now.Add(retryDelay(c.failures))
	c.failures++
	if id == d.leader && d.leaderTrusted {
		d.invalidateLeader(now)
	}
}

// mayLongPoll reports whether the next Fetch request to controller id may use long polling. That is the case if the
// controller's last response contained the current leader epoch.
func (d *leaderDiscovery) mayLongPoll(id kafka.NodeID) bool {
	return d.stateOf(id).reportedEpoch == d.epoch
}

// delayNext schedules the next request to controller id for no earlier than now + pause.
func (d *leaderDiscovery) delayNext(now time.Time, id kafka.NodeID, pause time.Duration) {
	d.stateOf(id).retryAt = now.Add(pause)
}

// invalidateLeader marks the known quorum leader as possibly outdated, so that the observer also queries the other
// controllers for the leader.
func (d *leaderDiscovery) invalidateLeader(now time.Time) {
	d.leaderTrusted = false
	d.pauses.Reset()
	d.nextRequestAt = now
}

// onResponse processes the leader hint from a controller, and reports whether the known leader or epoch has changed. It
// ignores hints for an older epoch, and hints that contradict the known leader of the current epoch.
func (d *leaderDiscovery) onResponse(now time.Time, id kafka.NodeID, hint leaderHint) (leaderChanged bool) {
	c := d.stateOf(id)
	c.inFlight = false
	c.failures = 0
	c.retryAt = time.Time{}
	c.reportedEpoch = hint.epoch
	switch {
	case hint.epoch > d.epoch, hint.epoch == d.epoch && d.leader == kafka.NoNode && hint.leader != kafka.NoNode:
		d.leader = hint.leader
		d.epoch = hint.epoch
		d.invalidateLeader(now)
		d.leaderTrusted = hint.leader != kafka.NoNode
		return true
	case hint.epoch == d.epoch && hint.fromLeader:
		d.leaderTrusted = true
	case id == d.leader && !hint.staleRequest: // The leader has resigned, or does not know yet that it was elected.
		if d.leaderTrusted {
			d.invalidateLeader(now)
		}
		c.retryAt = now.Add(maxPause)
	}
	return false
}
