package records

import (
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/network"
)

const (
	// reconnectDelay is the time that the other brokers get to learn the new leaders. A client that receives the old
	// leaders would not ask again for several seconds.
	reconnectDelay = 100 * time.Millisecond
	// reconnectPeriod is how long connections are closed. After that, the clients' own timeouts have expired.
	reconnectPeriod = 30 * time.Second
	// franzGo is the software name with which franz-go identifies itself (KIP-511).
	franzGo = "kgo"
)

// Reconnector makes franz-go clients refresh their metadata after a frozen broker has been fenced. The zero value is
// ready to use, and it is safe for concurrent use.
//
// The protocol cannot push metadata to a client, and a frozen broker sends no errors. franz-go, however, requests
// metadata when any Produce or Fetch request fails, and it aborts its requests to brokers that are no longer listed.
// Closing a connection between two requests triggers this. It causes no duplicates, because the broker responds to
// every request that it has read. The Java client would gain nothing, because it waits for its requests in any case.
//
// Differs from Kafka: after a broker that hangs has been fenced, the other brokers close each producer and consumer
// connection of franz-go once, so that the client finds the new leaders. With Kafka, the client waits for its request
// timeout.
type Reconnector struct {
	// since is the time from which older connections are closed, or nil if there has been no recent failover.
	since atomic.Pointer[time.Time]
}

// Begin starts to close the current connections, each after its next Produce or Fetch request.
func (r *Reconnector) Begin() { r.since.Store(new(time.Now().Add(reconnectDelay))) }

// closeAfterResponse closes conn after its current requests if that is due. The caller must not pass the connection of
// a producer with acks=0, which would not notice that its further requests are discarded.
func (r *Reconnector) closeAfterResponse(conn *network.Conn) {
	if r == nil {
		return
	}
	since := r.since.Load()
	if since == nil {
		return
	}
	switch elapsed := time.Since(*since); {
	case elapsed > reconnectPeriod:
		r.since.CompareAndSwap(since, nil)
	case elapsed >= 0 && conn.OpenedAt.Before(*since) && conn.Software().Name == franzGo:
		conn.Drain()
	}
}
