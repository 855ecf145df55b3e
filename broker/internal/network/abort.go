package network

import (
	"slices"
	"time"
)

// AbortBlocked closes the connections whose goroutine has been blocked for the duration d in a Produce or Fetch request
// or in sending a response. Only a disk or a client that does not read can block it there. The clients learn of the
// closure at once, although the goroutines stay blocked.
func (s *Server) AbortBlocked(d time.Duration) {
	s.abortWhere(d, func(c *Conn) bool {
		handlesRecords := c.tail != nil && c.isPipelined(c.tail.Header.Key)
		return c.runState.Load() != stateIdle && (c.writing || handlesRecords)
	})
}

// AbortWaiting is like AbortBlocked, for all connections whose client has waited for a response for the duration d.
func (s *Server) AbortWaiting(d time.Duration) {
	s.abortWhere(d, func(c *Conn) bool { return c.inFlight > 0 })
}

// AbortSilent closes the connections of the listeners that SilentListeners returns.
func (s *Server) AbortSilent(d time.Duration) {
	silent := s.SilentListeners(d)
	s.abortWhere(d, func(c *Conn) bool { return slices.Contains(silent, c.Listener) })
}

// Abort closes the listeners and all connections. Unlike Shutdown, it does not wait for any handler.
func (s *Server) Abort() {
	s.stopAccepting()
	s.abortWhere(0, func(*Conn) bool { return true })
}

// abortWhere calls matches, with Conn.mu held, for each connection that has had no traffic for the duration d.
func (s *Server) abortWhere(d time.Duration, matches func(*Conn) bool) {
	for _, c := range s.openConns() {
		c.mu.Lock()
		isAborted := c.lastActivity.Load() <= int64(time.Since(s.started)-d) && matches(c)
		c.mu.Unlock()
		if isAborted {
			c.link.abort()
			c.close(ClosedStalled)
		}
	}
}
