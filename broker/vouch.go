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
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/web"
)

// A voucher lets a broker's HTTP services connect on behalf of a user at another address. Without it, ACLs and the
// audit trail would see the broker's address. The client sends it as its software version (KIP-511), which is in the
// first request of each connection.
//
// A voucher consists of the issuing broker's ID and a random number. Only the issuer knows what it stands for, so
// other brokers ask the issuer. It is valid for one principal, and it expires with that principal's cached HTTP login.
const (
	voucherPrefix      = "for-"
	voucherForm        = voucherPrefix + "%d-%x"
	voucherRandomBytes = 16
)

var (
	errUnknownVoucher = kafka.Errorf(kerr.InvalidRequest, "The voucher is malformed, was never issued, or has expired.")
	errForeignVoucher = errors.New("the connection presented a voucher that was issued for another principal")
)

// vouchedUser is what a voucher stands for. Its JSON form is the issuer's response to another broker.
type vouchedUser struct {
	Principal string     `json:"principal"`
	Addr      netip.Addr `json:"addr"`
}

// vouchers holds the valid vouchers that this node has issued. The limit on cached HTTP logins bounds their number.
// The zero value is ready for concurrent use.
type vouchers struct {
	valid sync.Map // From voucher to vouchedUser.
}

// issue returns a new voucher, which expires when ctx ends.
func (v *vouchers) issue(ctx context.Context, issuer kafka.NodeID, user vouchedUser) string {
	random := make([]byte, voucherRandomBytes)
	_, _ = rand.Read(random) // It never fails.
	voucher := fmt.Sprintf(voucherForm, int32(issuer), random)
	v.valid.Store(voucher, user)
	context.AfterFunc(ctx, func() { v.valid.Delete(voucher) })
	return voucher
}

func (v *vouchers) lookUp(voucher string) (vouchedUser, error) {
	user, ok := v.valid.Load(voucher)
	if !ok {
		return vouchedUser{}, errUnknownVoucher
	}
	return user.(vouchedUser), nil
}

// redeem returns what a voucher stands for. It asks the issuer if that is another broker.
func (n *Node) redeem(ctx context.Context, voucher string) (user vouchedUser, err error) {
	var issuer int32
	var random []byte
	_, err = fmt.Sscanf(voucher, voucherForm, &issuer, &random)
	if err != nil || len(random) != voucherRandomBytes || voucher != fmt.Sprintf(voucherForm, issuer, random) {
		return user, errUnknownVoucher
	}
	if issuer == int32(n.nodeID()) {
		return n.vouchers.lookUp(voucher)
	}
	// Any client can present a voucher, so the connections that this opens must be bounded.
	if err := n.relays.redeeming.Acquire(ctx, 1); err != nil {
		return user, err
	}
	defer n.relays.redeeming.Release(1)
	response, err := n.relays.send(ctx, issuer, []byte(voucher))
	if err == nil {
		err = json.Unmarshal(response, &user)
	}
	return user, err
}

// withVouchers has a broker's ApiVersions take vouchers.
func (n *Node) withVouchers(table []api.API) []api.API {
	for i, row := range table {
		if row.Key != kmsg.ApiVersions {
			continue
		}
		table[i].Handle = func(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
			if rc.ClientID == web.Software && rc.Version < 3 { // After resets the client falls back on one without software.
				return rc.Refuse(req, kerr.InvalidRequest)
			}
			if r := req.(*kmsg.ApiVersionsRequest); !rc.FromController && r.ClientSoftwareName == web.Software && strings.HasPrefix(r.ClientSoftwareVersion, voucherPrefix) {
				user, err := n.redeem(ctx, r.ClientSoftwareVersion)
				if err != nil {
					rc.Conn.Blame("No broker vouches for a connection that claims to be for a user of HTTP", rc.ClientID, err)
					return rc.Refuse(req, kerr.InvalidRequest)
				}
				rc.Conn.ClientHost, rc.Conn.VouchedFor = network.ClientHost(user.Addr), user.Principal
				r.ClientSoftwareVersion = web.SoftwareVersion
			}
			return row.Handle(ctx, rc, req)
		}
	}
	return table
}

// voucherGate closes a connection whose principal is not the one that its voucher was issued for. The check cannot be
// part of redeeming, because ApiVersions precedes the SASL login.
type voucherGate struct{ next network.Handler }

// Handle implements network.Handler.
func (g voucherGate) Handle(ctx context.Context, r *network.Request) {
	if principal := r.Conn.VouchedFor; principal != "" && principal != r.Conn.Principal() {
		r.Close(errForeignVoucher)
		return
	}
	g.next.Handle(ctx, r)
}
