package broker

import (
	"context"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/security/ssl"
)

// openLogins reads what SASL needs, before anything is changed on the disk.
func (n *Node) openLogins(_ context.Context, static *config.Static) (err error) {
	image := func() *metadata.Image {
		if n.metadata == nil { // Other nodes log in while detectCluster listens.
			return metadata.EmptyImage()
		}
		return n.metadata.Image()
	}
	n.logins, err = authn.Open(authn.Options{
		Config: static.Broker, Image: image, Logger: n.logger, Observe: n.loginEvent,
		TLS: func(listener string) *ssl.Context { return n.keyring.Context(listener)() },
	})
	return err
}

// followCredentials is a metadata subscriber that ends the Kafka connections and HTTP logins of revoked credentials.
func (n *Node) followCredentials(delta *metadata.Delta, _ *metadata.Image) {
	n.logins.Follow(delta)
	if host := n.web.Load(); host != nil && delta.ScramChanged() {
		host.PasswordsChanged()
	}
}

// passwordVersion is web.Cluster.PasswordVersion.
func (n *Node) passwordVersion(mechanism, user string) string {
	if m, ok := scram.Parse(mechanism); ok {
		if credential := n.metadata.Image().ScramCredential(int8(m), user); credential != nil {
			return string(credential.StoredKey)
		}
	}
	return ""
}

func (n *Node) loginEvent(e authn.Event) {
	n.metrics.Login(e)
	n.audit.Login(audit.OriginOfLogin(e.Conn, e.Mechanism, e.Principal, e.ClientID), e.Err)
}
