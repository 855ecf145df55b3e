package broker

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/web"
)

// voucherForm is that of a broker's word that a connection is for somebody at another address: its
// id, the address, and a MAC that only it can check. A user of HTTP reaches the cluster from a
// broker's address, which ACLs and the audit trail must not take for theirs. The voucher is the
// client's software version (KIP-511), which comes first on each connection.
const (
	voucherPrefix   = "for-"
	voucherForm     = voucherPrefix + "%d-%x-%x"
	voucherMACBytes = 16
)

func (n *Node) voucher(from netip.Addr) string {
	mac := hmac.New(sha256.New, []byte(n.relays.secret))
	mac.Write(from.AsSlice())
	return fmt.Sprintf(voucherForm, n.nodeID(), from.AsSlice(), mac.Sum(nil)[:voucherMACBytes])
}

// redeem gives the address of a voucher, for which it asks the broker that has made it.
func (n *Node) redeem(ctx context.Context, voucher string) (netip.Addr, error) {
	var issuer int32
	var address, mac []byte
	_, err := fmt.Sscanf(voucher, voucherForm, &issuer, &address, &mac)
	from, valid := netip.AddrFromSlice(address)
	switch {
	case err != nil || !valid || len(mac) != voucherMACBytes || voucher != fmt.Sprintf(voucherForm, issuer, address, mac):
	case issuer != int32(n.nodeID()):
		// Anybody may show one, and must not have this node open connections without end.
		if err := n.relays.redeeming.Acquire(ctx, 1); err != nil {
			return from, err
		}
		defer n.relays.redeeming.Release(1)
		_, err := n.relays.send(ctx, issuer, []byte(voucher))
		return from, err
	case hmac.Equal([]byte(voucher), []byte(n.voucher(from))):
		return from, nil
	}
	return from, kerr.InvalidRequest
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
				from, err := n.redeem(ctx, r.ClientSoftwareVersion)
				if err != nil {
					rc.Conn.Blame("No broker vouches for a connection that claims to be for a user of HTTP", rc.ClientID, err)
					return rc.Refuse(req, kerr.InvalidRequest)
				}
				rc.Conn.ClientHost, r.ClientSoftwareVersion = network.ClientHost(from), web.SoftwareVersion
			}
			return row.Handle(ctx, rc, req)
		}
	}
	return table
}
