package network

import (
	"context"
	"crypto/x509"
	"net/netip"
	"time"

	"moldau.dev/moldau/internal/base/atomicptr"
)

// Framing describes the format of the frames that a client sends during SASL authentication. The zero value selects the
// format of ordinary Kafka requests.
type Framing struct {
	// MaxBytes overrides Limits.MaxRequestBytes if it is positive and smaller.
	MaxBytes int
	// Raw indicates that requests and responses have no header, like the SASL tokens that follow SaslHandshake version
	// 0. The handler receives such a frame as the Body of a SaslAuthenticate request and must respond with Parts.
	Raw bool
}

// SetFraming sets the framing, starting with the next frame. Only Options.WrapHandler and Handler.Handle may call it.
func (c *Conn) SetFraming(f Framing) { c.framing = f }

// IP returns the client's IP address, or the zero Addr if the network has no IP addresses.
func (c *Conn) IP() netip.Addr { return c.ip }

// Handler returns the connection's handler, which is the result of Options.WrapHandler if that is set.
func (c *Conn) Handler() Handler { return c.handler }

// Certificates returns the chain that the client has presented in the TLS handshake, or nil.
func (c *Conn) Certificates() []*x509.Certificate {
	if chain := atomicptr.Load(&c.certificates); chain != nil {
		return *chain
	}
	return nil
}

// UsesDelegationToken reports whether the client authenticated with a delegation token.
func (c *Conn) UsesDelegationToken() bool { return c.usesDelegationToken.Load() }

// MarkDelegationTokenUsed records permanently that the client authenticated with a delegation token.
func (c *Conn) MarkDelegationTokenUsed() { c.usesDelegationToken.Store(true) }

// Evict ends the connection of a client whose credential has been revoked. No further request is read. Requests in
// flight still get their responses, and long polls get them at once. Evict may be called from any goroutine.
func (c *Conn) Evict() { c.evict(ClosedAuthentication) }

func (c *Conn) evict(reason CloseReason) {
	c.mu.Lock()
	if c.phase.Load() < phaseClosing {
		c.reason = reason
		c.forceCompleteLocked()
	}
	c.mu.Unlock()
	c.Drain()
}

// RespondAndClose is called instead of Respond if the client has failed authentication or its SASL session has expired.
// The server reads no further request. After the given delay, it sends the final response, unless last.Message is nil,
// and closes the connection.
func (r *Request) RespondAndClose(last Response, delay time.Duration) {
	c := r.Conn
	r.Release()
	c.mu.Lock()
	c.reason = ClosedAuthentication
	c.mu.Unlock()
	c.Drain()
	ctx, cancel := context.WithTimeout(c.ctx, delay)
	context.AfterFunc(ctx, func() {
		cancel()
		r.complete(last, last.Message != nil)
	})
}
