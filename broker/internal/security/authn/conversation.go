package authn

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
)

type state uint8

const (
	greeting state = iota
	choosing
	proving
	admitted
)

// conversation is the login of one connection. It belongs to whoever serves that.
type conversation struct {
	logins   *Logins
	listener *listener
	apis     network.Handler

	state     state
	mechanism *mechanism
	// While proving: the exchange, whether its frames are raw, and a refusal that has been reported
	// and is the answer to whatever comes.
	exchange sasl.Exchange
	raw      bool
	doom     *sasl.Refusal
	// principal is empty until the first login; expires is zero for a session without end.
	principal string
	expires   time.Time
	// session is nil unless the credential of the latest login is in the metadata.
	session *session
}

// Handle implements network.Handler.
func (c *conversation) Handle(ctx context.Context, r *network.Request) {
	switch key := kmsg.Key(r.Header.Key); {
	case c.state == admitted:
		c.serve(ctx, r)
	case c.state == proving && key == kmsg.SASLAuthenticate:
		c.prove(ctx, r)
	case c.state != proving && key == kmsg.SASLHandshake:
		c.handshake(r)
	case c.state == greeting && key == kmsg.ApiVersions:
		unnamed := r.Header.Version < 3
		if c.apis.Handle(ctx, r); unnamed || r.Conn.Software().Name != "" { // Else it was refused, and may be tried again.
			c.state = choosing
		}
	default:
		c.refuseRequest(r)
	}
}

func (c *conversation) serve(ctx context.Context, r *network.Request) {
	switch key := kmsg.Key(r.Header.Key); {
	case managesTokens(key) && c.session != nil && c.session.passwordChanged(c.logins.o.Image()):
		r.Close(errPasswordChanged)
	case c.expires.IsZero():
		c.apis.Handle(ctx, r)
	case key == kmsg.SASLHandshake:
		c.handshake(r)
	case r.ReceivedAt.Before(c.expires):
		c.apis.Handle(ctx, r)
	default:
		r.Conn.Blame("Closing connection whose session has expired", r.Header.ClientID, ErrExpired, "principal", loglimit.Source(c.principal))
		c.logins.o.Observe(c.event(r, c.principal, ErrExpired))
		r.Dismiss(network.Response{}, 0)
	}
}

// managesTokens reports whether an API creates, changes or reveals delegation tokens.
//
// Differs from Kafka: a connection that logged in with a previous password is closed when it sends such a request.
// Otherwise a leaked password could be exchanged for a token after it has been replaced.
func managesTokens(key kmsg.Key) bool {
	return key >= kmsg.CreateDelegationToken && key <= kmsg.DescribeDelegationToken
}

func (c *conversation) handshake(r *network.Request) {
	req, ok := decode[*kmsg.SASLHandshakeRequest](c, r)
	if !ok {
		return
	}
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = c.listener.settings.EnabledMechanisms
	switch chosen := c.listener.mechanisms[req.Mechanism]; {
	case chosen == nil:
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		c.refuse(r, resp, &sasl.Refusal{
			Reason: fmt.Sprintf("the client wants the mechanism %.40q", req.Mechanism),
			Hint:   "set its sasl.mechanism to " + c.offer() + ", or add its own to sasl.enabled.mechanisms",
		})
		return
	case c.mechanism != nil && chosen != c.mechanism:
		c.report(r, &sasl.Refusal{Reason: "the client wants to change the mechanism to " + chosen.name, Hint: "have it open a new connection for that"})
	default:
		c.mechanism, c.exchange = chosen, chosen.server.Begin(r.Conn.IP())
	}
	c.state, c.raw = proving, req.Version == 0
	r.Conn.SetFraming(network.Framing{MaxBytes: c.listener.settings.MaxReceiveSize, Raw: c.raw})
	r.Respond(network.Response{Message: resp})
}

func (c *conversation) offer() string {
	return strings.Join(c.listener.settings.EnabledMechanisms, " or ")
}

// prove takes one message of the mechanism.
func (c *conversation) prove(ctx context.Context, r *network.Request) {
	req := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: r.Body}
	if !c.raw {
		var ok bool
		if req, ok = decode[*kmsg.SASLAuthenticateRequest](c, r); !ok {
			return
		}
	}
	step := c.step(ctx, r.Conn, req.SASLAuthBytes)
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	resp.SASLAuthBytes, resp.ErrorMessage = step.Answer, new("")
	switch {
	case step.Refusal != nil && step.Answer == nil:
		c.refuse(r, protocol.ErrorResponse(req, c.failure(step.Refusal)), step.Refusal)
		return
	case step.Refusal != nil:
		c.report(r, step.Refusal) // Now: many clients hang up instead of saying more.
	case step.Identity != nil:
		resp.SessionLifetimeMillis = c.admit(r, step.Identity).Milliseconds()
	}
	switch {
	case !c.raw:
		r.Respond(network.Response{Message: resp})
	case step.Answer == nil:
		r.RespondNothing()
	default:
		r.Respond(network.Response{Parts: []network.Part{{Bytes: step.Answer}}})
	}
}

