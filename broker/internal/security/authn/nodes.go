package authn

import (
	"crypto/tls"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
)

const anonymous = "User:ANONYMOUS"

// nodeLogin describes how this node authenticates when it connects to other nodes on one listener.
type nodeLogin struct {
	// listener is the name of the listener through which this node connects to other nodes. It is set only if that
	// listener does not use SASL.
	listener string
	// mechanism is set if the listener uses SASL, and username if the mechanism takes one.
	mechanism, username string
}

// checkNodePrincipal prevents SASL users from impersonating nodes. Principals of all mechanisms share one namespace, so
// an OAuth subject such as CN=localhost would otherwise get the permissions of the node with that certificate.
//
// It rejects only names that no real SASL user would have, such as distinguished names. A node and a SASL user may
// share a simple name on purpose, for example while the nodes migrate to another mechanism. A shared simple name causes
// a warning if it comes from an external identity provider. Logins with a mechanism that the nodes use themselves are
// never rejected, because the client could be a node.
//
// Differs from Kafka: if the nodes authenticate with certificates, a SASL login is rejected when its name is a
// distinguished name that belongs to this node or is in super.users. If the nodes are anonymous, the SASL name
// ANONYMOUS is rejected.
func (all *Logins) checkNodePrincipal(mechanism string, identity *sasl.Identity) *sasl.Rejection {
	name := strings.TrimPrefix(identity.Principal, "User:")
	external := mechanism == sasl.OAuthBearer || mechanism == sasl.GSSAPI
	reserved := identity.Principal == anonymous || strings.Contains(name, "=")
	mayNameNode := external || reserved
	if identity.TokenID != "" || !mayNameNode {
		return nil
	}
	if !slices.ContainsFunc(all.nodeLogins, func(own nodeLogin) bool {
		return all.identifiesNode(own, identity.Principal)
	}) {
		return nil
	}
	if reserved &&
		!slices.ContainsFunc(all.nodeLogins, func(own nodeLogin) bool { return own.mechanism == mechanism }) {
		return &sasl.Rejection{
			User: name, Reason: "the name is reserved for nodes and super users that authenticate without SASL",
			Hint: "give the user another name, or choose another claim in sasl.oauthbearer.sub.claim.name",
		}
	}
	all.o.Logger.Warn("A SASL client has the same principal as a node, and so has the permissions of a node",
		"principal", loglimit.Source(identity.Principal), "mechanism", mechanism,
		"hint", "unless the client is a node, rename its user or the nodes")
	return nil
}

// identifiesNode reports whether principal could belong to a node that authenticates with the given method. The
// certificates of other nodes are unknown, so every distinguished name in super.users is assumed to belong to a node.
func (all *Logins) identifiesNode(own nodeLogin, principal string) bool {
	if own.mechanism != "" {
		return own.username != "" && principal == "User:"+own.username
	}
	if !all.o.Config.ListenerProtocols[own.listener].TLS() {
		return principal == anonymous
	}
	stores := all.o.TLS(own.listener)
	if principal == anonymous {
		return stores.Server().ClientAuth == tls.NoClientCert
	}
	self, err := stores.Principal(tls.ConnectionState{PeerCertificates: stores.KeyStoreCertificates()})
	if err == nil && self == principal {
		return true
	}
	return strings.Contains(principal, "=") && slices.Contains(config.Policy(all.o.Config.Raw()).SuperUsers, principal)
}
