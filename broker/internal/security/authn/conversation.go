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
	initial state = iota
	awaitingHandshake
	authenticating
	authenticated
	// optional is the state on an inter-broker listener without SASL, until the client offers a ticket.
	optional
)

// conversation is the SASL state of one connection. Only the goroutine that serves the connection may use it.
type conversation struct {
	logins   *Logins
	listener *listener
	apis     network.Handler

	state     state
	mechanism *mechanism
	// These fields are used while the SASL exchange is in progress. raw is true if SASL messages arrive without Kafka
	// request headers. rejection is the authentication failure that was already sent to the client, if any. Every
	// further message gets the same failure.
	exchange  sasl.Exchange
	raw       bool
	rejection *sasl.Rejection
	// principal is empty until the first successful login. expires is zero if the session never expires.
	principal string
	expires   time.Time
	// kerberosEnds is the sasl.Identity.KerberosEnds of the last login.
	kerberosEnds time.Time
	// session tracks the login so that the connection can be closed when its SCRAM credential or delegation token is
	// revoked. It is nil for other credentials.
	session *session
}

// Handle implements network.Handler.
func (c *conversation) Handle(ctx context.Context, r *network.Request) {
	switch key := kmsg.Key(r.Header.Key); {
	case c.state == optional && !offersTicket(r):
		c.apis.Handle(ctx, r)
	case c.state == authenticated:
		c.serve(ctx, r)
	case c.state == authenticating && key == kmsg.SASLAuthenticate:
		c.authenticate(ctx, r)
	case c.state != authenticating && key == kmsg.SASLHandshake:
		c.handshake(r)
	case c.state == initial && key == kmsg.ApiVersions:
		unnamed := r.Header.Version < 3
		c.apis.Handle(ctx, r)
		if unnamed || r.Conn.Software().Name != "" {
			// If ApiVersions was rejected, the state stays the same so that the client can retry.
			c.state = awaitingHandshake
		}
	default:
		c.rejectRequest(r)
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
		r.Conn.LogClientError("Closing connection whose session has expired",
			r.Header.ClientID, ErrExpired, "principal", loglimit.Source(c.principal))
		c.logins.o.Observe(c.event(r, c.principal, ErrExpired))
		r.RespondAndClose(network.Response{}, 0)
	}
}

// managesTokens reports whether an API creates, changes or reveals delegation tokens.
//
// Differs from Kafka: if a user's password has changed since the login, a delegation token request closes the
// connection. Otherwise an attacker with a leaked password could still obtain a token after the password was changed.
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
		c.reject(r, resp, &sasl.Rejection{
			Reason: fmt.Sprintf("the client requested the unsupported mechanism %.40q", req.Mechanism),
			Hint: "set the client's sasl.mechanism to " + c.enabledMechanisms() +
				", or add its mechanism to sasl.enabled.mechanisms",
		})
		return
	case c.mechanism != nil && chosen != c.mechanism:
		c.reportFailure(r, &sasl.Rejection{
			Reason: "the client tried to change the mechanism to " + chosen.name,
			Hint:   "open a new connection to use another mechanism",
		})
	default:
		c.exchange = c.logins.begin(chosen, r.Conn)
		c.mechanism = chosen
	}
	c.state = authenticating
	c.raw = req.Version == 0
	r.Conn.SetFraming(network.Framing{MaxBytes: c.listener.settings.MaxReceiveSize, Raw: c.raw})
	r.Respond(network.Response{Message: resp})
}

func (c *conversation) enabledMechanisms() string {
	return strings.Join(c.listener.settings.EnabledMechanisms, " or ")
}

// authenticate processes one SASL message from the client.
func (c *conversation) authenticate(ctx context.Context, r *network.Request) {
	req := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: r.Body}
	if !c.raw {
		var ok bool
		if req, ok = decode[*kmsg.SASLAuthenticateRequest](c, r); !ok {
			return
		}
	}
	step := c.step(ctx, r.Conn, req.SASLAuthBytes)
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	resp.SASLAuthBytes = step.Response
	resp.ErrorMessage = new("")
	switch {
	case step.Rejection != nil && step.Response == nil:
		c.reject(r, protocol.ErrorResponse(req, c.authenticationError(step.Rejection)), step.Rejection)
		return
	case step.Rejection != nil:
		// Log the failed login now instead of at the client's next SASL message, because many clients disconnect
		// without sending one.
		c.reportFailure(r, step.Rejection)
	case step.Identity != nil:
		resp.SessionLifetimeMillis = c.startSession(r, step.Identity).Milliseconds()
	}
	switch {
	case !c.raw:
		r.Respond(network.Response{Message: resp})
	case step.Response == nil:
		r.RespondNothing()
	default:
		r.Respond(network.Response{Parts: []network.Part{{Bytes: step.Response}}})
	}
}

func (c *conversation) step(ctx context.Context, conn *network.Conn, message []byte) sasl.Step {
	if c.rejection != nil {
		return sasl.Step{Rejection: c.rejection}
	}
	step := c.exchange(ctx, message)
	if step.Identity == nil {
		return step
	}
	if rejection := c.accept(ctx, conn, step.Identity); rejection != nil {
		return sasl.Step{Rejection: rejection}
	}
	return step
}

