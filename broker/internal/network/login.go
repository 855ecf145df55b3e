package network

import (
	"context"
	"net/netip"
	"time"
)

// Framing is how the frames of a client that logs in differ from requests. The zero value is not at all.
type Framing struct {
	// MaxBytes, if not 0, stands for Limits.MaxRequestBytes where it is less.
	MaxBytes int
	// Raw frames have no header, nor have their answers: the tokens after version 0 of SaslHandshake.
	// They come to the handler as the Body of a SaslAuthenticate, and are answered with Parts.
	Raw bool
}

// SetFraming counts from the next frame on. Only Options.Login and Handler.Handle may call it.
func (c *Conn) SetFraming(f Framing) { c.framing = f }

// IP is the client's address; zero in a network without addresses.
func (c *Conn) IP() netip.Addr { return c.ip }

// ByToken tells that the client has logged in with a delegation token of its Principal.
func (c *Conn) ByToken() bool { return c.byToken.Load() }

// MarkByToken makes ByToken true for good.
func (c *Conn) MarkByToken() { c.byToken.Store(true) }

// Evict ends the connection of a client whose credential has been revoked. No further request is read. Requests in
// flight still get their responses, and long polls get them at once. Evict may be called from any goroutine.
func (c *Conn) Evict() {
	c.mu.Lock()
	if c.phase.Load() < closing {
		c.reason = ClosedAuthentication
		c.hurryLocked()
	}
	c.mu.Unlock()
	c.drain()
}

// Dismiss ends the connection of a client that is not, or no longer, logged in. Nothing more is read.
// After the delay the client gets its last answer, unless that has no Message, and then the end of
// the stream. It is called in Handle, in place of Respond.
func (r *Request) Dismiss(last Response, delay time.Duration) {
	c := r.Conn
	r.Release()
	c.mu.Lock()
	c.reason = ClosedAuthentication
	c.mu.Unlock()
	c.drain()
	ctx, cancel := context.WithTimeout(c.ctx, delay)
	context.AfterFunc(ctx, func() {
		cancel()
		r.complete(last, last.Message != nil)
	})
}
