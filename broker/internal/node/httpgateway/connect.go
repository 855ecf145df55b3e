package httpgateway

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/service"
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
	addrs := slices.Collect(maps.Values(g.addrs))
	for _, l := range be.Listeners {
		addrs = append(addrs, l.Socket.Addr())
	}
	// A dynamic listener may not be open yet.
	return g.remoteListener(be.Config()) == nil && !slices.ContainsFunc(addrs, func(addr net.Addr) bool {
		bound, _ := netip.ParseAddrPort(addr.String()) // An address on an in-memory network does not count as loopback.
		return !bound.Addr().IsLoopback()
	})
}

// remoteListener returns a dynamic listener of b that other machines may be able to reach, or nil.
func (g *Gateway) remoteListener(b *config.Broker) *config.Listener {
	for _, l := range g.options.Static.DynamicListeners(b.Listeners) {
		if ip, _ := netip.ParseAddr(l.Host); l.Host != "localhost" && !ip.IsLoopback() {
			return &l
		}
	}
	return nil
}

// CheckListeners returns an error if the configuration next would let other machines reach the files that connectors
// may use only because the node was local when it started.
func (g *Gateway) CheckListeners(next *config.Broker) error {
	const key = "moldau.connect.allowed.paths"
	connect, remote := g.config.HTTP.Connect, g.remoteListener(next)
	if _, isSet := connect.Properties[key]; isSet || !connect.Enable || remote == nil || !g.startedLocalOnly.Load() {
		return nil
	}
	if exists, err := vfs.Exists(vfs.Default, service.LocalFilesDir); !exists && err == nil {
		return nil
	}
	return fmt.Errorf("listener %s would let other machines use the directory %s through connectors: remove the "+
		"directory, or set %s and restart the node", remote.Name, service.LocalFilesDir, key)
}
