package broker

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
// the audit trail would see the broker's address. The client sends it as its software version (KIP-511), which is in
// the first request of each connection.
//
// A token consists of the issuing broker's ID and a random number. Only the issuer knows what it stands for, so other
// brokers ask the issuer. It is valid for one principal, and it expires with that principal's cached HTTP login.
const (
	addressTokenPrefix      = extension.AddressTokenPrefix
	addressTokenForm        = addressTokenPrefix + "%d-%x"
	addressTokenRandomBytes = 16
)

var (
	errUnknownAddressToken = kafka.Errorf(kerr.InvalidRequest, "The address token is invalid or has expired.")
	errForeignAddressToken = errors.New("the connection presented the address token of another principal")
)

// httpUser is what an address token stands for. Its JSON form is the issuer's response to another broker.
type httpUser struct {
	Principal string     `json:"principal"`
	Addr      netip.Addr `json:"addr"`
}

// addressTokens holds the valid tokens that this node has issued. The limit on cached HTTP logins bounds their number.
// The zero value is ready for concurrent use.
type addressTokens struct {
	valid sync.Map // From address token to httpUser.
}

// issue returns a new address token, which expires when ctx ends.
func (v *addressTokens) issue(ctx context.Context, issuer kafka.NodeID, user httpUser) string {
	random := make([]byte, addressTokenRandomBytes)
	_, _ = rand.Read(random) // It never fails.
	token := fmt.Sprintf(addressTokenForm, int32(issuer), random)
	v.valid.Store(token, user)
	context.AfterFunc(ctx, func() { v.valid.Delete(token) })
	return token
}

func (v *addressTokens) lookUp(token string) (httpUser, error) {
	user, ok := v.valid.Load(token)
	if !ok {
		return httpUser{}, errUnknownAddressToken
	}
	return user.(httpUser), nil
}

// redeem returns what an address token stands for. It asks the issuer if that is another broker. from is the
// address of the connection that presented the token.
func (n *Node) redeem(ctx context.Context, from netip.Addr, token string) (user httpUser, err error) {
	var issuer int32
	var random []byte
	_, err = fmt.Sscanf(token, addressTokenForm, &issuer, &random)
	if err != nil || len(random) != addressTokenRandomBytes || token != fmt.Sprintf(addressTokenForm, issuer, random) {
		return user, errUnknownAddressToken
	}
	if issuer == int32(n.nodeID()) {
		return n.addressTokens.lookUp(token)
	}
	// Any client can present an address token, so the connections that this opens must be bounded. The slots are
	// revocable because a client can name an issuer that does not respond.
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	client := fair.Client{Addr: from, Revoke: revoke, Stats: &n.http.rejections}
	slot, err := n.relays.redeeming.Acquire(fair.NewContext(ctx, client), 1)
	if err != nil {
		return user, err
	}
	defer slot.Release()
	response, err := n.relays.send(ctx, issuer, []byte(token))
	if err != nil {
		return user, service.Cause(ctx, err)
	}
	err = json.Unmarshal(response, &user)
	return user, err
}

// withAddressTokens makes a broker's ApiVersions handler redeem address tokens.
func (n *Node) withAddressTokens(table []api.API) []api.API {
	for i, row := range table {
		if row.Key != kmsg.ApiVersions {
			continue
		}
		table[i].Handle = func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			// After connection resets, the client falls back to a version that cannot carry a token.
			if rc.ClientID == service.Software && rc.Version < 3 {
				return rc.Refuse(req, kerr.InvalidRequest)
			}
			r := req.(*kmsg.ApiVersionsRequest)
			token := r.ClientSoftwareVersion
			hasToken := r.ClientSoftwareName == service.Software && strings.HasPrefix(token, addressTokenPrefix)
			if hasToken && !rc.FromController {
				user, err := n.redeem(ctx, rc.Conn.IP(), token)
				if err != nil {
					rc.Conn.Blame("Cannot verify a connection that claims to act for an HTTP user", rc.ClientID, err)
					return rc.Refuse(req, kerr.InvalidRequest)
				}
				rc.Conn.ClientHost, rc.Conn.RequiredPrincipal = network.ClientHost(user.Addr), user.Principal
				r.ClientSoftwareVersion = service.SoftwareVersion
			}
			return row.Handle(ctx, rc, req)
		}
	}
	return table
}

// addressTokenGate closes a connection whose principal is not the one that its address token was issued for. The check
// cannot be part of redeeming, because ApiVersions precedes the SASL login.
type addressTokenGate struct{ next network.Handler }

// Handle implements network.Handler.
func (g addressTokenGate) Handle(ctx context.Context, r *network.Request) {
	if principal := r.Conn.RequiredPrincipal; principal != "" && principal != r.Conn.Principal() {
		r.Close(errForeignAddressToken)
		return
	}
	g.next.Handle(ctx, r)
}
