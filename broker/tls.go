package broker

import (
	"context"
	"maps"

	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/internal/kafka/config"
)

// openKeyring loads the certificates, before anything is written or listened on.
func (n *Node) openKeyring(_ context.Context, static *config.Static) (err error) {
	if n.keyring, err = certs.Open(static.Broker, n.logger); err != nil {
		return err
	}
	n.keyring.TrustChanged = n.evictUntrusted
	n.run("keyring", n.keyring.Run)
	n.metrics.Attach(func(s *metrics.Sources) { s.Keyring = n.keyring })
	return nil
}

// evictUntrusted is certs.Keyring.TrustChanged.
func (n *Node) evictUntrusted(listener string) {
	n.mu.Lock()
	servers := maps.Clone(n.servers)
	n.mu.Unlock()
	for _, server := range servers {
		server.EvictUntrusted(listener)
	}
}

// encryption is network.Options.TLS.
func (n *Node) encryption() map[string]network.TLS {
	all := map[string]network.TLS{}
	for _, l := range n.settings.static.Broker.Listeners {
		if l.SecurityProtocol.TLS() {
			all[l.Name] = network.TLS{Context: n.keyring.Context(l.Name), Authenticates: !l.SecurityProtocol.SASL(), Done: n.handshakeDone}
		}
	}
	return all
}

// handshakeDone is network.TLS.Done.
func (n *Node) handshakeDone(c *network.Conn, err error) {
	n.metrics.Authenticated(c.Listener, err)
	n.audit.Login(audit.OriginOfLogin(c, "SSL", c.Principal(), ""), err)
}

// dialer returns the way to other nodes' listeners of that name.
func (n *Node) dialer(listener string) certs.Dial { return n.keyring.Dialer(listener, n.cfg.Dial) }