// accept decides whether a client that the SASL mechanism has authenticated may use the connection. If so, it arranges
// for the connection to be closed when the client's credential is revoked.
func (c *conversation) accept(ctx context.Context, conn *network.Conn, identity *sasl.Identity) *sasl.Rejection {
	if c.principal != "" && identity.Principal != c.principal {
		dotted := func(principal string) string { return strings.Replace(principal, ":", ".", 1) }
		return &sasl.Rejection{
			Message: fmt.Sprintf("Cannot change principals during re-authentication from %.256s: %.256s",
				dotted(c.principal), dotted(identity.Principal)),
			Reason: fmt.Sprintf("the client tried to re-authenticate as %.256s", identity.Principal),
			Hint:   "open a new connection to use another principal",
		}
	}
	if c.mechanism.isTicket() {
		// The user's own login has passed these checks, and the HTTP service ends its connections at a revocation.
		return nil
	}
	if rejection := c.logins.checkNodePrincipal(c.mechanism.name, identity); rejection != nil {
		return rejection
	}
	next, rejection := c.logins.sessions.add(ctx, conn, c.mechanism.name, identity)
	if rejection != nil {
		return rejection
	}
	if c.session != nil {
		c.session.stop()
		c.logins.sessions.remove(c.session)
	}
	c.session = next
	return nil
}

// startSession starts an authenticated session and returns its lifetime. It returns 0 if the session never expires or
// has already expired.
func (c *conversation) startSession(r *network.Request, identity *sasl.Identity) time.Duration {
	now := time.Now()
	c.expires = identity.Expires
	c.kerberosEnds = identity.KerberosEnds
	if limit := c.mechanism.maxReauth; limit > 0 && (c.expires.IsZero() || c.expires.Sub(now) > limit) {
		c.expires = now.Add(limit)
	}
	r.Conn.SetPrincipal(identity.Principal)
	if identity.TokenID != "" || c.mechanism.isTicket() {
		// A ticket must not be traded for a delegation token, which could outlive the user's credential.
		r.Conn.MarkDelegationTokenUsed()
	}
	r.Conn.SetFraming(network.Framing{})
	c.logins.o.Observe(c.event(r, identity.Principal, nil))
	c.state = authenticated
	c.principal = identity.Principal
	c.exchange = nil
	return max(c.expires.Sub(now), 0)
}

// authenticationError returns the authentication error that is sent to the client.
func (c *conversation) authenticationError(rejection *sasl.Rejection) error {
	during := "authentication"
	if c.principal != "" {
		during = "re-authentication"
	}
	general := "Authentication failed during " + during + " due to invalid credentials with SASL mechanism " +
		c.mechanism.name
	return &kafka.Error{Code: kerr.SaslAuthenticationFailed, Message: cmp.Or(rejection.Message, general)}
}

// maxUnexpectedBytes limits the size of unexpected requests that are decoded only to build their error response, which
// can be many times larger than the request.
const maxUnexpectedBytes = 4 << 10

// rejectRequest closes the connection of a client that sends a request that is not allowed in the current
// authentication state.
func (c *conversation) rejectRequest(r *network.Request) {
	var resp kmsg.Response
	if c.state == authenticating && r.Size <= maxUnexpectedBytes {
		if req, err := protocol.Decode(r.Header, r.Body); err == nil {
			resp = protocol.ErrorResponse(req, kerr.IllegalSaslState)
		}
	}
	c.reject(r, resp, &sasl.Rejection{
		Reason: "the client sent " + protocol.KeyName(r.Header.Key) + " without authenticating",
		Hint: fmt.Sprintf(
			"set the client's security.protocol to %v and its sasl.mechanism to %s, and configure its credentials",
			c.listener.SecurityProtocol, c.enabledMechanisms()),
	})
}

// decode decodes a SASL request. If the request is malformed, decode fails the authentication and returns false.
func decode[Req kmsg.Request](c *conversation, r *network.Request) (req Req, ok bool) {
	decoded, err := protocol.Decode(r.Header, r.Body)
	if err != nil {
		c.reject(r, nil, &sasl.Rejection{
			Reason: err.Error(),
			Hint:   "use a client that negotiates protocol versions with ApiVersions",
		})
		return req, false
	}
	return decoded.(Req), true
}

// reject fails the authentication and closes the connection after the configured delay. It first sends resp, unless
// resp is nil or the exchange uses raw frames.
func (c *conversation) reject(r *network.Request, resp kmsg.Response, rejection *sasl.Rejection) {
	c.reportFailure(r, rejection)
	if c.raw && c.state == authenticating {
		resp = nil
	}
	// Measure the delay from the arrival of the request, so that the response time does not reveal the reason for the
	// failure.
	r.RespondAndClose(network.Response{Message: resp}, c.listener.settings.FailedDelay-time.Since(r.ReceivedAt))
}

// reportFailure logs and records the first authentication failure of the connection, and ignores later ones.
func (c *conversation) reportFailure(r *network.Request, rejection *sasl.Rejection) {
	if c.rejection != nil {
		return
	}
	c.rejection = rejection
	e := c.event(r, c.principal, rejection)
	if rejection.User != "" {
		e.Principal = fmt.Sprintf("User:%.256s", rejection.User)
	}
	r.Conn.LogClientError("Failed authentication",
		e.ClientID, rejection, "mechanism", e.Mechanism, "principal", loglimit.Source(e.Principal))
	c.logins.o.Observe(e)
}

func (c *conversation) event(r *network.Request, principal string, err error) Event {
	e := Event{
		Conn:             r.Conn,
		ClientID:         r.Header.ClientID,
		Principal:        principal,
		Reauthentication: c.principal != "",
		Legacy:           r.Header.Version == 0,
		Err:              err,
	}
	if c.mechanism != nil {
		e.Mechanism = c.mechanism.name
	}
	return e
}
