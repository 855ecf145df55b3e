package quorum

import (
	"cmp"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// observerSession is how long a node counts as an observer after its last Fetch, as in Apache Kafka.
	observerSession = 5 * time.Minute
	// maxObservers is the maximum number of observers that the leader tracks.
	maxObservers = 10_000
)

// observers is the leader's view of the non-voting nodes that fetch the log.
type observers struct {
	mu     sync.Mutex // Guards byNode.
	byNode map[kafka.NodeID]observerStatus
}

type observerStatus struct {
	VoterStatus
	catchUp catchUp
}

// catchUp tracks the last time at which a node had all committed records.
//
// While records are committed all the time, a node is always one round trip behind. As in Apache Kafka's LeaderState,
// a node that reaches an earlier end of the log therefore counts as caught up at that earlier time.
type catchUp struct {
	at time.Time
	// target was the end of the committed records at targetAt.
	target   uint64
	targetAt time.Time
}

// after returns the state after the node has reported a position, when the committed records end at end.
func (c catchUp) after(position, end uint64, now time.Time) catchUp {
	switch {
	case position >= end:
		return catchUp{now, end, now}
	case position >= c.target:
		return catchUp{c.targetAt, end, now}
	}
	return c
}

// recordFetch records a Fetch by a node that has all records before offset.
func (o *observers) recordFetch(
	node kafka.NodeID, directory kafka.UUID, offset, highWatermark kafka.Offset, now time.Time,
) {
	o.mu.Lock()
	defer o.mu.Unlock()
	status, known := o.byNode[node]
	exceedsLimit := !known && len(o.byNode) >= maxObservers
	if node < 0 || exceedsLimit {
		return
	}
	if o.byNode == nil {
		o.byNode = map[kafka.NodeID]observerStatus{}
	}
	status.ID = node
	status.DirectoryID = directory
	status.LogEndOffset = offset
	status.LastFetch = now
	status.catchUp = status.catchUp.after(uint64(max(offset, 0)), uint64(max(highWatermark, 0)), now)
	status.LastCaughtUp = status.catchUp.at
	o.byNode[node] = status
}

// list returns the observers that have fetched recently, and removes the others.
func (o *observers) list(now time.Time) []VoterStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []VoterStatus
	for node, status := range o.byNode {
		if now.Sub(status.LastFetch) > observerSession {
			delete(o.byNode, node)
			continue
		}
		all = append(all, status.VoterStatus)
	}
	sorts.SortFunc(all, func(a, b VoterStatus) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
