package network

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/atomicptr"
)

// sweepsPerIdle is the number of checks for idle connections per connections.max.idle.ms. An idle connection is
// therefore closed with a delay of at most one sixteenth of the timeout. Read deadlines would be exact, but would cost
// a timer update per request.
const (
	sweepsPerIdle    = 16
	minSweepInterval = 10 * time.Millisecond
	maxSweepInterval = time.Minute
	// sweepPause is the minimum delay before an extra check for idle connections. Events can trigger such checks
	// between the periodic ones. The delay limits their cost, because each check visits every connection.
	sweepPause = 100 * time.Millisecond
	// fdPressureInterval is the interval between checks for idle connections while the number of connections is close
	// to the limit on open files. fdPressureMinIdle is how long a connection must have been idle to be closed in that
	// situation. It is longer than the heartbeat interval of group members.
	fdPressureInterval = time.Second
	fdPressureMinIdle  = 5 * time.Second
)

// sweepIdle runs the sweeper until the server stops. The sweeper closes connections on which the server has waited for
// the client for connections.max.idle.ms, because the client sends nothing, stops in the middle of a frame, or does not
// read its response.
//
// Differs from Kafka: a connection with a request in progress, such as a JoinGroup that waits for a slow rebalance,
// does not count as idle for connections.max.idle.ms. If its client disconnects in the meantime, the request is
// canceled.
func (s *Server) sweepIdle() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for swept := (time.Time{}); ; swept = time.Now() {
		select {
		case <-timer.C:
		case <-s.sweeperWake:
			select {
			case <-time.After(sweepPause - time.Since(swept)):
			case <-s.stop:
				return
			}
		case <-s.stop:
			return
		}
		idle := atomicptr.Load(&s.limits).ConnectionsMaxIdle
		interval := maxSweepInterval
		s.closeDisconnected()
		if idle > 0 {
			s.closeIdle(time.Now(), idle, ClosedIdle)
			interval = min(max(idle/sweepsPerIdle, minSweepInterval), maxSweepInterval)
		}
		if s.memory.hasWaiters() {
			s.closeStalled(time.Now())
			interval = min(interval, stallInterval)
		}
		if excess := s.quotas.fdExcess(); excess > 0 {
			s.evictIdle(time.Now(), excess)
			interval = min(interval, fdPressureInterval)
		}
		timer.Reset(interval)
	}
}

func (s *Server) closeIdle(now time.Time, idle time.Duration, reason CloseReason) {
	for _, c := range s.openConns() {
		if since, ok := c.idleSince(); ok && now.Sub(since) >= idle {
			c.close(reason)
		}
	}
}

// evictIdle closes up to excess idle connections, starting with the connection that has been idle longest. Clients
// reconnect when they need to.
func (s *Server) evictIdle(now time.Time, excess int) {
	type idleConn struct {
		conn  *Conn
		since time.Time
	}
	var idle []idleConn
	for _, c := range s.openConns() {
		since, waitingForClient := c.idleSince()
		if waitingForClient && now.Sub(since) >= fdPressureMinIdle && c.phase.Load() == phaseOpen &&
			!s.quotas.isProtected(c.Listener) {
			idle = append(idle, idleConn{c, since})
		}
	}
	slices.SortFunc(idle, func(a, b idleConn) int { return a.since.Compare(b.since) })
	idle = idle[:min(excess, len(idle))]
	if len(idle) == 0 {
		return
	}
	s.logOpenFilesLimit("Closing the longest-idle connections because the process is close to its limit on open files",
		"closed", len(idle))
	for _, i := range idle {
		i.conn.close(ClosedForOpenFiles)
	}
}

// closeDisconnected closes connections whose clients disconnected while a request was in progress. Other connections
// detect a disconnect on their next read or write.
func (s *Server) closeDisconnected() {
	for _, c := range s.openConns() {
		if _, waitingForClient := c.idleSince(); !waitingForClient && c.peerClosed.Load() {
			c.close(ClosedByClient)
		}
	}
}

// evictForInterBroker restores max.connections after an inter-broker connection was admitted above the limit. It closes
// the longest-idle connections of the other listeners.
func (s *Server) evictForInterBroker() {
	excess := s.quotas.excessConnections()
	if excess == 0 {
		return
	}
	conns := slices.DeleteFunc(s.openConns(), func(c *Conn) bool {
		return c.phase.Load() >= phaseClosing || s.quotas.isProtected(c.Listener)
	})
	slices.SortFunc(conns, func(a, b *Conn) int { return int(a.lastActivity.Load() - b.lastActivity.Load()) })
	for _, c := range conns[:min(excess, len(conns))] {
		c.close(ClosedForInterBroker)
	}
}