func (c *conversation) step(ctx context.Context, conn *network.Conn, message []byte) sasl.Step {
	if c.doom != nil {
		return sasl.Step{Refusal: c.doom}
	}
	step := c.exchange(ctx, message)
	if step.Identity == nil {
		return step
	}
	if refusal := c.accept(ctx, conn, step.Identity); refusal != nil {
		return sasl.Step{Refusal: refusal}
	}
	return step
}

// accept decides whether an identity that the mechanism has verified may use the connection. If so, the connection is
// from then on closed when the identity's credential is revoked.
func (c *conversation) accept(ctx context.Context, conn *network.Conn, who *sasl.Identity) *sasl.Refusal {
	if c.principal != "" && who.Principal != c.principal {
		dotted := func(principal string) string { return strings.Replace(principal, ":", ".", 1) }
		return &sasl.Refusal{
			Message: fmt.Sprintf("Cannot change principals during re-authentication from %.256s: %.256s",
				dotted(c.principal), dotted(who.Principal)),
			Reason: fmt.Sprintf("the client wants to become %.256s", who.Principal),
			Hint:   "have it open a new connection for that",
		}
	}
	if refusal := c.logins.checkNodePrincipal(c.mechanism.name, who); refusal != nil {
		return refusal
	}
	next, refusal := c.logins.sessions.add(ctx, conn, c.mechanism.name, who)
	if refusal != nil {
		return refusal
	}
	if c.session != nil {
		c.session.stop()
		c.logins.sessions.remove(c.session)
	}
	c.session = next
	return nil
}

// admit begins a session and gives how long it lasts; 0 if it has no end, or is over already.
func (c *conversation) admit(r *network.Request, who *sasl.Identity) time.Duration {
	now := time.Now()
	c.expires = who.Expires
	if limit := c.mechanism.maxReauth; limit > 0 && (c.expires.IsZero() || c.expires.Sub(now) > limit) {
		c.expires = now.Add(limit)
	}
	r.Conn.SetPrincipal(who.Principal)
	if who.TokenID != "" {
		r.Conn.MarkByToken()
	}
	r.Conn.SetFraming(network.Framing{})
	c.logins.o.Observe(c.event(r, who.Principal, nil))
	c.state, c.principal, c.exchange = admitted, who.Principal, nil
	return max(c.expires.Sub(now), 0)
}

// failure is what the client is told.
func (c *conversation) failure(refusal *sasl.Refusal) error {
	during := "authentication"
	if c.principal != "" {
		during = "re-authentication"
	}
	general := "Authentication failed during " + during + " due to invalid credentials with SASL mechanism " + c.mechanism.name
	return &kafka.Error{Code: kerr.SaslAuthenticationFailed, Message: cmp.Or(refusal.Message, general)}
}

// maxStrayBytes bounds the requests that are decoded only to be refused in their own form, which may
// be many times as large.
const maxStrayBytes = 4 << 10

// refuseRequest ends a client that asks for something out of turn.
func (c *conversation) refuseRequest(r *network.Request) {
	var resp kmsg.Response
	if c.state == proving && r.Size <= maxStrayBytes {
		if req, err := protocol.Decode(r.Header, r.Body); err == nil {
			resp = protocol.ErrorResponse(req, kerr.IllegalSaslState)
		}
	}
	c.refuse(r, resp, &sasl.Refusal{
		Reason: "the client sends " + protocol.KeyName(r.Header.Key) + " without having logged in",
		Hint:   fmt.Sprintf("set its security.protocol to %v, its sasl.mechanism to %s, and give it credentials", c.listener.SecurityProtocol, c.offer()),
	})
}

// decode refuses what cannot be read.
func decode[Req kmsg.Request](c *conversation, r *network.Request) (req Req, ok bool) {
	decoded, err := protocol.Decode(r.Header, r.Body)
	if err != nil {
		c.refuse(r, nil, &sasl.Refusal{Reason: err.Error(), Hint: "use a client that asks with ApiVersions what is spoken here"})
		return req, false
	}
	return decoded.(Req), true
}

// refuse ends the connection, late, and with an answer if there is one and a place for it.
func (c *conversation) refuse(r *network.Request, resp kmsg.Response, refusal *sasl.Refusal) {
	if c.report(r, refusal); c.raw && c.state == proving {
		resp = nil
	}
	// From the request on: how long it took to find and to log the reason must not show.
	r.Dismiss(network.Response{Message: resp}, c.listener.settings.FailedDelay-time.Since(r.ReceivedAt))
}

// report tells of the connection's first refusal, which is final.
func (c *conversation) report(r *network.Request, refusal *sasl.Refusal) {
	if c.doom != nil {
		return
	}
	c.doom = refusal
	e := c.event(r, c.principal, refusal)
	if refusal.User != "" {
		e.Principal = fmt.Sprintf("User:%.256s", refusal.User)
	}
	r.Conn.Blame("Failed authentication", e.ClientID, refusal, "mechanism", e.Mechanism, "principal", loglimit.Source(e.Principal))
	c.logins.o.Observe(e)
}

func (c *conversation) event(r *network.Request, principal string, err error) Event {
	e := Event{Conn: r.Conn, ClientID: r.Header.ClientID, Principal: principal, Again: c.principal != "", Legacy: r.Header.Version == 0, Err: err}
	if c.mechanism != nil {
		e.Mechanism = c.mechanism.name
	}
	return e
}
