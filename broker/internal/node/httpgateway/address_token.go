package httpgateway

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/locked"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/service"
)

// An address token lets a broker's HTTP services connect on behalf of a user at another address. Without it, ACLs and
// the audit trail would see the broker's address. The client sends the token as its software version (KIP-511), which
// is in the first request of each connection.
//
// A token consists of the issuing broker's ID and a random number. Only the issuer knows the user that a token stands
// for, so other brokers query the issuer. A token is valid for one principal, and it expires with that principal's
// cached HTTP login.
const (
	addressTokenFormat      = extension.AddressTokenPrefix + "%d-%x"
	addressTokenRandomBytes = 16
)

var (
	errUnknownAddressToken = kafka.Errorf(kerr.InvalidRequest, "The address token is invalid or has expired.")
	errWrongTokenPrincipal = errors.New("the connection presented the address token of another principal")
)

// httpUser is the principal and IP address of an HTTP client. HTTP services connect to Kafka on behalf of this client,
// using a token that this broker issues. When another broker asks to verify the token, the response is this struct as
// JSON.
type httpUser struct {
	Principal string     `json:"principal"`
	Addr      netip.Addr `json:"addr"`
	// IsTicket is true for a token that logs in as Principal, and is valid once (ticket.go).
	IsTicket bool `json:"ticket,omitempty"`
}

// addressTokens holds the valid tokens that this node has issued. A token tells a broker the IP address of the HTTP
// client behind a Kafka connection. There is at most one token per cached HTTP login. The zero value is ready for
// concurrent use.
type addressTokens struct {
	valid locked.Map[string, httpUser] // The key is an issued token.
}

// IssueAddressToken returns a new token for an HTTP user and its IP address. An HTTP service presents the token to
// brokers to prove that it connects on behalf of that user. The token expires when ctx ends.
func (g *Gateway) IssueAddressToken(ctx context.Context, principal string, addr netip.Addr) string {
	token := g.issue(httpUser{Principal: principal, Addr: addr})
	context.AfterFunc(ctx, func() { g.tokens.valid.Delete(token) })
	return token
}

func (g *Gateway) issue(user httpUser) string {
	random := make([]byte, addressTokenRandomBytes)
	_, _ = rand.Read(random) // crypto/rand.Read never fails.
	token := fmt.Sprintf(addressTokenFormat, int32(g.config.NodeID), random)
	g.tokens.valid.Store(token, user)
	return token
}

func (v *addressTokens) lookUp(token string) (httpUser, error) {
	user, ok := v.valid.Load(token)
	isUsedTicket := ok && user.IsTicket && !v.valid.Delete(token)
	if !ok || isUsedTicket {
		return httpUser{}, errUnknownAddressToken
	}
	return user, nil
}

// verifyToken returns the HTTP user and IP address for which a token was issued. If another broker issued the token, it
// asks that broker. from is the address of the connection that presented the token.
func (g *Gateway) verifyToken(ctx context.Context, from netip.Addr, token string) (user httpUser, err error) {
	var issuer int32
	var random []byte
	_, err = fmt.Sscanf(token, addressTokenFormat, &issuer, &random)
	if err != nil || len(random) != addressTokenRandomBytes ||
		token != fmt.Sprintf(addressTokenFormat, issuer, random) {
		return user, errUnknownAddressToken
	}
	if issuer == int32(g.config.NodeID) {
		return g.tokens.lookUp(token)
	}
	err = g.askIssuer(ctx, from, issuer, token, &user)
	return user, err
}

// askIssuer sends a query about a token to the broker that has issued it, and decodes the response into result. from is
// the address of the client that has presented the token.
func (g *Gateway) askIssuer(ctx context.Context, from netip.Addr, issuer int32, query string, result any) error {
	// Limit the number of concurrent token verification requests to other brokers, because any client can trigger one.
	// A pending request may be canceled to make room for another client's request. Otherwise tokens issued by an
	// unresponsive broker could use up the whole limit.
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	client := fair.Client{Addr: from, Revoke: revoke, Stats: &g.rejections}
	slot, err := g.relay.tokenChecks.Acquire(fair.NewContext(ctx, client), 1)
	if err != nil {
		return err
	}
	defer slot.Release()
	response, err := g.relay.send(ctx, issuer, []byte(query))
	if err != nil {
		return service.Cause(ctx, err)
	}
	return json.Unmarshal(response, result)
}

// WithAddressTokens wraps the ApiVersions handler in table so that it verifies address tokens. An HTTP service sends
// such a token to tell the broker the IP address of an HTTP user. WithAddressTokens modifies and returns table.
func (g *Gateway) WithAddressTokens(table []api.API) []api.API {
	for i, row := range table {
		if row.Key != kmsg.ApiVersions {
			continue
		}
		table[i].Handle = func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			// Reject ApiVersions requests below version 3 from the Kafka client of the HTTP services. That client falls
			// back to older versions after connection resets. Older versions lack the ClientSoftwareVersion field,
			// which carries the token for the HTTP user's IP address. Without the token, ACLs would be checked against
			// the broker's own address.
			if rc.ClientID == service.Software && rc.Version < 3 {
				return rc.Reject(req, kerr.InvalidRequest)
			}
			r := req.(*kmsg.ApiVersionsRequest)
			token := r.ClientSoftwareVersion
			hasToken := r.ClientSoftwareName == service.Software &&
				strings.HasPrefix(token, extension.AddressTokenPrefix)
			if hasToken && !rc.OnControllerListener {
				user, err := g.verifyToken(ctx, rc.Conn.IP(), token)
				if err != nil {
					rc.Conn.LogClientError("Cannot verify a connection that claims to act for an HTTP user",
						rc.ClientID, err)
					return rc.Reject(req, kerr.InvalidRequest)
				}
				rc.Conn.ClientHost = network.ClientHost(user.Addr)
				rc.Conn.RequiredPrincipal = user.Principal
				r.ClientSoftwareVersion = service.SoftwareVersion
			}
			return row.Handle(ctx, rc, req)
		}
	}
	return table
}

// CheckTokenPrincipal returns a handler that closes a connection whose authenticated principal differs from the
// principal of its address token. verifyToken cannot check this, because the token arrives in the ApiVersions request,
// before SASL authentication.
func CheckTokenPrincipal(next network.Handler) network.Handler { return addressTokenGate{next} }

type addressTokenGate struct{ next network.Handler }

// Handle implements network.Handler.
func (g addressTokenGate) Handle(ctx context.Context, r *network.Request) {
	if principal := r.Conn.RequiredPrincipal; principal != "" && principal != r.Conn.Principal() {
		r.Close(errWrongTokenPrincipal)
		return
	}
	g.next.Handle(ctx, r)
}
