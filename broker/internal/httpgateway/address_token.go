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

// httpUser is the user that an address token stands for. Its JSON form is the issuer's response to another broker.
type httpUser struct {
	Principal string     `json:"principal"`
	Addr      netip.Addr `json:"addr"`
}

// addressTokens holds the valid tokens that this node has issued. The limit on cached HTTP logins bounds their number.
// The zero value is ready for concurrent use.
type addressTokens struct {
	valid sync.Map // Maps each address token to its httpUser.
}

// IssueAddressToken returns a new address token for a user at an address. The token expires when ctx ends.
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

// verifyToken returns the user that an address token stands for. It queries the issuer if that is another broker. from
// is the address of the connection that presented the token.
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
	// Any client can present an address token, so the number of connections to issuers must be bounded. The slots are
	// revocable because a client can name an issuer that does not respond.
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

// WithAddressTokens wraps the ApiVersions handler in table so that it verifies address tokens. It modifies and returns
// table.
func (g *Gateway) WithAddressTokens(table []api.API) []api.API {
	for i, row := range table {
		if row.Key != kmsg.ApiVersions {
			continue
		}
		table[i].Handle = func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			// After connection resets, the client of the HTTP services falls back to a version that cannot carry a
			// token. Reject that version, or the connection would run with the broker's address.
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

// CheckTokenPrincipal returns a handler that closes a connection if its principal is not the one that its address token
// was issued for. verifyToken cannot check this, because ApiVersions precedes the SASL login.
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
