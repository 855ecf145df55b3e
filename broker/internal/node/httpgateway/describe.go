package httpgateway

import (
	"net/netip"
	"strings"

	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
	"moldau.dev/moldau/internal/security/ssl"
	"moldau.dev/moldau/internal/service"
)

// DescribeListeners describes the ports through which HTTP clients can reach the cluster's data. b is the current
// configuration, and kafka holds the node's Kafka listeners. Call it after Listen.
func (g *Gateway) DescribeListeners(b *config.Broker, kafka listeners.Set) (all []nodetag.Listener) {
	if len(g.options.Services) == 0 {
		return nil
	}
	users, err := userListener(g.config, kafka.Resolve(g.config.AdvertisedListeners))
	if err != nil {
		return nil // StartServices fails with the same error.
	}
	admitsRemote := admit(b, users, boundAddr(kafka, users.Name), netip.IPv4Unspecified()) == nil
	clientAuth := g.config.SSL.ForListener("HTTP", config.SASLSSL)["ssl.client.auth"]
	encrypted := g.config.HTTP.SSLEnable
	add := func(name service.Name, key string) {
		addr := g.addrs[name]
		if addr == nil {
			return
		}
		local, _ := netip.ParseAddrPort(addr.String()) // It stays zero on an in-memory network.
		requiresCertificate := encrypted && strings.EqualFold(clientAuth, "required")
		all = append(all, nodetag.Listener{
			Name:          key,
			Address:       addr.String(),
			HTTP:          true,
			Remote:        admitsRemote && !local.Addr().IsLoopback(),
			Authenticated: requiresLogin(b, users) || requiresCertificate,
			Encrypted:     encrypted,
		})
	}
	if g.config.HTTP.ConsoleEnable {
		add(service.Console, mainListenerKey)
	}
	for _, d := range g.options.Services {
		if d.Name != service.Console {
			add(d.Name, d.ListenerKey)
		}
	}
	return all
}

// TLSContext returns the key store and trust store of the HTTP ports, or nil if they do not use TLS.
func (g *Gateway) TLSContext() *ssl.Context { return g.server.TLSContext() }
