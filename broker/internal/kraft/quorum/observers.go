package quorum

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

const (
	// observerSession is how long a node counts as an observer after its last Fetch, as in
	// Apache Kafka.
	observerSession = 5 * time.Minute
	// maxObservers bounds those that are remembered.
	maxObservers = 10_000
)

// observers are the nodes without a vote that follow the log, as the leader sees them.
type observers struct {
	mu     sync.Mutex // Guards the field below.
	byNode map[kafka.NodeID]VoterStatus
}

// note takes note of a Fetch of a node that has all before offset.
func (o *observers) note(node kafka.NodeID, directory kafka.UUID, offset, highWatermark kafka.Offset, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	status, known := o.byNode[node]
	if node < 0 || !known && len(o.byNode) >= maxObservers {
		return
	}
	if o.byNode == nil {
		o.byNode = map[kafka.NodeID]VoterStatus{}
	}
	status.ID, status.DirectoryID, status.LogEndOffset, status.LastFetch = node, directory, offset, now
	if offset >= highWatermark {
		status.LastCaughtUp = now
	}
	o.byNode[node] = status
}

// list returns those who have fetched lately, and forgets the others.
func (o *observers) list(now time.Time) []VoterStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []VoterStatus
	for node, status := range o.byNode {
		if now.Sub(status.LastFetch) > observerSession {
			delete(o.byNode, node)
			continue
		}
		all = append(all, status)
	}
	slices.SortFunc(all, func(a, b VoterStatus) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
