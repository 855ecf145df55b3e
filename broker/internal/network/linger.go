package network

import "time"

// A graceful close must not lose responses. If a closed socket has unread data, or receives more, the kernel resets the
// connection and drops the responses that it has not delivered yet. The server therefore first shuts down only the
// sending side, and discards further requests. The client reads its last responses and EOF, and then disconnects.
//
// Many clients do not read from an idle connection, and so never disconnect. The server closes the socket itself after
// the longest of these times that applies:
//
//	lingerProbe   always
//	lingerMax     if the client has sent more data
//	stalledGrace  while the client's host has not acknowledged all responses
//
// The kernel reports unacknowledged data, so stalledGrace applies even if a busy server has not yet read the client's
// latest request. lingerProbe and lingerMax give a proxy or the client's host time to deliver the responses that it has
// already acknowledged.
const (
	lingerProbe = 25 * time.Millisecond
	lingerMax   = 500 * time.Millisecond
)

// beginLinger begins the graceful close of a draining connection whose responses have all been written, and reports
// whether it did so.
func (c *Conn) beginLinger() bool {
	c.mu.Lock()
	drained := c.phase.Load() == phaseDraining && c.inFlight == 0
	if drained {
		c.phase.Store(phaseLingering)
	}
	c.mu.Unlock()
	if !drained {
		return false
	}
	if c.link.closeWrite() != nil {
		c.close(ClosedShutdown)
		return true
	}
	c.lingerStart = time.Since(c.server.started)
	c.stillSending = c.partial.frame != nil || len(c.in.buffered()) > 0
	return true
}

// linger performs one step of the graceful close. It returns false if the connection must wait.
func (c *Conn) linger() bool {
	_, err := c.link.read(c.in.bytes[:])
	wouldBlock := err == errWouldBlock //nolint:errorlint // Links never wrap this error.
	isDisconnected := err != nil && !wouldBlock
	if err == nil {
		c.stillSending = true
	}
	switch {
	case isDisconnected, time.Since(c.server.started)-c.lingerStart >= c.lingerTime():
		c.close(ClosedShutdown)
	case wouldBlock:
		c.setTimer(lingerProbe, c.wake)
		return false
	}
	return true
}

// lingerTime returns how long the connection stays open after its last response was written.
func (c *Conn) lingerTime() time.Duration {
	switch {
	case c.link.isDelivering():
		return stalledGrace
	case c.stillSending:
		return lingerMax
	default:
		return lingerProbe
	}
}
