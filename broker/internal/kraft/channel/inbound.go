package channel

import (
	"maps"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
)

// InboundConn is a connection that another node has opened to this controller. It must be comparable.
type InboundConn interface {
	// IsOpen reports whether neither side has closed the connection. It must not block.
	IsOpen() bool
}

// Inbound tracks the connections on which other nodes send heartbeats, metadata fetches and Raft messages to this
// controller. The operating system closes all of them when the sender's process ends, so an open connection shows
// that the node is alive even if its own listener cannot be reached.
//
// A connection counts only for a limited time after its last request, because the connections of a machine that has
// lost power stay open on this side. Inbound is safe for concurrent use.
type Inbound struct {
	retention time.Duration

	mu        sync.Mutex // Guards the fields below. No other lock is acquired while it is held.
	latest    map[InboundConn]inboundRequest
	nextPrune time.Time
}

// inboundRequest describes the latest request that another node has sent to this controller on one connection.
type inboundRequest struct {
	sender peer.Process
	at     time.Time
}

// NewInbound returns an Inbound that forgets a connection when it has carried no request for the retention time.
func NewInbound(retention time.Duration) *Inbound {
	return &Inbound{retention: retention, latest: map[InboundConn]inboundRequest{}}
}

// Record notes that an authorized request from sender has arrived on conn, which shows that the sender is alive.
// sender.BrokerEpoch is peer.NoBrokerEpoch unless the request is a broker heartbeat.
func (in *Inbound) Record(conn InboundConn, sender peer.Process) {
	now := time.Now()
	in.mu.Lock()
	defer in.mu.Unlock()
	in.latest[conn] = inboundRequest{sender, now}
	if now.After(in.nextPrune) {
		in.nextPrune = now.Add(in.retention)
		maps.DeleteFunc(in.latest, func(_ InboundConn, r inboundRequest) bool { return now.Sub(r.at) > in.retention })
	}
}

// IsConnected reports whether the node has an open connection to this controller.
func (in *Inbound) IsConnected(node kafka.NodeID) bool {
	return in.contains(func(conn InboundConn, sender peer.Process) bool { return sender.Node == node && conn.IsOpen() })
}

// SendsHeartbeats reports whether this incarnation of a broker has an open connection for its heartbeats.
func (in *Inbound) SendsHeartbeats(broker peer.Process) bool {
	return in.contains(func(conn InboundConn, sender peer.Process) bool { return sender == broker && conn.IsOpen() })
}

// LastRequests returns the arrival time of each node's latest request. It may omit nodes that have sent no request
// within the retention time.
func (in *Inbound) LastRequests() map[kafka.NodeID]time.Time {
	in.mu.Lock()
	defer in.mu.Unlock()
	last := map[kafka.NodeID]time.Time{}
	for _, r := range in.latest {
		if r.at.After(last[r.sender.Node]) {
			last[r.sender.Node] = r.at
		}
	}
	return last
}

// wasRecentlySeen reports whether the node has recently sent a request, even if the connection has been closed since.
func (in *Inbound) wasRecentlySeen(node kafka.NodeID) bool {
	return in.contains(func(_ InboundConn, sender peer.Process) bool { return sender.Node == node })
}

func (in *Inbound) contains(match func(InboundConn, peer.Process) bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	for conn, r := range in.latest {
		if match(conn, r.sender) && time.Since(r.at) <= in.retention {
			return true
		}
	}
	return false
}
