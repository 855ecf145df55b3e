package httpgateway

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
)

// clientSettings describes the connections of clusterOptions in a form that another process can use. It implements
// service.Node.Clients.
func (be Backend) clientSettings() access.Clients {
	b := be.Config()
	// The services use only fixed listeners, because a dynamic one can be removed at any time.
	advertised := slices.DeleteFunc(be.Listeners.Resolve(b.AdvertisedListeners), be.isDynamic)
	users, _ := userListener(b, advertised) // StartServices has checked the setting.
	own := interBrokerListener(b, advertised)
	c := access.Clients{
		Properties: clientProperties(b, own), UserProperties: clientProperties(b, users),
		Redirects: map[string]string{},
	}
	for _, l := range []config.Listener{own, users} {
		c.Redirects[l.Address()] = be.Listeners.Addr(l.Name).String()
	}
	if own.SecurityProtocol.SASL() {
		// Client properties cannot express the login of a broker, so they describe only the transport.
		c.Properties["security.protocol"] = strings.TrimPrefix(c.Properties["security.protocol"], "SASL_")
		mechanism := b.SASL.InterBrokerMechanism
		settings, _ := b.SASLOf(own.Name, mechanism) // Package authn has logged the error, and the login will fail.
		c.Login = &sasl.Options{Settings: settings, Mechanism: mechanism, Listener: own.Name}
	}
	return c
}

func (be Backend) isDynamic(l config.Listener) bool { return be.Listeners.Addr(l.Name) == nil }

func interBrokerListener(b *config.Broker, advertised []config.Listener) config.Listener {
	return advertised[slices.IndexFunc(advertised, func(l config.Listener) bool {
		return l.Name == b.InterBrokerListener
	})]
}

func clientProperties(b *config.Broker, l config.Listener) map[string]string {
	properties := map[string]string{}
	if l.SecurityProtocol.TLS() {
		properties = b.SSL.ForListener(l.Name, l.SecurityProtocol)
	}
	properties["bootstrap.servers"], properties["security.protocol"] = l.Address(), l.SecurityProtocol.String()
	return properties
}

func (be Backend) awaitTopic(ctx context.Context, name string) error {
	_, err := be.Await(ctx, func(image *metadata.Image) bool { return image.Topic(name) != nil })
	return err
}

// isLocalOnly reports whether all ports of the node are bound to loopback addresses.
func (g *Gateway) isLocalOnly(be Backend) bool {
	var addrs []string
	for _, l := range be.Config().Listeners {
		if !be.isDynamic(l) {
			addrs = append(addrs, be.Listeners.Addr(l.Name).String())
		} else if l.Host != "localhost" {
			addrs = append(addrs, l.Address()) // The listener may not be open yet.
		}
	}
	for _, addr := range g.addrs {
		addrs = append(addrs, addr.String())
	}
	return !slices.ContainsFunc(addrs, func(addr string) bool {
		bound, _ := netip.ParseAddrPort(addr) // An address on an in-memory network does not count as loopback.
		return !bound.Addr().IsLoopback()
	})
}
