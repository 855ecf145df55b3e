package httpgateway

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/fair"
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
	addressTokenPrefix      = extension.AddressTokenPrefix
	addressTokenFormat      = addressTokenPrefix + "%d-%x"
	addressTokenRandomBytes = 16
)

var (
	errUnknownAddressToken = kafka.Errorf(kerr.InvalidRequest, "The address token is invalid or has expired.")
	errWrongTokenPrincipal = errors.New("the connection presented the address token of another principal")
)

// httpUser is the principal and IP address of an HTTP user on whose behalf a broker's HTTP service connects to Kafka.
// The broker sends it as JSON when another broker asks it to verify the connection's token.
type httpUser struct {
	Principal string     `json:"principal"`
	Addr      netip.Addr `json:"addr"`
}

// addressTokens holds the valid tokens that this node has issued to convey HTTP users' IP addresses to brokers. The
// limit on cached HTTP logins bounds their number. The zero value is ready for concurrent use.
type addressTokens struct {
	valid sync.Map // Maps each issued token to the HTTP user's principal and IP address.
}

// IssueAddressToken returns a new token with which an HTTP service proves to brokers that it connects for the given
// user and IP address. The token expires when ctx ends.
func (g *Gateway) IssueAddressToken(ctx context.Context, principal string, addr netip.Addr) string {
	random := make([]byte, addressTokenRandomBytes)
	_, _ = rand.Read(random) // crypto/rand.Read never fails.
	token := fmt.Sprintf(addressTokenFormat, int32(g.config.NodeID), random)
	g.tokens.valid.Store(token, httpUser{Principal: principal, Addr: addr})
	context.AfterFunc(ctx, func() { g.tokens.valid.Delete(token) })
	return token
}

func (v *addressTokens) lookUp(token string) (httpUser, error) {
	user, ok := v.valid.Load(token)
	if !ok {
		return httpUser{}, errUnknownAddressToken
	}
	return user.(httpUser), nil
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
	// Limit the concurrent requests that ask other brokers to verify a token, because any client can trigger one. A
	// request can be canceled in favor of another client's, because a token can name a broker that does not respond.
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	client := fair.Client{Addr: from, Revoke: revoke, Stats: &g.rejections}
	slot, err := g.relay.tokenChecks.Acquire(fair.NewContext(ctx, client), 1)
	if err != nil {
		return user, err
	}
	defer slot.Release()
	response, err := g.relay.send(ctx, issuer, []byte(token))
	if err != nil {
		return user, service.Cause(ctx, err)
	}
	err = json.Unmarshal(response, &user)
	return user, err
}

// WithAddressTokens wraps the ApiVersions handler in table so that it verifies the tokens with which HTTP services
// convey their users' IP addresses. It modifies and returns table.
func (g *Gateway) WithAddressTokens(table []api.API) []api.API {
	for i, row := range table {
		if row.Key != kmsg.ApiVersions {
			continue
		}
		table[i].Handle = func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			// Reject ApiVersions before version 3 from the HTTP services' own Kafka client, which falls back to it
			// after connection resets. Those versions cannot carry the token that conveys the HTTP user's address, so
			// ACLs would see the broker's address instead.
			if rc.ClientID == service.Software && rc.Version < 3 {
				return rc.Reject(req, kerr.InvalidRequest)
			}
			r := req.(*kmsg.ApiVersionsRequest)
			token := r.ClientSoftwareVersion
			hasToken := r.ClientSoftwareName == service.Software && strings.HasPrefix(token, addressTokenPrefix)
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

// CheckTokenPrincipal returns a handler that closes a connection if it presented an HTTP user's token but logged in as
// a different principal. verifyToken cannot check this, because the token arrives in ApiVersions, before the SASL
// login.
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
